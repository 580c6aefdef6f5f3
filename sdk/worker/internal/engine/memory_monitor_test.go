package engine

import (
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
	"github.com/gdask/gdask/sdk/worker/state"
)

// workerWithMemory returns an unstarted worker with a memory limit of 1,000 bytes.
func workerWithMemory(m options.Memory) *Worker {
	return &Worker{settings: Settings{StartOptions: options.StartOptions{MemoryLimit: 1000, Options: options.Options{Memory: &m}}}}
}

func TestMemory_FractionsToBytes(t *testing.T) {
	m := options.DefaultMemory()
	want := state.MemoryLimits{Limit: 1000, Target: 600, Spill: 700, Floor: 600, Pause: 800, Resume: 780}
	if got := workerWithMemory(m).memoryLimits(); got != want {
		t.Errorf("%+v", got)
	}
	m.Target = 0

	w := workerWithMemory(m)
	if got := w.memoryLimits(); got.Target != 0 || got.Floor != 700 {
		t.Errorf("without a target: %+v", got)
	}

	w.settings.MemoryLimit = 0
	if got := w.memoryLimits(); got != (state.MemoryLimits{}) {
		t.Errorf("without a limit: %+v", got)
	}
}

func TestMemory_HeapLimitBelowSpillThreshold(t *testing.T) {
	for want, m := range map[int64]options.Memory{
		680: options.DefaultMemory(),
		750: {Pause: 0.8},
		900: {},
		580: {Spill: 0.6, Target: 0.1},
		100: {Spill: 0.01},
	} {
		w := workerWithMemory(m)
		if got := w.heapLimit(); math.Abs(float64(got-want)) > 1 {
			t.Errorf("%+v: %d, want %d", m, got, want)
		}

		w.memory.heapRaised.Store(true)
		if got := w.heapLimit(); got != 900 {
			t.Errorf("raised: %d", got)
		}
	}
}

func TestTicks_LongestInterval(t *testing.T) {
	var ticks ticks
	start := time.Now()
	if ticks.takeLongest(start) != 0 {
		t.Error("late before the first")
	}

	for _, at := range []string{"0s", "100ms", "450ms", "550ms"} {
		after, err := time.ParseDuration(at)
		if err != nil {
			t.Fatal(err)
		}
		ticks.add(start.Add(after))
	}

	if n, last := ticks.last(); n != 4 || last != 100*time.Millisecond {
		t.Errorf("%d, %v", n, last)
	}

	end := start.Add(600 * time.Millisecond)
	if a, b := ticks.takeLongest(end), ticks.takeLongest(end); a != 350*time.Millisecond || b != 50*time.Millisecond {
		t.Errorf("%v, then %v", a, b)
	}
}

// startPausedWorker starts a worker and fills its process with unmanaged memory.
func startPausedWorker(t *testing.T, s scheduler, nanny string) (*Worker, *fakescheduler.Session, *atomic.Int64) {
	t.Helper()

	var process atomic.Int64
	w, ss := s.start(Settings{
		StartOptions: options.StartOptions{Nanny: nanny, MemoryLimit: 1000},
		Execute:      taskFuncs{}.run,
		Process:      fakeProcess(&process),
	})
	ss.Send(compute("before"))
	waitFinished(t, ss, "before")
	process.Store(850)
	ss.WaitStatus("paused")
	ss.Send(compute("waiting"))
	return w, ss, &process
}

