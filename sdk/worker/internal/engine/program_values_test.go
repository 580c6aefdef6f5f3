package engine

import (
	"bytes"
	"context"
	"os"
	"reflect"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/options"
)

// secret loses its contents in an encoding round trip.
type secret struct {
	b []byte `msgpack:"-"`
}

// SizeBytes implements task.Sizer.
func (s secret) SizeBytes() int64 { return int64(len(s.b)) }

// counter is an actor.
type counter struct{ N int }

// Add adds n to the total and returns the new total.
func (c *counter) Add(n int) int {
	c.N += n
	return c.N
}

// addValueFunctions registers the program host functions used in this file.
func addValueFunctions(reg *task.Registry) {
	for name, f := range map[string]any{
		"fill":    func(s string, n int) []byte { return bytes.Repeat([]byte(s), n) },
		"sum":     func(b []byte) int { return bytes.Count(b, []byte("x")) },
		"hide":    func(n int) secret { return secret{make([]byte, n)} },
		"hidden":  func(s secret) int { return len(s.b) },
		"counter": func(n int) *counter { return &counter{n} },
		"wait": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		if err := reg.Register(name, f); err != nil {
			panic(err)
		}
	}
}

// resultOf is an argument that refers to another task's result.
type resultOf string

// TaskKey implements task.Reference.
func (r resultOf) TaskKey() wire.Key { return wire.StrKey(string(r)) }

// TaskType implements task.Reference.
func (r resultOf) TaskType() reflect.Type { return nil }

// computeWith is like computeOther, but the task depends on a result on the same worker.
func computeWith(t *testing.T, w *Worker, key, function, input string) *wire.ComputeTask {
	t.Helper()
	c := computeOther(t, key, function, resultOf(input))
	c.WhoHas = wire.KeyAddresses{heldBy(input, w.Address())}
	return c
}

// smallTarget returns options with a spill target of the given size and a limit that the
// process never reaches.
func smallTarget(bytes float64) options.StartOptions {
	const limit = 1 << 40
	memory := options.DefaultMemory()
	memory.Target = bytes / limit
	return options.StartOptions{MemoryLimit: limit, Memory: &memory}
}

func isHosted(w *Worker, key string) (is bool) {
	w.inbox.Do(func(ts *taskState) {
		if t := ts.machine.Task(wire.StrKey(key)); t != nil {
			_, is = t.Data.(*parent.Value)
		}
	})
	return is
}

func TestHostedValues_StayInHost(t *testing.T) {
	s, w, ss := startWithPrograms(t, Settings{Registry: programFunctions()})
	ss.Send(computeOther(t, "a", "fill", "x", 1000))
	if m := waitFinished(t, ss, "a"); m.Nbytes < 1000 || m.Typename != "[]uint8" {
		t.Errorf("%+v", m)
	}
	if !isHosted(w, "a") {
		t.Error("the worker has the value")
	}

	ss.Send(computeWith(t, w, "used there", "sum", "a"))
	waitFinished(t, ss, "used there")
	if n := getResult[int](t, w, "used there"); n != 1000 {
		t.Errorf("a task of the program gets %d bytes", n)
	}

	own := computeWith(t, w, "used here", "sum", "a")
	own.Program = ""
	ss.Send(own)

	waitFinished(t, ss, "used here")
	if n := getResult[int](t, w, "used here"); n != 1000 {
		t.Errorf("a function of the worker gets %d bytes", n)
	}

	ss.Send(computeOther(t, "b", "fill", "y", 1000))
	waitFinished(t, ss, "b")
	if d := getData(t, w, "a", "b", "used here").Data; len(d) != 3 {
		t.Errorf("a peer gets %d values", len(d))
	}

	peer, peerSession := s.start(Settings{Registry: programFunctions()})
	c := computeWith(t, w, "used elsewhere", "sum", "a")
	c.Program = ""
	peerSession.Send(c)

	waitFinished(t, peerSession, "used elsewhere")
	if n := getResult[int](t, peer, "used elsewhere"); n != 1000 {
		t.Errorf("a function of another worker gets %d bytes", n)
	}
}

// Otherwise a large value would also take up memory in the worker.
func TestHostedValues_HostFetchesLargeInput(t *testing.T) {
	s, w, ss := startWithPrograms(t, Settings{})
	peer, peerSession := s.start(Settings{OpenProgram: w.settings.OpenProgram})
	peerSession.Send(computeOther(t, "starts the program host", "pid"))
	waitFinished(t, peerSession, "starts the program host")
	ss.Send(computeOther(t, "a", "fill", "x", minGatheredByProgramHost))

	nbytes := waitFinished(t, ss, "a").Nbytes
	useCopy := func(key, program string) {
		c := computeWith(t, w, key, "sum", "a")
		c.Program = program
		c.Nbytes = wire.KeySizes{{Key: wire.StrKey("a"), Nbytes: nbytes}}
		peerSession.Send(c)
		waitFinished(t, peerSession, key)
		if n := getResult[int](t, peer, key); n != minGatheredByProgramHost {
			t.Errorf("%s: %d bytes", key, n)
		}
	}

	useCopy("used in the program host", otherProgram)
	if !isHosted(peer, "a") || peer.transfers.received.Load() != 1 {
		t.Errorf("the worker has the copy itself; it counts %d transfers", peer.transfers.received.Load())
	}
	if b := getResult[[]byte](t, peer, "a"); len(b) != minGatheredByProgramHost {
		t.Errorf("a peer gets %d bytes of the copy", len(b))
	}

	peerSession.Send(computeOther(t, "exits", "exit", 7))
	if m := fakescheduler.Receive[*wire.ReleaseWorkerData](peerSession); m.Key != wire.StrKey("a") {
		t.Errorf("lost %s with the program host", m.Key)
	}
	useCopy("used again", otherProgram) // no program host is running yet
}

