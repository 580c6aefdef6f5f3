package simulate

import (
	"fmt"
	"testing"
	"time"
)

func TestSwitching_BusyEnvironmentsShareWorkers(t *testing.T) {
	const span = 15 * time.Minute

	for _, c := range []struct{ workers, environments int }{{1, 2}, {1, 4}, {2, 3}, {3, 7}, {4, 2}, {6, 3}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			w := newScriptedWorld(t, c.workers, 2)
			var loads []*workload
			for i := range c.environments {
				client := w.connect(environmentName(i))
				loads = append(loads, client.keepBusy(scriptedTask{duration: 2 * time.Second}, 20, 0))
			}
			w.run(span)

			fair := int(span/time.Second) * c.workers / c.environments
			turns := (c.environments + c.workers - 1) / c.workers
			for i, l := range loads {
				if l.finished < fair*7/10 || l.gap() > time.Duration(turns+1)*36*time.Second {
					t.Errorf("environment %d finished %d tasks of a fair %d, and once waited %v", i, l.finished, fair, l.gap())
				}
			}

			most := c.workers * int(span/(30*time.Second))
			if c.workers >= c.environments {
				most = c.workers
			}
			if w.stats.Switches > most || w.shortestBinding < 30*time.Second {
				t.Errorf("%d switches, want at most %d; the shortest binding lasted %v", w.stats.Switches, most, w.shortestBinding)
			}
		})
	}
}

func TestSwitching_SubmitAndWaitLoopsTakeTurns(t *testing.T) {
	for _, pause := range []time.Duration{10 * time.Millisecond, 2 * time.Second} {
		w := newScriptedWorld(t, 1, 2)
		a := w.connect("a").keepBusy(scriptedTask{duration: 100 * time.Millisecond}, 1, pause)
		b := w.connect("b").keepBusy(scriptedTask{duration: 100 * time.Millisecond}, 1, pause)
		w.run(5 * time.Minute)

		if w.stats.Switches > 12 || max(a.gap(), b.gap()) > 40*time.Second {
			t.Errorf("pause %v: %d switches; the clients waited %v and %v", pause, w.stats.Switches, a.gap(), b.gap())
		}
	}
}

func TestSwitching_VersionsShareProcesses(t *testing.T) {
	for _, workers := range []int{1, 4} {
		w := newScriptedWorld(t, workers, 2)
		client := w.connect("first")
		long := client.submitScripted(scriptedTask{duration: 3 * time.Minute})
		w.run(time.Second)

		var queued []*future
		for range 1000 {
			queued = append(queued, client.submitScripted(scriptedTask{duration: 100 * time.Millisecond}))
		}

		for i := range 3 {
			w.run(5 * time.Second)
			client.edit(environmentName(i + 1))
			if took := w.latency(client, time.Minute); took > time.Second {
				t.Errorf("%d workers: edit %d took %v", workers, i, took)
			}
		}

		for _, f := range queued {
			w.runUntil(time.Minute, f.isDone)
		}
		if w.now > 2*time.Minute {
			t.Errorf("%d workers: the earlier tasks took until %v", workers, w.now)
		}

		w.runUntil(3*time.Minute+5*time.Second-w.now, long.isDone)
		if !long.isDone() || w.stats.Switches > 0 {
			t.Errorf("%d workers: %d were replaced; the long task finished in time: %t", workers, w.stats.Switches, long.isDone())
		}
	}
}

func TestSwitching_EditIsServedPromptly(t *testing.T) {
	for _, workers := range []int{1, 4} {
		w := newScriptedWorld(t, workers, 1)
		for i := range 6 {
			client := w.connect(environmentName(i))

			limit := restartDelay + importDelay + 50*time.Millisecond
			if i%2 == 0 { // the previous client is still connected
				limit += 750 * time.Millisecond
			}
			if took := w.latency(client, time.Minute); took > limit {
				t.Errorf("%d workers: edit %d took %v, want at most %v", workers, i, took, limit)
			}

			l := client.keepBusy(scriptedTask{duration: time.Second}, 8, 0)
			w.run(10 * time.Second)
			l.stopped = true
			w.runUntil(time.Minute, l.isIdle)

			for _, x := range w.workers {
				if i > 0 && !x.dead && x.process.binding != environmentName(i) {
					t.Errorf("%d workers: edit %d left %s idle with %s", workers, i, x.name, x.process.binding)
				}
			}

			if i%2 == 0 {
				client.leave(false)
			}
		}
	}
}

func TestSwitching_DrainsFinishDespiteNestedAndLongTasks(t *testing.T) {
	for name, c := range map[string]struct {
		task  scriptedTask
		limit time.Duration
	}{
		"nested":        {scriptedTask{duration: time.Second, children: 3}, time.Minute},
		"hidden nested": {scriptedTask{duration: time.Second, children: 3, hidden: true}, 0},
		"long":          {scriptedTask{duration: 5 * time.Minute}, 15 * time.Minute},
	} {
		for _, workers := range []int{1, 3} {
			w := newScriptedWorld(t, workers, 2)
			b := w.connect("b")
			a := w.connect("a").keepBusy(c.task, 10, 0)
			w.run(5 * time.Second)

			if c.limit == 0 { // such tasks can prevent a switch, but must finish
				a.stopped = true
				c.limit = 5 * time.Minute
			}
			if took := w.latency(b, c.limit); took == c.limit {
				t.Errorf("%s on %d workers: the other environment starved", name, workers)
			}

			a.stopped = true
			w.runUntil(time.Hour, a.isIdle)
			if a.unfinished > 0 {
				t.Errorf("%s on %d workers: %d tasks never finished", name, workers, a.unfinished)
			}
		}
	}
}

// TestSwitching_ConvergesUnderFaults runs only small worlds with environments and faults, in which most switches are hit.
func TestSwitching_ConvergesUnderFaults(t *testing.T) {
	for n := range uint64(100) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			s := SettingsForSeed(600*n + 4 + 6*(n%2)) // every other one has a single worker
			s.Faults = max(s.Faults, 1)
			if r := Run(s); r.Failure != nil {
				t.Fatal(Shrink(r.Failure).Report())
			}
		})
	}
}