// The nanny stops the worker gracefully: the worker hands off its data and closes its
// stream, so no task is blamed.
func TestPause_RequestsRestart(t *testing.T) {
	for name, scattered := range map[string]bool{"computed data": false, "scattered data": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				s.OtherWorkers = map[string]any{"mem://another": 1}

				requested := make(chan wire.Msg)
				nanny := fakescheduler.Serve(t, s.set, "mem://127.0.0.1:0", func(_ *wire.Conn, in wire.Incoming) any {
					requested <- in.Msgs[0]
					return fakescheduler.NeverReply{}
				})

				w, ss, _ := startPausedWorker(t, s, nanny.Address)
				if scattered {
					scatter(t, w, "s", "data")
				}

				startTime := time.Now()
				var m *wire.UnknownMsg
				select {
				case got := <-requested:
					m, _ = got.(*wire.UnknownMsg)
				case <-time.After(fakescheduler.Timeout):
				}

				if m == nil || m.Name != "kill" || field(t, m.Map, "reason") != "worker-memory" {
					t.Fatalf("the nanny is asked for %+v", m)
				}
				if took := time.Since(startTime); took < 5*time.Second || took > time.Minute {
					t.Errorf("asked after %v", took)
				}
				if err := w.Stop(t.Context(), "killed by its nanny"); err != nil || w.Err() != nil {
					t.Errorf("%v, %v", err, w.Err())
				}
				if said := ss.WaitClosed(); len(s.RetireRequests) != 1 || !hasOp(said, "close-stream") {
					t.Errorf("data was handed on %d times; said %v", len(s.RetireRequests), fakescheduler.OpsOf(said))
				}
			})
		})
	}
}

func TestPause_ResumesIfIrreplaceable(t *testing.T) {
	for name, tt := range map[string]struct{ nanny, scattered bool }{
		"no nanny":                            {},
		"a nanny that refuses":                {nanny: true},
		"scattered data that nobody can take": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScheduler(t, memoryTransport(t))
				s.OtherWorkers = map[string]any{}

				nanny := ""
				if tt.nanny {
					nanny = fakescheduler.Serve(t, s.set, "mem://127.0.0.1:0", func(_ *wire.Conn, in wire.Incoming) any {
						if tt.scattered && in.Msgs[0].Op() != "replace" {
							t.Error("the nanny is asked to end a worker whose data would be lost")
						}
						return wire.FailureOf(errors.New("it starts nothing"))
					}).Address
				}

				w, ss, process := startPausedWorker(t, s, nanny)
				if tt.scattered {
					scatter(t, w, "s", "data")
				}

				waitFinished(t, ss, "waiting")
				ss.Send(compute("next"))
				waitFinished(t, ss, "next")
				process.Store(100)
				<-time.After(time.Second)
				process.Store(850)
				ss.WaitStatus("paused")
			})
		})
	}
}

// The worker resumes slightly below the pause threshold.
func TestPause_UnderMemoryPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 1 << 40
		var process atomic.Int64
		w, ss := newScheduler(t, memoryTransport(t)).start(Settings{
			StartOptions: options.StartOptions{MemoryLimit: limit},
			Execute:      taskFuncs{}.run,
			Process:      fakeProcess(&process),
		})

		occupies := process.Store
		ss.WaitStatus("running")
		occupies(limit * 81 / 100)
		ss.WaitStatus("paused")
		ss.Send(compute("a"))

		synctest.Wait()
		if st := w.stats.Load(); st.Ready != 1 || st.Executing != 0 {
			t.Errorf("a paused worker: %+v", st)
		}

		occupies(limit * 79 / 100)    // not low enough to resume
		<-time.After(3 * time.Second) // long enough for many samples
		if w.Status() != "paused" {
			t.Errorf("%s a little below the threshold", w.Status())
		}

		occupies(limit * 77 / 100)
		ss.WaitStatus("running")
		waitFinished(t, ss, "a")
	})
}

// applyMemoryOrders runs after every event.
func TestMemory_EmptyOrdersDoNotAllocate(t *testing.T) {
	w := &Worker{}
	if n := testing.AllocsPerRun(100, func() { w.applyMemoryOrders(&state.MemoryOrders{}) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestMemory_CollectsFreedLargeValues(t *testing.T) {
	const limit = 100
	var m memoryMonitor
	for i, tt := range []struct {
		values, process int64
		want            bool
	}{
		{55, 60, false}, {50, 60, false}, // little was freed
		{0, 60, true}, {0, 60, false}, // triggers only once
		{30, 35, false}, {0, 35, false}, // another such value would fit
		{0, 55, true},
	} {
		if got := m.hasLargeGarbage(tt.values, tt.process, limit); got != tt.want {
			t.Errorf("measurement %d: %v", i, got)
		}
	}
}
