package state

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func rescheduled(o Output) (keys []wire.Key) {
	for _, m := range o.Send {
		if r, ok := m.(*wire.Reschedule); ok {
			keys = append(keys, r.Key)
		}
	}
	return keys
}

func TestBlockedWorker_ReturnsMovableTasks(t *testing.T) {
	m := New(Config{NThreads: 2, Resources: map[string]float64{"gpu": 1}})
	gpu := task(6, 6)
	gpu.ResourceRestrictions = wire.Resources{"gpu": 1}
	apply(t, m, task(1, 1), &Done{Key: key(1), Data: 1, Hosted: true})

	apply(t, m, task(2, 2), task(3, 3), task(4, 4, at(1, peerA)), task(5, 5), gpu)
	if got := rescheduled(apply(t, m, Blocked(true))); !slices.Equal(got, []wire.Key{key(5), key(6)}) {
		t.Errorf("of the tasks that wait, %v are returned", got)
	}

	for k, event := range map[int]Event{3: &Revoked{Key: key(3)}, 7: task(7, 7)} {
		if o := apply(t, m, event); !slices.Equal(rescheduled(o), []wire.Key{key(k)}) || len(o.Execute) > 0 {
			t.Errorf("after %T, %v are returned and %d begin", event, rescheduled(o), len(o.Execute))
		}
	}

	apply(t, m, Blocked(false))
	if state(m, 4) != Executing {
		t.Errorf("the task whose input is in the blocked process is %s", state(m, 4))
	}
}

func TestBlockedWorker_ReturnsTaskWithMappedInput(t *testing.T) {
	m := New(Config{NThreads: 1})
	apply(t, m, task(1, 1), task(3, 3, at(2, peerA)))

	apply(t, m, &Gathered{
		Peer:  peerA,
		Keys:  []wire.Key{key(2)},
		Items: []Item{{Key: key(2), Data: 2, Hosted: true, Mapped: true}},
	})
	if got := rescheduled(apply(t, m, Blocked(true))); !slices.Equal(got, []wire.Key{key(3)}) {
		t.Errorf("returned %v, want task 3", got)
	}
}
