package engine

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/options"
)

// point is a value that task.DecodeValue cannot restore without knowing its type.
type point struct{ X, Y []int }

// untyped is a large value whose V field would change type when unspilled.
type untyped struct {
	B [800]byte
	V any
}

// loadInput returns an input of a running task, converted to type t.
func loadInput(r *exec.Run, key wire.Key, t reflect.Type) (v any, err error) {
	r.Inputs(func(k wire.Key, decode func(reflect.Type) (any, error)) {
		if k == key {
			v, err = decode(t)
		}
	})
	return v, err
}

// returnInput returns a task function that returns one of its inputs.
func returnInput(of string, t reflect.Type) func(context.Context, *exec.Run) (any, error) {
	return func(_ context.Context, r *exec.Run) (any, error) { return loadInput(r, wire.StrKey(of), t) }
}

// startWithSmallMemory starts a worker that spills once its values exceed 600 bytes.
func startWithSmallMemory(t *testing.T, run taskFuncs, process *atomic.Int64) (*Worker, *fakescheduler.Session) {
	t.Helper()

	s := newScheduler(t, memoryTransport(t))
	return s.start(Settings{
		StartOptions: options.StartOptions{MemoryLimit: 1000},
		Execute:      run.run,
		Process:      fakeProcess(process),
	})
}

func spilledFiles(t *testing.T, w *Worker) []string {
	t.Helper()
	return listFiles(t, filepath.Join(w.LocalDirectory(), storageDirectory))
}

func listFiles(t *testing.T, dir string) (names []string) {
	t.Helper()

	es, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}

	for _, e := range es {
		names = append(names, filepath.Join(dir, e.Name()))
	}
	return names
}

func isOnDisk(w *Worker, key string) (is bool) {
	w.inbox.Do(func(ts *taskState) {
		if t := ts.machine.Task(wire.StrKey(key)); t != nil {
			_, is = t.Data.(*spill.Value)
		}
	})
	return is
}

// Peers and tasks can read spilled values, whether computed locally or received encoded.
// Freeing a key removes its file.
func TestSpill_RoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &point{X: make([]int, 30), Y: []int{1}}
		w, ss := startWithSmallMemory(t, taskFuncs{
			"a":      returns(a),
			"b":      returns(bytes.Repeat([]byte("b"), 250)),
			"c":      returns(bytes.Repeat([]byte("c"), 250)),
			"uses a": returnInput("a", reflect.TypeFor[*point]()),
			"uses r": returnInput("r", reflect.TypeFor[string]()),
		}, new(atomic.Int64))
		runTasks(t, ss, "a")
		scatter(t, w, "r", strings.Repeat("r", 100))

		runTasks(t, ss, "b", "c")
		if !isOnDisk(w, "a") || !isOnDisk(w, "r") || isOnDisk(w, "c") || len(spilledFiles(t, w)) != 2 {
			t.Fatalf("on disk: a %v, r %v, c %v; %v", isOnDisk(w, "a"), isOnDisk(w, "r"), isOnDisk(w, "c"), spilledFiles(t, w))
		}

		m := w.heartbeatMetrics()
		if m.SpilledMem <= 300 || m.SpilledDisk <= 100 || m.InMemory != 4 || m.Managed < 800 {
			t.Errorf("%+v", m)
		}
		if got := getResult[*point](t, w, "a"); !reflect.DeepEqual(got, a) {
			t.Errorf("a peer gets %v", got)
		}
		if !isOnDisk(w, "a") {
			t.Error("a peer's question brought it to memory")
		}

		ss.Send(compute("uses a", heldBy("a", w.Address())))
		if phases := waitFinished(t, ss, "uses a").StartStops; len(phases) != 2 || phases[0].Action != "disk-read" ||
			phases[1].Start < phases[0].Stop {
			t.Errorf("the run has the phases %v", phases)
		}
		if got := getResult[*point](t, w, "uses a"); !reflect.DeepEqual(got, a) {
			t.Errorf("a task gets %v", got)
		}

		ss.Send(compute("uses r", heldBy("r", w.Address())))
		waitFinished(t, ss, "uses r")
		if got := getResult[string](t, w, "uses r"); got != strings.Repeat("r", 100) {
			t.Errorf("a task gets %q", got)
		}

		ss.Send(&wire.FreeKeys{Keys: []wire.Key{
			wire.StrKey("a"), wire.StrKey("b"), wire.StrKey("c"), wire.StrKey("r"), wire.StrKey("uses a"), wire.StrKey("uses r"),
		}})

		synctest.Wait()
		if left := spilledFiles(t, w); len(left) > 0 {
			t.Errorf("files of freed keys: %v", left)
		}
		if m := w.heartbeatMetrics(); m.SpilledMem != 0 || m.SpilledDisk != 0 || m.Managed != 0 {
			t.Errorf("%+v", m)
		}
	})
}

