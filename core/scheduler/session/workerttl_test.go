package session

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestWorkerTTL_ClosesSilentWorkersOnce(t *testing.T) {
	h := newHarness(t, Config{GDaskWorkerTTL: time.Minute})
	silent, silentLink := h.join(&wire.RegisterWorker{Address: "v"})
	alive, aliveLink := h.join(&wire.RegisterWorker{Address: "w"})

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
	if silentLink.closes != 1 || aliveLink.closes != 1 {
		t.Errorf("the connections were closed %d and %d times, want once each", silentLink.closes, aliveLink.closes)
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
