package state

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestReconnect_Snapshot(t *testing.T) {
	done := &Done{Key: key(9), Data: 1}
	failed := &Done{Key: key(9), Failure: &Failure{Text: "no"}}
	free := &wire.FreeKeys{Keys: keys(9)}
	running := []wire.RunningTask{{Key: key(9), RunID: 109, Generation: 1}}
	seceded := []wire.RunningTask{{Key: key(9), RunID: 109, Seceded: true, Generation: 1}}
	for name, c := range map[string]struct {
		events  []Event
		held    []wire.Key
		running []wire.RunningTask
		erred   bool
	}{
		"running": {events: []Event{task(9, 0), Disconnect{}}, running: running},
		"not started": {
			events:  []Event{task(9, 0), task(1, 0), task(2, 0, at(3, peerA)), Disconnect{}},
			running: running,
		},
		"with an input": {
			events:  []Event{task(9, 0, at(7, peerA)), arrival(7, 1), Disconnect{}},
			held:    keys(7),
			running: running,
		},
		"seceded":             {events: []Event{task(9, 0), Disconnect{}, &Secede{Key: key(9)}}, running: seceded},
		"returned":            {events: []Event{task(9, 0), Disconnect{}, Pause{}, &Revoked{Key: key(9)}}, running: running},
		"finished before":     {events: []Event{task(9, 0), done, Disconnect{}}, held: keys(9)},
		"finished meanwhile":  {events: []Event{task(9, 0), Disconnect{}, done}, held: keys(9)},
		"failed before":       {events: []Event{task(9, 0), failed, Disconnect{}}, running: running, erred: true},
		"failed meanwhile":    {events: []Event{task(9, 0), Disconnect{}, failed}, running: running, erred: true},
		"failed and freed":    {events: []Event{task(9, 0), failed, free, Disconnect{}}},
		"rescheduled":         {events: []Event{task(9, 0), Disconnect{}, &Done{Key: key(9), Reschedule: true}}},
		"cancelled":           {events: []Event{task(9, 0), free, Disconnect{}}},
		"cancelled and reset": {events: []Event{task(9, 0), free, task(9, 0), Disconnect{}}},
		"without a journal":   {events: []Event{task(9, 0), Reset{}}},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(Config{})
			apply(t, m, c.events...)

			for range 2 { // a failed registration takes another snapshot
				sizes, running := m.Snapshot()
				var held []wire.Key
				for _, h := range sizes {
					held = append(held, h.Key)
				}
				if !slices.Equal(held, c.held) || !slices.Equal(running, c.running) {
					t.Errorf("held %q, running %+v", held, running)
				}
			}

			if o := m.Drain(); (c.erred && (len(o.Send) != 1 || sent[*wire.TaskErred](t, *o).RunID != 109)) ||
				(!c.erred && len(o.Send) > 0) {
				t.Errorf("sent %v", o.Send)
			}
		})
	}
}

func TestReconnect_ClearForOtherCluster(t *testing.T) {
	done := &Done{Key: key(9), Data: "old"}
	for name, c := range map[string]struct {
		events []Event
		want   State
	}{
		"value":              {[]Event{task(9, 0), done, Disconnect{}, Clear{}}, Forgotten},
		"run":                {[]Event{task(9, 0), Disconnect{}, Clear{}, task(9, 0), done}, Executing},
		"second run":         {[]Event{task(9, 0), Disconnect{}, Clear{}, task(9, 0), done, done}, Memory},
		"run, now an input":  {[]Event{task(9, 0), Disconnect{}, Clear{}, task(8, 0, at(9, peerA)), done}, Flight},
		"transfer":           {[]Event{task(8, 0, at(9, peerA)), Disconnect{}, Clear{}, task(9, 0), arrival(9, 1)}, Executing},
		"transfer, repeated": {[]Event{task(8, 0, at(9, peerA)), Disconnect{}, Clear{}, task(8, 0, at(9, peerA)), arrival(9, 1)}, Flight},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(Config{})
			apply(t, m, c.events...)
			if state(m, 9) != c.want {
				t.Errorf("the task is %v, want %v", state(m, 9), c.want)
			}
		})
	}
}

func TestReconnect_RestartsDeclinedRun(t *testing.T) {
	for name, c := range map[string]struct {
		decline Event
		want    State
	}{
		"freed":          {&wire.FreeKeys{Keys: keys(9)}, Executing},
		"same scheduler": {Reset{}, Memory},
		"adopted":        {&wire.StealRequest{Key: key(9)}, Memory},
	} {
		m := New(Config{})
		apply(t, m, task(9, 0), Disconnect{})
		m.Snapshot()
		apply(t, m, c.decline, task(9, 0), &Done{Key: key(9), Data: 1})
		if state(m, 9) != c.want {
			t.Errorf("%s: the task is %v, want %v", name, state(m, 9), c.want)
		}
	}
}
