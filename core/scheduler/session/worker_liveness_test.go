package session

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

func TestWorkerTTL_ClosesSilentWorkersOnce(t *testing.T) {
	h := newHarness(t, Config{GDaskWorkerTTL: time.Minute})
	silent, silentConn := h.join(&wire.RegisterWorker{Address: "v"})
	alive, aliveConn := h.join(&wire.RegisterWorker{Address: "w"})

	h.run(50 * time.Second)
	h.Heartbeat(alive, wire.Metrics{}, nil)
	h.run(15 * time.Second)
	if !silent.Removed() || alive.Removed() {
		t.Fatalf("removed the silent worker: %t, the other: %t", silent.Removed(), alive.Removed())
	}
	if !slices.Contains(h.notices, Notice(WorkerExpired{silent})) {
		t.Error("the worker is not replaced")
	}

	h.run(time.Minute)
	if silentConn.closes != 1 || aliveConn.closes != 1 {
		t.Errorf("the connections were closed %d and %d times, want once each", silentConn.closes, aliveConn.closes)
	}
}

func TestWorkerTTL_ExcludesSuspension(t *testing.T) {
	h := newHarness(t, Config{GDaskWorkerTTL: time.Minute})
	w, _ := h.join(&wire.RegisterWorker{Address: "w"})

	h.tickAfter(time.Hour)
	if w.Removed() {
		t.Error("the suspension counted against the worker")
	}

	h.run(2 * time.Minute)
	if !w.Removed() {
		t.Error("a silent worker stays")
	}
}

// On a busy machine any worker can go silent for a long time, whatever its language.
func TestWorkerTTL_AppliesToGoWorkers(t *testing.T) {
	for own, want := range map[time.Duration]time.Duration{0: 5 * time.Minute, -1: 0, time.Second: time.Second} {
		h := newHarness(t, Config{GDaskWorkerTTL: own})
		if got := h.workerTTL(true); got != want {
			t.Errorf("with %v, gdask workers have %v, want %v", own, got, want)
		}
		if got := h.workerTTL(false); got != 5*time.Minute {
			t.Errorf("with %v, Dask workers have %v, want the default", own, got)
		}
	}
}

func TestHeartbeat_KeepsLaterLastSeen(t *testing.T) {
	h := newHarness(t, Config{})
	w, _ := h.join(&wire.RegisterWorker{Address: "w"})

	later := h.Now().Add(time.Minute)
	w.SetLastSeen(later)
	h.Heartbeat(w, wire.Metrics{}, nil)

	if got := w.LastSeen(); !got.Equal(later) {
		t.Errorf("last seen at %v, want %v", got, later)
	}
}

func TestWorkerTTL_LargeCluster(t *testing.T) {
	const workers = 1000 // the last is asked for a heartbeat every 6 seconds

	h := newHarness(t, Config{GDaskWorkerTTL: time.Second})
	var last *Worker
	for i := range workers {
		last, _ = h.join(&wire.RegisterWorker{Address: fmt.Sprint("tcp://w:", i), Status: "running", NThreads: 1})
	}

	for range 17 {
		before := h.NumWorkers()
		h.run(time.Second)
		if n := before - h.NumWorkers(); n > maxExpiredPerTick {
			t.Fatalf("one tick removed %d workers", n)
		}
	}
	if last.Removed() {
		t.Fatal("a worker was removed before it had missed three heartbeats")
	}

	h.run(5 * time.Second)
	if n := h.NumWorkers(); n > 0 {
		t.Errorf("%d silent workers remain", n)
	}
}

func TestAbsence_Ends(t *testing.T) {
	replace := func(m wire.RegisterWorker) func(*harness, *Worker) {
		return func(h *harness, _ *Worker) { h.join(&m) }
	}

	for name, c := range map[string]struct {
		happen func(*harness, *Worker)
		lasts  time.Duration
	}{
		"nothing":      {func(*harness, *Worker) {}, 23 * time.Second},
		"pause":        {func(h *harness, _ *Worker) { h.tickAfter(time.Hour) }, 28 * time.Second},
		"answer":       {(*harness).HostAnswers, time.Minute},
		"exit report":  {func(h *harness, _ *Worker) { h.Apply(state.WorkerExit{Address: "w"}) }, time.Second},
		"same address": {replace(wire.RegisterWorker{Address: "w"}), 0},
		"same nanny":   {replace(wire.RegisterWorker{Address: "v", Nanny: wire.StringOpaque("n")}), 0},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t, Config{WorkerGrace: 28 * time.Second})
			w, _ := h.join(&wire.RegisterWorker{Address: "w", ServerID: "1", Nanny: wire.StringOpaque("n")})
			h.run(5 * time.Second)
			h.HostSilent(w, w.Joined)
			c.happen(h, w)

			var lasted time.Duration
			for !w.Removed() && lasted < time.Minute {
				h.run(time.Second)
				lasted += time.Second
			}
			if absent := h.AbsentWorkers(); lasted != c.lasts || len(absent) > 0 {
				t.Errorf("the worker lasted %v, want %v; absent: %v", lasted, c.lasts, absent)
			}
		})
	}
}

func TestAbsence_KeepsNameWhileConnected(t *testing.T) {
	h := newHarness(t, Config{WorkerGrace: time.Minute})
	w, conn := h.join(&wire.RegisterWorker{Address: "w", ServerID: "1"})
	namesake := &wire.RegisterWorker{Address: "v", Name: wire.StringOpaque("w")}

	h.HostSilent(w, h.Now())
	refusal := h.AddWorker(NewWorker(h.Now(), namesake, Origin{GDask: true}, conn))
	if refusal == "" || w.Removed() {
		t.Fatalf("refusal %q, removed = %v", refusal, w.Removed())
	}

	h.DisconnectWorker(w, h.Now(), "connection closed")
	h.join(namesake)
	if w.contact != state.Lost {
		t.Errorf("the worker is %v", w.contact)
	}
}

func TestAbsence_RequiresGraceAndGDaskWorker(t *testing.T) {
	for grace, gdask := range map[time.Duration]bool{-1: true, time.Minute: false} {
		h := newHarness(t, Config{WorkerGrace: grace})
		w, _ := h.join(&wire.RegisterWorker{Address: "w", ServerID: "1"})
		w.GDask = gdask

		h.DisconnectWorker(w, h.Now(), "connection closed")
		if !w.Removed() {
			t.Errorf("grace %v, gdask %t: the worker is kept", grace, gdask)
		}
	}
}

func TestAbsence_IncludesWorkersOfIdlePredecessor(t *testing.T) {
	saved := new(record.State)
	saved.Apply(record.Workers.Put("w", record.Worker{Name: "w"}))
	h := newHarness(t, Config{Journaled: true, WorkerGrace: time.Minute})
	h.Recover(wire.Epoch{Cluster: "a", Number: 2}, Saved{State: saved})

	for _, want := range []int{1, 0} {
		h.run(50 * time.Second)
		if absent := h.AbsentWorkers(); len(absent) != want {
			t.Errorf("absent: %v, want %d", absent, want)
		}
	}
}

func TestHeartbeat_IntervalGrowsWithPeers(t *testing.T) {
	last := 0.0
	for n, want := range map[int]float64{1: 0.5, 10: 0.5, 11: 1, 49: 1, 50: 2, 199: 2, 200: 2, 1000: 6} {
		if got := WorkerHeartbeat(n); got != want {
			t.Errorf("%d peers: every %v s, want %v", n, got, want)
		}
		last = max(last, ClientHeartbeat(n))
	}

	if last != 60 {
		t.Errorf("clients are at most at %v s", last)
	}
}
