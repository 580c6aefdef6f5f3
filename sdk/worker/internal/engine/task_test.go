package engine

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

func TestStream_DuplicateAndUnknownMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runs := 0
		release := make(chan struct{})
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{
			"a": func(context.Context, *exec.Run) (any, error) {
				runs++
				<-release
				return 1, nil
			},
		}.run})

		again := compute("a")
		again.RunID = 2
		ss.Send(compute("a"), again, &wire.UnknownMsg{Name: "dance"}, &wire.KeyInMemory{Key: wire.StrKey("x")},
			&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("unknown")}}, &wire.RemoveWorker{Worker: "mem://nobody"},
			&wire.RemoveReplicas{Keys: []wire.Key{wire.StrKey("unknown")}}, &wire.CloseStream{})

		if err := ss.Conn.SendValue([]any{"OK", 3, nil}); err != nil {
			t.Fatal(err)
		}

		synctest.Wait()
		close(release)
		if m := waitFinished(t, ss, "a"); runs != 1 || m.RunID != 2 {
			t.Errorf("%d runs, run id %d", runs, m.RunID)
		}

		ss.Send(again) // the worker already has the result
		waitFinished(t, ss, "a")
		if runs != 1 || w.Status() != "running" {
			t.Errorf("%d runs, %s", runs, w.Status())
		}
	})
}

func returns(v any) func(context.Context, *exec.Run) (any, error) {
	return func(context.Context, *exec.Run) (any, error) { return v, nil }
}

// taskFuncs maps task keys to functions. Tasks not in the map return their key.
type taskFuncs map[string]func(ctx context.Context, r *exec.Run) (any, error)

func (ws taskFuncs) run(ctx context.Context, r *exec.Run) (any, error) {
	f := ws[r.Key().String()]
	if f == nil {
		return r.Key().String(), nil
	}
	return f(ctx, r)
}

// The tasks keep every slot and every CPU busy until several heartbeats have arrived.
func TestHeartbeat_BusySlots(t *testing.T) {
	const slots = 4
	s := newScheduler(t, tcpTransport(t))
	s.OnHeartbeat = func(*wire.HeartbeatWorker) any { return &wire.HeartbeatReply{Status: "OK", HeartbeatInterval: 0.01} }

	var stop atomic.Bool
	var spun atomic.Int64
	_, ss := s.start(Settings{
		StartOptions: options.StartOptions{NThreads: slots},
		Execute: func(context.Context, *exec.Run) (any, error) {
			for !stop.Load() {
				spun.Add(1)
			}
			return nil, nil
		},
	})
	for i := range slots {
		ss.Send(compute(fmt.Sprintf("spin-%d", i)))
	}

	for busy := 0; busy < 5; {
		m := s.NextHeartbeat()
		if m.Metrics.Executing == slots && mapSize(t, m.Executing) == slots { // a slot's task may not have started yet
			busy++
		}
	}

	stop.Store(true)
	for range slots {
		fakescheduler.Receive[*wire.TaskFinished](ss)
	}
	if spun.Load() < int64(runtime.NumCPU()) {
		t.Error("the tasks did not spin")
	}
}

func mapSize(t *testing.T, o wire.Opaque) int {
	t.Helper()

	v, err := task.DecodeValue(o, nil)
	if err != nil {
		t.Fatal(err)
	}

	m, ok := v.(map[string]any)
	if !ok {
		t.Fatalf("%v is no map", v)
	}
	return len(m)
}

func TestTask_SlotLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t, memoryTransport(t))
		var now, most atomic.Int64
		_, ss := s.start(Settings{
			StartOptions: options.StartOptions{NThreads: 3},
			Execute: func(context.Context, *exec.Run) (any, error) {
				if n := now.Add(1); n > most.Load() {
					most.Store(n)
				}
				defer now.Add(-1)
				<-time.After(time.Second)
				return 1, nil
			},
		})

		start := time.Now()
		var ms []wire.Msg
		for i := range 30 {
			ms = append(ms, compute(fmt.Sprintf("k%d", i)))
		}
		ss.Send(ms...)

		for range ms {
			fakescheduler.Receive[*wire.TaskFinished](ss)
		}
		if took := time.Since(start); most.Load() != 3 || took != 10*time.Second {
			t.Errorf("at most %d at once, %v for 30 tasks of a second in 3 slots", most.Load(), took)
		}
	})
}

type nilError struct{ text string }

func (e *nilError) Error() string { return e.text }

func noError() *nilError { return nil }

type badSize struct{}

func (badSize) SizeBytes() int64 { panic("no size") }

type badBinary struct{ N int }

func (badBinary) MarshalBinary() ([]byte, error) { panic("no bytes") }

func (*badBinary) UnmarshalBinary([]byte) error { panic("bytes refused") }

type pickled struct{ error }

func (pickled) Pickle() []byte { return []byte("a pickle") }

