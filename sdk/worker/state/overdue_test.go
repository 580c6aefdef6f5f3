package state

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// timeout returns the event for a task that failed while its function is still running.
func timeout(k int) (*Done, *Overdue) {
	o := &Overdue{}
	return &Done{Key: key(k), Failure: &Failure{Text: "timeout"}, Overdue: o}, o
}

func TestOverdue_KeepsSlotsAndResources(t *testing.T) {
	m := New(Config{NThreads: 2, Resources: map[string]float64{"gpu": 1}})
	onGPU := func(k int) *wire.ComputeTask {
		c := task(k, 0)
		c.ResourceRestrictions = wire.Resources{"gpu": 1}
		return c
	}
	apply(t, m, onGPU(1))

	failed, function := timeout(1)
	if e := sent[*wire.TaskErred](t, apply(t, m, failed)); e.Key != key(1) || e.RunID != 101 || e.ExceptionText != "timeout" {
		t.Errorf("report %+v", e)
	}
	if o := apply(t, m, onGPU(2)); len(o.Execute) > 0 {
		t.Error("two functions use the only GPU")
	}
	if o := apply(t, m, task(3, 0), task(4, 0)); len(o.Execute) > 0 || state(m, 3) != Executing || m.Stats().Executing != 2 {
		t.Errorf("%d slots are in use", m.Stats().Executing)
	}
	if o := apply(t, m, &EndOverdue{function}); len(o.Execute) != 1 || o.Execute[0].Key != key(2) {
		t.Errorf("a GPU is free, and %v begins", o.Execute)
	}
	if o := apply(t, m, &EndOverdue{function}); len(o.Execute) > 0 || m.Stats().Executing != 2 {
		t.Error("a slot was freed twice")
	}
}

func TestOverdue_RerunOverlaps(t *testing.T) {
	m := New(Config{NThreads: 2})
	apply(t, m, task(1, 0))
	failed, function := timeout(1)
	apply(t, m, failed, &wire.FreeKeys{Keys: []wire.Key{key(1)}})

	if o := apply(t, m, task(1, 0)); len(o.Execute) != 1 {
		t.Fatal("the retry waits for the old function")
	}

	apply(t, m, &EndOverdue{function})
	if state(m, 1) != Executing {
		t.Errorf("the end of the old function made the retry %s", state(m, 1))
	}

	f := sent[*wire.TaskFinished](t, apply(t, m, &Done{Key: key(1), Data: 7, Nbytes: 8}))
	if f.Key != key(1) || m.Task(key(1)).Data != 7 || m.Stats().Executing != 0 {
		t.Errorf("report %+v, %d slots in use", f, m.Stats().Executing)
	}
}

// The task was cancelled and is then requested again.
func TestOverdue_ResubmitDoesNotWait(t *testing.T) {
	m := New(Config{NThreads: 2})
	apply(t, m, task(1, 0), &wire.FreeKeys{Keys: []wire.Key{key(1)}}, task(1, 0))
	failed, _ := timeout(1)
	if o := apply(t, m, failed); len(o.Execute) != 1 || len(o.Send) > 0 {
		t.Errorf("runs %v, reports %v", o.Execute, o.Send)
	}
}

func TestOverdue_SecededKeepsNoSlot(t *testing.T) {
	m := New(Config{})
	apply(t, m, task(1, 0), &Secede{Key: key(1)}, &Rejoin{Key: key(1)}, task(2, 0))
	failed, function := timeout(1)

	apply(t, m, failed)
	if s := m.Stats(); s.Executing != 1 || s.LongRunning != 0 {
		t.Errorf("%+v", s)
	}

	apply(t, m, &EndOverdue{function})
	if m.Stats().Executing != 1 {
		t.Error("it freed the slot of another task")
	}
}
