//go:build amd64 || arm64

package engine

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

// noise returns n incompressible bytes.
func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// A task reads a large value directly from its file, so no other value has to be spilled
// to make room.
func TestMappedFile_StaysOnDiskAfterRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := noise(4<<20), noise(4<<20)
		memory := options.DefaultMemory()
		memory.Spill = 0 // otherwise b is spilled for what the task itself may allocate

		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{
			StartOptions: options.StartOptions{MemoryLimit: 10 << 20, Options: options.Options{Memory: &memory}},
			Process:      fakeProcess(new(atomic.Int64)),
			Execute: taskFuncs{"a": returns(a), "b": returns(b), "uses a": func(_ context.Context, r *exec.Run) (any, error) {
				v, err := loadInput(r, wire.StrKey("a"), reflect.TypeFor[[]byte]())
				return bytes.Equal(v.([]byte), a), err
			}}.run,
		})
		runTasks(t, ss, "a", "b")

		if !isOnDisk(w, "a") {
			t.Fatal("not on disk")
		}

		for range 2 {
			ss.Send(compute("uses a", heldBy("a", w.Address())))
			waitFinished(t, ss, "uses a")
			if !getResult[bool](t, w, "uses a") {
				t.Error("the task got another value")
			}

			synctest.Wait()
			if !isOnDisk(w, "a") || isOnDisk(w, "b") {
				t.Errorf("a on disk: %v, b: %v", isOnDisk(w, "a"), isOnDisk(w, "b"))
			}
			ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("uses a")}})
		}
	})
}

// The file is truncated while a function uses the value, simulating a disk error. The
// value is recomputed and the task then runs again.
func TestMappedFile_RecomputedIfUnreadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w *Worker
		a := noise(2 << 20)
		runs := 0
		w, ss := startWithSmallMemory(t, taskFuncs{"a": returns(a), "uses a": func(_ context.Context, r *exec.Run) (any, error) {
			v, err := loadInput(r, wire.StrKey("a"), reflect.TypeFor[[]byte]())
			runs++
			if err == nil && runs == 1 {
				path := spilledFiles(t, w)[0]
				err = errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 1<<20))
			}
			if err != nil {
				return nil, err
			}
			return bytes.Equal(v.([]byte), a), nil
		}}, new(atomic.Int64))

		runTasks(t, ss, "a")
		ss.Send(compute("uses a", heldBy("a", w.Address())))
		if m := fakescheduler.Receive[*wire.ReleaseWorkerData](ss); m.Key != wire.StrKey("a") {
			t.Errorf("%+v", m)
		}

		ss.Send(compute("a")) // the scheduler recomputes it
		waitFinished(t, ss, "a")

		waitFinished(t, ss, "uses a")
		if !getResult[bool](t, w, "uses a") || runs != 2 {
			t.Errorf("the task got another value; it ran %d times", runs)
		}
	})
}

// Program hosts also map the file. A disk error kills a Python program host.
func TestMappedFile_RecomputedIfHostCannotRead(t *testing.T) {
	for _, function := range []string{"read cut file", "read cut file in Python"} {
		t.Run(function, func(t *testing.T) {
			start := smallTarget(1000)
			start.Memory.Compression = "none"
			_, w, ss := startWithPrograms(t, Settings{StartOptions: start, Process: fakeProcess(new(atomic.Int64))})
			ss.Send(computeOther(t, "a", "fill", "x", 2<<20))
			waitFinished(t, ss, "a")
			uses := computeOther(t, "uses a", function, spilledFiles(t, w)[0], resultOf("a"))
			uses.WhoHas = wire.KeyAddresses{heldBy("a", w.Address())}

			ss.Send(uses)
			if m := fakescheduler.Receive[*wire.ReleaseWorkerData](ss); m.Key != wire.StrKey("a") {
				t.Errorf("%+v", m)
			}

			ss.Send(computeOther(t, "a", "fill", "x", 2<<20)) // the scheduler recomputes it
			waitFinished(t, ss, "a")

			waitFinished(t, ss, "uses a")
			if n := getResult[int](t, w, "uses a"); n != 2<<20 {
				t.Errorf("the task got %d bytes", n)
			}
		})
	}
}