func TestTask_FaultIsolation(t *testing.T) {
	panicking := func(v any) func(context.Context, *exec.Run) (any, error) {
		return func(context.Context, *exec.Run) (any, error) { panic(v) }
	}

	for name, k := range map[string]struct {
		f     func(context.Context, *exec.Run) (any, error)
		text  string
		trace string
	}{
		"error":       {func(context.Context, *exec.Run) (any, error) { return nil, errors.New("no luck") }, "no luck", ""},
		"panic":       {panicking("boom"), "panic: boom", "TestTask_FaultIsolation"},
		"panic error": {panicking(errors.New("deep")), "panic: deep", "TestTask_FaultIsolation"},
		"nil pointer": {func(context.Context, *exec.Run) (any, error) { return noError().text, nil }, "nil pointer", "TestTask_FaultIsolation"},
		"goexit": {func(context.Context, *exec.Run) (any, error) {
			runtime.Goexit()
			return nil, nil
		}, "runtime.Goexit", ""},
		"nil error":     {func(context.Context, *exec.Run) (any, error) { return nil, (*nilError)(nil) }, "*engine.nilError", ""},
		"size of value": {func(context.Context, *exec.Run) (any, error) { return badSize{}, nil }, "no size", "SizeBytes"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"bad": k.f}.run})
				ss.Send(compute("bad"))

				m := waitFailed(t, ss, "bad")
				if !strings.Contains(m.ExceptionText, k.text) || !strings.Contains(m.TracebackText, k.trace) {
					t.Errorf("text %q, trace %q", m.ExceptionText, m.TracebackText)
				}
				if text, ok := m.Exception.AsString(); !ok || text != m.ExceptionText {
					t.Errorf("exception %v for Python", m.Exception)
				}

				ss.Send(compute("good"))
				waitFinished(t, ss, "good")
			})
		})
	}
}

func TestTask_PickledErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"bad": func(context.Context, *exec.Run) (any, error) {
			return nil, fmt.Errorf("wrapped: %w", pickled{errors.New("from python")})
		}}.run})
		ss.Send(compute("bad"))
		m := waitFailed(t, ss, "bad")
		if text, _ := m.Exception.AsString(); text != "a pickle" || m.ExceptionText != "wrapped: from python" {
			t.Errorf("exception %q, text %q", text, m.ExceptionText)
		}
	})
}

func TestTask_DecoderPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := task.NewRegistry()
		f, err := reg.Add("f", func(b badBinary) int { return b.N })
		if err != nil {
			t.Fatal(err)
		}

		g, err := reg.Add("g", func(n int) int { return n })
		if err != nil {
			t.Fatal(err)
		}

		_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Registry: reg})
		bad := &task.Call{Name: "f", Sig: f.Sig(), Args: []task.Arg{{Value: []byte("xy")}}}

		ss.Send(goTask(t, "bad", bad))
		if m := waitFailed(t, ss, "bad"); !strings.Contains(m.ExceptionText, "bytes refused") {
			t.Errorf("text %q", m.ExceptionText)
		}

		good, err := g.NewCall(1)
		if err != nil {
			t.Fatal(err)
		}

		ss.Send(goTask(t, "good", good))
		waitFinished(t, ss, "good")
	})
}

// goTask returns a compute-task message that calls a Go function.
func goTask(t *testing.T, key string, c *task.Call, deps ...wire.KeyAddress) *wire.ComputeTask {
	t.Helper()

	m := compute(key, deps...)
	var err error
	if m.RunSpec, err = c.Encode(); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestTask_UnsupportedRuntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ss := newScheduler(t, memoryTransport(t)).start(Settings{})
		for runtime, want := range map[string]string{"": `"python"`, "command": `"command"`} {
			m := compute("x-" + runtime)
			m.Runtime = runtime
			ss.Send(m)
			if got := waitFailed(t, ss, "x-"+runtime); !strings.Contains(got.ExceptionText, want) {
				t.Errorf("runtime %q: %s", runtime, got.ExceptionText)
			}
		}
	})
}

func TestTask_CancelReachesContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startTime := make(chan struct{})
		done := make(chan error)
		_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"long": func(ctx context.Context, _ *exec.Run) (any, error) {
			close(startTime)
			<-ctx.Done()
			derived, cancel := context.WithCancel(ctx)
			defer cancel()
			<-derived.Done()
			done <- derived.Err()
			return "late", nil
		}}.run})
		ss.Send(compute("long"))
		<-startTime

		ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("long")}}, &wire.FreeKeys{Keys: []wire.Key{wire.StrKey("long")}})
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("the task saw %v", err)
		}

		ss.Send(compute("next"))

		ss.WaitFor("the next task's result, and nothing of the cancelled one", func(m wire.Msg) bool {
			switch m := m.(type) {
			case *wire.TaskErred:
				t.Errorf("a cancelled task was reported: %+v", m)
			case *wire.TaskFinished:
				if m.Key.String() != "next" {
					t.Errorf("a cancelled task was reported: %+v", m)
				}
				return true
			}
			return false
		})
	})
}