func TestHostedValues_SpillRoundTrip(t *testing.T) {
	var process atomic.Int64
	s, w, ss := startWithPrograms(t, Settings{StartOptions: smallTarget(600), Process: fakeProcess(&process)})
	ss.Send(computeOther(t, "a", "fill", "x", 400))
	waitFinished(t, ss, "a")
	ss.Send(computeOther(t, "b", "fill", "y", 400))
	waitFinished(t, ss, "b")

	for !isOnDisk(w, "a") {
		s.NextHeartbeat()
	}
	if !isHosted(w, "b") {
		t.Error("the newer value is not in the program host")
	}

	ss.Send(computeWith(t, w, "uses a", "sum", "a"))
	waitFinished(t, ss, "uses a")
	if n := getResult[int](t, w, "uses a"); n != 400 {
		t.Errorf("a task gets %d bytes from disk", n)
	}

	ss.Send(computeOther(t, "large", "fill", "x", 700))
	waitFinished(t, ss, "large")
	if !isOnDisk(w, "large") {
		t.Error("a result that is larger than the memory target is not on disk")
	}
	if b := getResult[[]byte](t, w, "large"); len(b) != 700 {
		t.Errorf("a peer gets %d bytes from disk", len(b))
	}
}

// Spilling such values would make a function's inputs depend on memory pressure.
func TestHostedValues_LossyNotSpilled(t *testing.T) {
	var process atomic.Int64
	lines := make(chan struct{}, 1)
	logger := hclog.New(&hclog.LoggerOptions{Output: notifier(lines)})
	_, w, ss := startWithPrograms(t, Settings{StartOptions: smallTarget(600), Process: fakeProcess(&process), Logger: logger})
	ss.Send(computeOther(t, "a", "hide", 700))
	waitFinished(t, ss, "a")
	ss.Send(computeWith(t, w, "uses a", "hidden", "a"))

	waitFinished(t, ss, "uses a")
	if n := getResult[int](t, w, "uses a"); n != 700 {
		t.Errorf("a task gets %d bytes", n)
	}
	awaitLog(t, w, lines, "type=engine.secret")
}

func TestProgramHost_Actor(t *testing.T) {
	_, w, ss := startWithPrograms(t, Settings{})
	c := computeOther(t, "c", "counter", 5)
	c.Actor = true
	ss.Send(c)
	waitFinished(t, ss, "c")
	add := func(n int) map[string]any { return map[string]any{"actor": "c", "function": "Add", "args": []any{n}} }
	mustRequest(t, w, "actor_execute", add(1))
	if got := field(t, mustRequest(t, w, "actor_execute", add(2)), "result"); got != int64(8) && got != 8 {
		t.Errorf("got %v (%T)", got, got)
	}
	ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("c")}})

	// Requests use another connection, and could overtake that message.
	ss.Send(computeOther(t, "later", "pid"))
	waitFinished(t, ss, "later")
	if _, err := request(t, w, "actor_execute", add(1)); err == nil || !strings.Contains(err.Error(), "actor c not found") {
		t.Errorf("a call after the end: %v", err)
	}
}

func TestProgramHost_TimeoutAndCancel(t *testing.T) {
	for name, execute := range map[string]func(context.Context, *exec.Run) (any, error){
		"builtin":     nil,
		"third party": func(ctx context.Context, r *exec.Run) (any, error) { return r.Invoke(ctx) },
	} {
		_, _, ss := startWithPrograms(t, Settings{Execute: execute})
		c := computeOther(t, "slow", "wait")
		c.Timeout = 0.01

		ss.Send(c)
		if m := waitFailed(t, ss, "slow"); !strings.Contains(m.ExceptionText, "timeout of 0.01 s exceeded") {
			t.Errorf("%s: %s", name, m.ExceptionText)
		}

		ss.Send(computeOther(t, "cancelled", "wait"), &wire.FreeKeys{Keys: []wire.Key{wire.StrKey("cancelled")}})
		ss.Send(computeOther(t, "next", "pid")) // would block forever if the first task kept running
		fakescheduler.Receive[*wire.TaskFinished](ss)
	}
}

// addFileFunctions registers program host functions that read a value from a truncated
// file. They truncate it themselves because the worker checks the file before sending it.
func addFileFunctions(reg *task.Registry) {
	read := func(path string, b []byte) int {
		if os.Chmod(path, 0o600) == nil { // otherwise the value was recomputed into another file
			_ = os.Truncate(path, 1<<20)
		}
		return bytes.Count(b, []byte("x"))
	}

	for name, f := range map[string]any{
		"read cut file": read,
		"read cut file in Python": func(path string, b []byte) (n int) {
			if err := sharedmemory.CatchReadError(func() error {
				n = read(path, b)
				return nil
			}); err != nil {
				_ = syscall.Exec("/bin/sh", []string{"sh", "-c", "kill -BUS $$"}, nil) // mimic Python, which dies from SIGBUS
			}
			return n
		},
	} {
		if err := reg.Register(name, f); err != nil {
			panic(err)
		}
	}
}
