package dashboard

import (
	"cmp"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/core/scheduler/state/progress"
	"github.com/gdask/gdask/sdk/status"
)

// prefixStatuses returns the status of up to limit task prefixes. Prefixes with
// unfinished tasks come first; ties are broken by compute time during steps, then by
// number of tasks.
func prefixStatuses(m *state.Machine, tasks *taskStats, steps []history.Step, threads, limit int) []status.Prefix {
	_, seconds := history.ComputeByKind(steps)
	totals := m.History().Totals()
	top := slices.Clone(tasks.prefixes)
	slices.SortStableFunc(top, func(a, b prefixStats) int {
		return cmp.Or(cmp.Compare(min(b.unfinished, 1), min(a.unfinished, 1)), cmp.Compare(seconds[b.name], seconds[a.name]), cmp.Compare(b.tasks, a.tasks))
	})
	prefixes := make([]status.Prefix, min(limit, len(top)))
	for i := range prefixes {
		p := &top[i]
		prefixes[i] = status.Prefix{
			Name: p.name, Tasks: p.states, Finished: p.finished, Runs: totals[p.name],
			ResultBytes: p.bytes, Inputs: append([]string{}, p.inputs...), Colour: m.History().Colour(p.name),
		}
		prefixes[i].Progress = p.progress(threads)
	}
	return prefixes
}

// progress returns the prefix's part of the current work.
func (p *prefixStats) progress(threads int) status.Progress {
	return status.Progress{
		Tasks: p.work.Done + p.work.Erred + status.Tasks(p.states).Unfinished(),
		Done:  p.work.Done, Erred: p.work.Erred, Running: min(p.states["processing"], threads),
	}
}

// setWork adds the current work to s, and makes all times left agree with it.
func setWork(s *status.Cluster, m *state.Machine, tasks *taskStats, now time.Time) {
	running := map[string][]float64{}
	for _, r := range m.Running(now) {
		running[r.Kind] = append(running[r.Kind], r.Seconds)
	}
	tracker, w := m.Work(), &s.Work
	w.Tasks, w.Running, w.ElapsedSeconds = tasks.unstarted, min(tasks.states["processing"], s.Threads), tracker.Elapsed(now)
	prefixes := []progress.Prefix{{Unfinished: tasks.unstarted}}
	for i := range tasks.prefixes {
		p := &tasks.prefixes[i]
		c := p.progress(s.Threads)
		w.Tasks, w.Done, w.Erred = w.Tasks+c.Tasks, w.Done+c.Done, w.Erred+c.Erred
		prefixes = append(prefixes, progress.Prefix{
			Tally: p.work, Unfinished: c.Tasks - c.Done - c.Erred, Running: running[p.name], Earlier: p.computeSeconds / float64(max(p.runs, 1)),
		})
	}
	if w.Running > 0 && tasks.states["no-worker"] == 0 {
		w.SecondsLeft, w.Guess = tracker.SecondsLeft(now, prefixes, s.Threads)
	}
	if w.SecondsLeft == 0 {
		return
	}
	for i := range s.Prefixes {
		if s.Prefixes[i].Tasks.Unfinished() > 0 {
			s.Prefixes[i].SecondsLeft = new(w.SecondsLeft)
		}
	}
	for i := range s.Batches {
		s.Batches[i].SecondsLeft = min(s.Batches[i].SecondsLeft, w.SecondsLeft)
	}
}
