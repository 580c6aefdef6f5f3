package state

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func batchTask(k int, batch string) *wire.ComputeTask {
	m := task(k, 0)
	m.Item = &wire.BatchItem{Task: wire.BatchTask{ID: batch, Index: k}}
	return m
}

func ended(k int, batch, status string) *Done {
	d := &Done{
		Key:     key(k),
		Outcome: &wire.Outcome{Task: batchTask(k, batch).Item.Task, Status: status, Interrupted: status == "killed"},
	}
	if status != "" {
		d.Failure = &Failure{Text: "secret"}
	}
	return d
}

func outcomeIn(m wire.Msg) *wire.Outcome {
	switch m := m.(type) {
	case *wire.TaskFinished:
		return m.Outcome
	case *wire.TaskErred:
		return m.Outcome
	}

	o, _ := m.(*wire.Outcome)
	return o
}

func TestOutcomes_Reporting(t *testing.T) {
	free := &wire.FreeKeys{Keys: keys(1)}
	again, other := batchTask(1, "a"), batchTask(1, "b")
	rescheduled := ended(1, "a", "")
	rescheduled.Reschedule = true

	for name, c := range map[string]struct {
		events []Event
		op     string // of the message with the outcome
		state  State
	}{
		"success":                    {[]Event{ended(1, "a", "")}, "task-finished", Memory},
		"failure":                    {[]Event{ended(1, "a", "error")}, "task-erred", Error},
		"rescheduled":                {[]Event{rescheduled}, "", Forgotten},
		"cancelled":                  {[]Event{free, ended(1, "a", "killed")}, "gdask-outcome", Forgotten},
		"cancelled too late":         {[]Event{free, ended(1, "a", "")}, "gdask-outcome", Forgotten},
		"killed by a lost scheduler": {[]Event{Reset{}, ended(1, "a", "killed")}, "", Forgotten},
		"success in another cluster": {[]Event{Clear{}, ended(1, "a", "")}, "gdask-outcome", Forgotten},
		"success before the switch":  {[]Event{ended(1, "a", ""), Clear{}}, "gdask-outcome", Forgotten},
		"resumed and killed":         {[]Event{free, again, ended(1, "a", "killed")}, "", Executing},
		"resumed and failed":         {[]Event{free, again, ended(1, "a", "error")}, "task-erred", Error},
		"resumed and succeeded":      {[]Event{Clear{}, again, ended(1, "a", "")}, "task-finished", Memory},
		"key of another batch":       {[]Event{Reset{}, other, ended(1, "a", "")}, "gdask-outcome", Executing},
		"asked again after success":  {[]Event{free, ended(1, "a", ""), again}, "task-finished", Memory},
		"asked again after failure":  {[]Event{ended(1, "a", "error"), again}, "task-erred", Error},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(Config{})
			apply(t, m, batchTask(1, "a"))

			op := ""
			for _, msg := range apply(t, m, c.events...).Send {
				if outcomeIn(msg) != nil {
					op += msg.Op()
				}
				if erred, ok := msg.(*wire.TaskErred); ok &&
					(erred.ExceptionText != "error" || erred.Exception.Text() != "error") {
					t.Errorf("the task's error is %+v, want only the status", erred)
				}
			}

			if unsaved := len(m.UnsavedOutcomes()); op != c.op || state(m, 1) != c.state || unsaved != min(len(op), 1) {
				t.Errorf("outcome in %q, state %s, %d unsaved", op, state(m, 1), unsaved)
			}
		})
	}
}

func TestOutcomes_UnsavedOutputBackpressure(t *testing.T) {
	m := New(Config{})
	done := ended(1, "a", "")
	done.Outcome.Stdout.Data = make([]byte, maxUnsavedBytes)

	if o := apply(t, m, batchTask(1, "a"), batchTask(2, "a"), done); len(o.Execute) > 0 {
		t.Fatal("a task started")
	}
	if o := apply(t, m, &wire.OutcomesSaved{Numbers: []uint64{done.Outcome.Number}}); len(o.Execute) != 1 {
		t.Fatal("no task started")
	}
}

// crashingScheduler runs a batch on a machine. A crash loses all but the saved outcomes.
type crashingScheduler struct {
	t        *testing.T
	m        *Machine
	online   bool
	assigned map[int]bool
	saved    map[int]bool
	received []*wire.Outcome
	running  []int
	runs     map[int]int
}

func (s *crashingScheduler) apply(e Event) {
	o := apply(s.t, s.m, e)
	for _, t := range o.Execute {
		s.running = append(s.running, t.Msg.Item.Task.Index)
	}

	for _, msg := range o.Send {
		if outcome := outcomeIn(msg); outcome != nil && s.online {
			s.received = append(s.received, outcome)
		}
	}
}

func (s *crashingScheduler) step(rng *rand.Rand) {
	switch n, k := rng.IntN(20), rng.IntN(worldKeys); {
	case n < 7 && s.online && !s.assigned[k] && !s.saved[k]:
		s.assigned[k] = true
		s.apply(batchTask(k, "a"))
	case n >= 7 && n < 12 && len(s.running) > 0:
		i := rng.IntN(len(s.running))
		k = s.running[i]
		s.running = slices.Delete(slices.Clone(s.running), i, i+1)
		s.runs[k]++
		s.apply(ended(k, "a", []string{"", "error"}[k%2]))
	case n >= 12 && n < 15 && len(s.received) > 0:
		o := s.received[0]
		s.received = s.received[1:]
		s.saved[o.Task.Index] = true
		if n > 12 {
			s.apply(&wire.OutcomesSaved{Numbers: []uint64{o.Number}})
			s.apply(&wire.FreeKeys{Keys: keys(o.Task.Index)})
		}
	case n == 15 && s.online:
		s.online = false
		s.received = nil
		s.assigned = map[int]bool{}
		s.apply(Disconnect{})
	case n > 15 && !s.online:
		held, running := s.m.Snapshot()
		if len(held) > 0 {
			s.t.Fatalf("finished tasks are held: %v", held)
		}

		s.online = n > 17
		if s.online { // otherwise the registration failed
			s.received = s.m.UnsavedOutcomes() // tasks may be assigned again before these are saved
			for k := range worldKeys {
				s.assigned[k] = slices.ContainsFunc(running, func(r wire.RunningTask) bool { return r.Key == key(k) })
			}
		}
	}
}

func TestOutcomes_RunOnceAcrossCrashes(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 3))
		s := &crashingScheduler{
			t:        t,
			m:        New(Config{NThreads: 2, Seed: seed}),
			assigned: map[int]bool{},
			saved:    map[int]bool{},
			runs:     map[int]int{},
		}
		s.apply(SetPrefetch{Tasks: int(seed % 3)})

		for step := 0; len(s.saved) < worldKeys; step++ {
			s.step(rng)
			if step > 100_000 {
				t.Fatalf("seed %d: only %v were saved", seed, s.saved)
			}
		}

		for k := range worldKeys {
			if s.runs[k] != 1 || len(s.running) > 0 {
				t.Fatalf("seed %d: runs %v, still running %v", seed, s.runs, s.running)
			}
		}
	}
}