// Other values are spilled to make room.
func TestSpill_ReloadsForTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := startWithSmallMemory(t, taskFuncs{
			"a": returns(make([]byte, 300)),
			"b": returns(make([]byte, 300)),
			"uses a": func(_ context.Context, r *exec.Run) (any, error) {
				_, err := loadInput(r, wire.StrKey("a"), reflect.TypeFor[[]byte]())
				return nil, err
			},
		}, new(atomic.Int64))
		runTasks(t, ss, "a", "b")

		if !isOnDisk(w, "a") {
			t.Fatal("not on disk")
		}

		ss.Send(compute("uses a", heldBy("a", w.Address())))
		waitFinished(t, ss, "uses a")

		synctest.Wait()
		if isOnDisk(w, "a") || !isOnDisk(w, "b") || len(spilledFiles(t, w)) != 1 {
			t.Errorf("a on disk: %v, b: %v, files %v", isOnDisk(w, "a"), isOnDisk(w, "b"), spilledFiles(t, w))
		}
	})
}

func TestSpill_OnProcessMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var process atomic.Int64
		w, ss := startWithSmallMemory(t, taskFuncs{"a": returns(make([]byte, 200)), "b": returns(make([]byte, 200))}, &process)
		runTasks(t, ss, "a", "b")
		process.Store(750)
		<-time.After(400 * time.Millisecond) // before a second collection can trigger more spilling

		synctest.Wait()
		if !isOnDisk(w, "a") || w.Status() != "running" {
			t.Fatalf("a on disk: %v; %s", isOnDisk(w, "a"), w.Status())
		}

		process.Store(600)
		<-time.After(2 * time.Second)

		synctest.Wait()
		if isOnDisk(w, "b") {
			t.Error("goes on spilling below the target")
		}
	})
}

func TestMemory_ThrottlesUnmanagedWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var process atomic.Int64
		w, _ := startWithSmallMemory(t, taskFuncs{}, &process)
		process.Store(750)
		<-time.After(10 * time.Minute)

		n := 0
		for _, l := range w.logs.Newest(0) {
			if strings.Contains(l.Text, "unmanaged memory use is high") {
				n++
			}
		}
		if n != 2 {
			t.Errorf("%d warnings in 10 minutes", n)
		}
	})
}

// The failure is logged once. If such a result does not fit in memory, its task fails.
func TestSpill_SkipsUnencodableValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		none := make(chan int)
		w, ss := startWithSmallMemory(t, taskFuncs{
			"big":     returns(badCodec{size: 601}),
			"small":   returns(badCodec{size: 400}),
			"untyped": returns(untyped{V: int8(1)}),
			"x":       returns(make([]byte, 300)),
			"fine":    returns(make([]byte, 700)),
			"chan":    returns(none),
		}, new(atomic.Int64))
		ss.Send(compute("big"))

		e := waitFailed(t, ss, "big")
		for _, part := range []string{"601 bytes", "limit of 600 bytes", "distributed.worker.memory.target", "no codec today"} {
			if !strings.Contains(e.ExceptionText, part) {
				t.Errorf("%q does not say %q", e.ExceptionText, part)
			}
		}

		runTasks(t, ss, "small", "x", "chan", "fine", "untyped")
		if isOnDisk(w, "small") || isOnDisk(w, "untyped") || !isOnDisk(w, "fine") {
			t.Errorf("on disk: small %v, untyped %v, fine %v", isOnDisk(w, "small"), isOnDisk(w, "untyped"), isOnDisk(w, "fine"))
		}

		<-time.After(10 * time.Second)
		said := 0
		for _, l := range w.logs.Newest(0) {
			if strings.Contains(l.Text, "cannot spill values of this type") && strings.Contains(l.Text, "badCodec") {
				said++
			}
		}

		if said != 1 {
			t.Errorf("said %d times", said)
		}
	})
}

// badCodec reports a configurable size and fails to encode.
type badCodec struct{ size int64 }

func (b badCodec) SizeBytes() int64 { return b.size }

func (badCodec) MarshalBinary() ([]byte, error) { return nil, errors.New("no codec today") }

func (*badCodec) UnmarshalBinary(_ []byte) error { return nil }

// The value is withheld from peers, dependent tasks wait, and the scheduler is notified.
func TestSpill_RecomputesUnreadableFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := startWithSmallMemory(t, taskFuncs{
			"a":      returns(make([]byte, 300)),
			"b":      returns(make([]byte, 300)),
			"c":      returns(make([]byte, 300)),
			"uses a": returnInput("a", reflect.TypeFor[[]byte]()),
		}, new(atomic.Int64))
		runTasks(t, ss, "a", "b", "c")

		for _, path := range spilledFiles(t, w) {
			if err := errors.Join(os.Remove(path), os.WriteFile(path, []byte("rubbish"), 0o600)); err != nil {
				t.Fatal(err)
			}
		}

		ss.Send(compute("uses a", heldBy("a", w.Address())))
		if m := fakescheduler.Receive[*wire.ReleaseWorkerData](ss); m.Key != wire.StrKey("a") {
			t.Errorf("%+v", m)
		}
		if m := fakescheduler.Receive[*wire.RequestRefreshWhoHas](ss); len(m.Keys) != 1 || m.Keys[0] != wire.StrKey("a") {
			t.Errorf("%+v", m)
		}
		if r := getData(t, w, "b", "c"); len(r.Data) != 1 || r.Data[0].Key != wire.StrKey("c") {
			t.Errorf("a peer gets %+v", r)
		}
		if m := fakescheduler.Receive[*wire.ReleaseWorkerData](ss); m.Key != wire.StrKey("b") {
			t.Errorf("%+v", m)
		}

		ss.Send(compute("a")) // the scheduler recomputes it
		waitFinished(t, ss, "a")
		waitFinished(t, ss, "uses a")
	})
}

