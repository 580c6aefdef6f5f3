package simulate

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// environmentName returns the ID of the ith environment. The first is the workers' own.
func environmentName(i int) string {
	if i == 0 {
		return ""
	}
	return fmt.Sprint("env", i)
}

func TestSwitching_BusyEnvironmentsShareWorkers(t *testing.T) {
	const span = 15 * time.Minute

	for _, c := range []struct{ workers, environments int }{{1, 2}, {1, 4}, {2, 3}, {3, 7}, {4, 2}, {6, 3}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			w := newSwitchWorld(t, c.workers, 2)
			var loads []*workload
			for i := range c.environments {
				client := fmt.Sprint("client", i)
				w.connect(client, environmentName(i))
				loads = append(loads, w.keepBusy(switchTask{client: client, duration: 2 * time.Second}, 20, 0))
			}
			w.run(span)

			fair := int(span/time.Second) * c.workers / c.environments
			turns := (c.environments + c.workers - 1) / c.workers
			for i, l := range loads {
				if l.finished < fair*7/10 || l.gap(w) > time.Duration(turns+1)*36*time.Second {
					t.Errorf("environment %d finished %d tasks of a fair %d, and once waited %v", i, l.finished, fair, l.gap(w))
				}
			}

			most := c.workers * int(span/(30*time.Second))
			if c.workers >= c.environments {
				most = c.workers
			}
			if w.switches > most || w.shortest < 30*time.Second {
				t.Errorf("%d switches, want at most %d; the shortest binding lasted %v", w.switches, most, w.shortest)
			}
		})
	}
}

func TestSwitching_SubmitAndWaitLoopsTakeTurns(t *testing.T) {
	for _, pause := range []time.Duration{10 * time.Millisecond, 2 * time.Second} {
		w := newSwitchWorld(t, 1, 2)
		w.connect("a", "a")
		w.connect("b", "b")
		a := w.keepBusy(switchTask{client: "a", duration: 100 * time.Millisecond}, 1, pause)
		b := w.keepBusy(switchTask{client: "b", duration: 100 * time.Millisecond}, 1, pause)
		w.run(5 * time.Minute)

		if w.switches > 12 || max(a.gap(w), b.gap(w)) > 40*time.Second {
			t.Errorf("pause %v: %d switches; the clients waited %v and %v", pause, w.switches, a.gap(w), b.gap(w))
		}
	}
}

func TestSwitching_EditIsServedPromptly(t *testing.T) {
	for _, workers := range []int{1, 4} {
		w := newSwitchWorld(t, workers, 1)
		for i := range 6 {
			client := fmt.Sprint("client", i)
			w.connect(client, environmentName(i))

			limit := restartDelay + importDelay + 50*time.Millisecond
			if i%2 == 0 { // the previous client is still connected
				limit += 750 * time.Millisecond
			}
			if took := w.latency(client, time.Minute); took > limit {
				t.Errorf("%d workers: edit %d took %v, want at most %v", workers, i, took, limit)
			}

			l := w.keepBusy(switchTask{client: client, duration: time.Second}, 8, 0)
			w.run(10 * time.Second)
			for l.stopped = true; l.unfinished > 0; {
				w.run(10 * time.Millisecond)
			}
			for _, x := range w.workers {
				if i > 0 && x.binding != environmentName(i) {
					t.Errorf("%d workers: edit %d left %s idle with %s", workers, i, x.address, x.binding)
				}
			}

			if i%2 == 0 {
				w.disconnect(client)
			}
		}
	}
}

func TestSwitching_DrainsFinishDespiteNestedAndLongTasks(t *testing.T) {
	for name, c := range map[string]struct {
		task  switchTask
		limit time.Duration
	}{
		"nested":        {switchTask{duration: time.Second, children: 3}, time.Minute},
		"hidden nested": {switchTask{duration: time.Second, children: 3, hidden: true}, 0},
		"long":          {switchTask{duration: 5 * time.Minute}, 15 * time.Minute},
	} {
		for _, workers := range []int{1, 3} {
			w := newSwitchWorld(t, workers, 2)
			w.connect("a", "a")
			w.connect("b", "b")
			c.task.client = "a"
			a := w.keepBusy(c.task, 10, 0)
			w.run(5 * time.Second)

			if c.limit == 0 { // such tasks can prevent a switch, but must finish
				a.stopped = true
				c.limit = 5 * time.Minute
			}
			if took := w.latency("b", c.limit); took == c.limit {
				t.Errorf("%s on %d workers: the other environment starved", name, workers)
			}

			a.stopped = true
			w.run(time.Hour)
			if a.unfinished > 0 {
				t.Errorf("%s on %d workers: %d tasks never finished", name, workers, a.unfinished)
			}
		}
	}
}

func TestSwitching_ConvergesUnderFaults(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			w := newSwitchWorld(t, 1+rng.IntN(4), 1+rng.IntN(3))
			w.fault = func(x *switchWorker) switchFault {
				fault := switchFault(rng.IntN(12))
				if fault > ignoresRequest || (fault == successorNeverComes && x.nanny == "nanny-0") {
					fault = noFault
				}
				if rng.IntN(6) == 0 {
					w.after(time.Duration(rng.IntN(300))*time.Millisecond, w.startScheduler)
				}
				return fault
			}

			var loads []*workload
			for i := range 2 + rng.IntN(4) {
				task := switchTask{
					client:   fmt.Sprint("client", i),
					duration: time.Duration(1+rng.IntN(20)) * time.Second,
					children: rng.IntN(2),
					kept:     rng.IntN(2) == 0,
				}
				w.connect(task.client, environmentName(i))
				loads = append(loads, w.keepBusy(task, 1+rng.IntN(6), time.Duration(rng.IntN(8000))*time.Millisecond))
			}

			w.run(5 * time.Minute)
			for _, l := range loads {
				l.stopped = true
			}

			for i, l := range loads {
				for l.unfinished > 0 && w.now < 2*time.Hour {
					w.run(time.Second)
				}
				if l.unfinished > 0 {
					t.Errorf("environment %d has %d tasks left: %+v", i, l.unfinished, w.machine.EnvironmentWaits())
				}
			}

			if reasons, _ := w.machine.UnexpectedExits(); len(reasons) > 0 {
				t.Errorf("switches were counted as exits: %v", reasons)
			}
			for k, task := range w.tasks {
				if task.runs != 1 && w.epoch == 1 {
					t.Errorf("%v ran %d times", k, task.runs)
				}
			}
		})
	}
}
