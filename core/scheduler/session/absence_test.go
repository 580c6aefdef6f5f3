package session

import (
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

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
	w, link := h.join(&wire.RegisterWorker{Address: "w", ServerID: "1"})
	namesake := &wire.RegisterWorker{Address: "v", Name: wire.StringOpaque("w")}

	h.HostSilent(w, h.Now())
	refusal := h.AddWorker(NewWorker(h.Now(), namesake, Origin{GDask: true}, link))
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