func TestTask_CancelBeforeStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{
			"first": func(context.Context, *exec.Run) (any, error) {
				<-release
				return 1, nil
			},
			"second": func(context.Context, *exec.Run) (any, error) {
				t.Error("a freed task ran")
				return 1, nil
			},
		}.run})
		ss.Send(compute("first"), compute("second"), compute("third"))

		ss.Send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("second")}}, &wire.StealRequest{Key: wire.StrKey("third")})
		if m := fakescheduler.Receive[*wire.StealResponse](ss); m.State != "ready" {
			t.Errorf("stolen from state %q", m.State)
		}

		close(release)
		waitFinished(t, ss, "first")
		ss.Send(compute("fourth"))
		waitFinished(t, ss, "fourth")
	})
}

func TestTimeout_CancelsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"slow": func(ctx context.Context, _ *exec.Run) (any, error) {
			at, ok := ctx.Deadline()
			if !ok || time.Until(at) != 2*time.Second {
				t.Errorf("deadline %v, %v", at, ok)
			}
			<-ctx.Done()
			return nil, fmt.Errorf("gave up: %w", ctx.Err())
		}}.run})

		m := compute("slow")
		m.Timeout = 2

		ss.Send(m)
		if got := waitFailed(t, ss, "slow"); !strings.Contains(got.ExceptionText, "timeout of 2 s exceeded: gave up") {
			t.Errorf("got %q", got.ExceptionText)
		}
	})
}

func TestTask_Reschedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"x": func(context.Context, *exec.Run) (any, error) {
			return nil, fmt.Errorf("not here: %w", task.ErrReschedule)
		}}.run})
		ss.Send(compute("x"))
		if m := fakescheduler.Receive[*wire.Reschedule](ss); m.Key.String() != "x" {
			t.Errorf("got %+v", m)
		}
	})
}

// The task waits for other tasks several times, releasing and reacquiring the only slot
// each time.
func TestSecede_Repeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rounds = 3
		ask := make(chan int)
		responded := make(chan struct{})
		_, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{"parent": func(ctx context.Context, r *exec.Run) (any, error) {
			for i := range rounds {
				r.Secede()
				r.Secede()
				ask <- i
				<-responded

				if err := r.Rejoin(ctx); err != nil {
					return nil, err
				}
				if err := r.Rejoin(ctx); err != nil {
					return nil, err
				}
			}
			return "done", nil
		}}.run})

		ss.Send(compute("parent"))

		for i := range rounds {
			<-ask
			child := fmt.Sprintf("child-%d", i)
			ss.Send(compute(child))
			waitFinished(t, ss, child)
			responded <- struct{}{}
		}
		waitFinished(t, ss, "parent")
	})
}

func TestSecede_InterruptedRejoinTakesNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free := make(chan struct{})
		rejoin := make(chan context.Context)
		result := make(chan error)
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{Execute: taskFuncs{
			"parent": func(_ context.Context, r *exec.Run) (any, error) {
				r.Secede()
				for ctx := range rejoin {
					result <- r.Rejoin(ctx)
				}
				return 1, nil
			},
			"child": func(context.Context, *exec.Run) (any, error) {
				<-free
				return 1, nil
			},
		}.run})

		ss.Send(compute("parent"))
		fakescheduler.Receive[*wire.LongRunning](ss)
		ss.Send(compute("child"))
		synctest.Wait() // the child now holds the slot

		for range 3 {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			rejoin <- ctx
			if err := <-result; !errors.Is(err, context.Canceled) {
				t.Errorf("a given up rejoin: %v", err)
			}
		}

		go func() { rejoin <- t.Context() }()
		synctest.Wait()

		close(free)
		if err := <-result; err != nil {
			t.Errorf("rejoin when the slot is free: %v", err)
		}

		synctest.Wait()
		if n := w.stats.Load().Executing; n != 1 {
			t.Errorf("%d slots are taken by one task", n)
		}

		close(rejoin)
		waitFinished(t, ss, "child")
		waitFinished(t, ss, "parent")
		ss.Send(compute("last"))
		waitFinished(t, ss, "last")

		synctest.Wait()
		if st := w.stats.Load(); st.Executing != 0 || st.LongRunning != 0 {
			t.Errorf("nothing runs, yet %+v", st)
		}
	})
}

// Including the value in the report saves the client a request.
func TestSmallResult_SentInline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := task.NewRegistry()
		f, err := reg.Add("repeat", func(n int) string { return strings.Repeat("x", n) })
		if err != nil {
			t.Fatal(err)
		}

		s := newScheduler(t, memoryTransport(t))
		_, ss := s.start(Settings{Registry: reg})
		for key, size := range map[string]int{"small": 5, "large": 5000} {
			call, err := f.NewCall(size)
			if err != nil {
				t.Fatal(err)
			}
			ss.Send(goTask(t, key, call))

			m := waitFinished(t, ss, key)
			if (m.Value != nil) != (size == 5) || (m.Value != nil && m.Value.Text() != "xxxxx") {
				t.Errorf("%s: the report has %+v", key, m.Value)
			}
		}
	})
}