func TestSpill_MaxSpill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := options.DefaultMemory()
		memory.MaxSpill = 500
		memory.Compression = "none"

		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{
			StartOptions: options.StartOptions{MemoryLimit: 1000, Options: options.Options{Memory: &memory}},
			Process:      fakeProcess(new(atomic.Int64)),
			Execute:      func(context.Context, *exec.Run) (any, error) { return make([]byte, 250), nil },
		})

		runTasks(t, ss, "a", "b", "c", "d", "e")
		if n := len(spilledFiles(t, w)); n != 1 {
			t.Errorf("%d files", n)
		}

		before := len(w.logs.Newest(0))
		<-time.After(time.Minute)
		if lines := len(w.logs.Newest(0)) - before; lines > 0 || w.spiller.Problem() == "" {
			t.Errorf("retries logged %d lines in a minute, and the problem is %q", lines, w.spiller.Problem())
		}

		ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("a"), wire.StrKey("b")}})
		<-time.After(2 * time.Minute)

		synctest.Wait()
		if s := w.stats.Load(); s.OnDisk != 1 || s.Managed-s.SpilledMemory > 600 {
			t.Errorf("after room was made: %+v", s)
		}
	})
}

func TestSpill_ZeroDisablesThresholds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var process atomic.Int64
		process.Store(990)

		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{
			StartOptions: options.StartOptions{MemoryLimit: 1000, Options: options.Options{Memory: &options.Memory{}}},
			Process:      fakeProcess(&process),
			Execute:      func(context.Context, *exec.Run) (any, error) { return make([]byte, 900), nil },
		})
		runTasks(t, ss, "a", "b")

		<-time.After(time.Minute)
		if w.Status() != "running" || len(spilledFiles(t, w)) > 0 {
			t.Errorf("%s, %v", w.Status(), spilledFiles(t, w))
		}
	})
}

func TestSpill_LargeValueStaysOnDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := startWithSmallMemory(t, taskFuncs{
			"big": returns(bytes.Repeat([]byte("x"), 700)),
			"length": func(_ context.Context, r *exec.Run) (any, error) {
				v, err := loadInput(r, wire.StrKey("big"), reflect.TypeFor[[]byte]())
				b, _ := v.([]byte)
				return len(b), err
			},
		}, new(atomic.Int64))
		runTasks(t, ss, "big")
		ss.Send(compute("length", heldBy("big", w.Address())))

		waitFinished(t, ss, "length")
		if n := getResult[int](t, w, "length"); n != 700 {
			t.Errorf("length %d", n)
		}

		synctest.Wait()
		if !isOnDisk(w, "big") {
			t.Error("the value is in memory again")
		}
	})
}

// The scheduler cancels the task and frees its input while the function is running. The
// file is removed only after the function returns.
func TestSpill_KeepsFileForTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startTime := make(chan struct{})
		freed := make(chan struct{})
		read := make(chan error)
		w, ss := startWithSmallMemory(t, taskFuncs{
			"a": returns(make([]byte, 700)),
			"uses a": func(_ context.Context, r *exec.Run) (any, error) {
				close(startTime)
				<-freed
				_, err := loadInput(r, wire.StrKey("a"), reflect.TypeFor[[]byte]())
				read <- err
				return nil, err
			},
		}, new(atomic.Int64))
		runTasks(t, ss, "a")
		ss.Send(compute("uses a", heldBy("a", w.Address())))
		<-startTime
		ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("uses a"), wire.StrKey("a")}})
		synctest.Wait()

		close(freed)
		if err := <-read; err != nil {
			t.Error(err)
		}

		synctest.Wait()
		if left := spilledFiles(t, w); len(left) > 0 {
			t.Errorf("files that nobody reads any more: %v", left)
		}
	})
}

// The value is freed between a peer's request and the response.
func TestSpill_KeepsFileDuringSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ss := startWithSmallMemory(t, taskFuncs{"a": returns(make([]byte, 700))}, new(atomic.Int64))
		runTasks(t, ss, "a")
		var found []storedValue
		w.inbox.Do(func(ts *taskState) { found, _ = retainValues(ts.machine, []wire.Key{wire.StrKey("a")}) })
		ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("a")}})

		synctest.Wait()
		if _, ok, err := w.encodeForPeer(found[0], &wire.Conn{}, new(replyBuffers)); !ok || err != nil {
			t.Errorf("the value was read: %v, %v", ok, err)
		}

		releaseValues(found)
		if left := spilledFiles(t, w); len(left) > 0 {
			t.Errorf("files that nobody reads any more: %v", left)
		}
	})
}
