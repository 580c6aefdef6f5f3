package state

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// requiring returns task k, which is more urgent than those with higher numbers.
func requiring(k int, needs wire.Resources) *wire.ComputeTask {
	c := task(k, 0)
	c.Priority = []float64{0, 0, float64(k)}
	c.ResourceRestrictions = needs
	return c
}

func wide(k int, threads float64) *wire.ComputeTask {
	return requiring(k, wire.Resources{wire.ThreadsResource: threads})
}

func expectExecuting(t *testing.T, m *Machine, want ...int) {
	t.Helper()
	for k := range 10 {
		if task := m.Task(key(k)); (task != nil && task.State == Executing) != slices.Contains(want, k) {
			t.Fatalf("task %d is %+v, but the executing tasks should be %v", k, task, want)
		}
	}
}

func TestWideTask_BlocksLowerPriorityAndPrefetch(t *testing.T) {
	m := New(Config{NThreads: 3})
	apply(t, m, SetPrefetch{Tasks: 5}, requiring(1, nil), requiring(2, nil), wide(3, 2), requiring(4, nil), requiring(5, nil))
	expectExecuting(t, m, 1, 2)
	apply(t, m, &Done{Key: key(1)})
	expectExecuting(t, m, 2, 3)
	apply(t, m, &Done{Key: key(2)})
	expectExecuting(t, m, 3, 4)
}

func TestWideTask_ReleasesAndRegainsSlots(t *testing.T) {
	m := New(Config{NThreads: 2})
	apply(t, m, wide(1, 2), requiring(2, nil), requiring(3, nil), requiring(4, nil), &Secede{Key: key(1)})

	expectExecuting(t, m, 2, 3)
	if o := apply(t, m, &Rejoin{Key: key(1)}, &Done{Key: key(2)}); len(o.Rejoined)+len(o.Execute) > 0 {
		t.Fatalf("with one free slot, %v rejoined and %v started", o.Rejoined, o.Execute)
	}
	if o := apply(t, m, &Done{Key: key(3)}); len(o.Rejoined) != 1 || len(o.Execute) > 0 {
		t.Fatalf("with two free slots, %v rejoined and %v started", o.Rejoined, o.Execute)
	}

	failed, function := timeout(1)
	apply(t, m, failed)
	expectExecuting(t, m)

	apply(t, m, &EndOverdue{function})
	expectExecuting(t, m, 4)
}

func TestResources_MissingGPUBlocksNothing(t *testing.T) {
	m := New(Config{NThreads: 2, Resources: map[string]float64{"gpu": 1}})
	apply(t, m, requiring(1, wire.Resources{"gpu": 1}),
		requiring(2, wire.Resources{"gpu": 1, wire.ThreadsResource: 2}), requiring(3, nil))
	expectExecuting(t, m, 1, 3)
}

func TestResources_ReservedMemory(t *testing.T) {
	m := New(Config{NThreads: 4, ReservableMemory: 8})
	reserving := func(k int, bytes float64) *wire.ComputeTask {
		return requiring(k, wire.Resources{wire.MemoryResource: bytes})
	}
	apply(t, m, reserving(1, 4), reserving(2, 8), reserving(3, 1), requiring(4, nil))
	expectExecuting(t, m, 1, 4)

	apply(t, m, &Done{Key: key(4)}, &Secede{Key: key(1)}) // it may be waiting for task 3
	expectExecuting(t, m, 3)

	apply(t, m, &Done{Key: key(3)}, &Done{Key: key(1)})
	expectExecuting(t, m, 2)
	if len(m.Resources()) > 0 {
		t.Errorf("the worker shows the resources %v", m.Resources())
	}
}
