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

// rateSteps is the number of recent steps over which a prefix's use of threads is measured.
const rateSteps = 30

// prefixStatuses returns the status of up to limit task prefixes. Prefixes with
// unfinished tasks come first; ties are broken by compute time during steps, then by
// number of tasks.
func prefixStatuses(m *state.Machine, tasks *taskStats, steps []history.Step, threads, limit int) []status.Prefix {
	_, seconds := history.ComputeByPrefix(steps)
	allSeconds := 0.0
	for _, s := range seconds {
		allSeconds += s
	}

	totals := m.History().Totals()
	top := slices.Clone(tasks.prefixes)
	slices.SortStableFunc(top, func(a, b prefixStats) int {
		return cmp.Or(
			cmp.Compare(min(b.unfinished, 1), min(a.unfinished, 1)),
			cmp.Compare(seconds[b.name], seconds[a.name]),
			cmp.Compare(b.tasks, a.tasks),
		)
	})

	recent := steps[max(len(steps)-rateSteps, 0):]
	prefixes := make([]status.Prefix, min(limit, len(top)))
	for i := range prefixes {
		p := &top[i]
		prefixes[i] = status.Prefix{
			Name:        p.name,
			Tasks:       p.states,
			Finished:    p.finished,
			Runs:        totals[p.name],
			ResultBytes: p.bytes,
			Inputs:      append([]string{}, p.inputs...),
			Colour:      m.History().Color(p.name),
		}
		prefixes[i].Progress = p.progress()
		prefixes[i].Share = seconds[p.name] / max(allSeconds, 1e-9)
		prefixes[i].SecondsLeft = prefixSecondsLeft(&prefixes[i], recent, threads)
	}
	return prefixes
}

// prefixSecondsLeft assumes that a prefix keeps the threads that it used during steps, or
// gets all threads if it used none.
func prefixSecondsLeft(p *status.Prefix, steps []history.Step, threads int) *float64 {
	remaining := float64(p.Tasks.Unfinished() - p.Tasks["no-worker"])
	if remaining == 0 || p.Runs.Count == p.Runs.Failed || threads == 0 {
		return nil
	}

	var compute, elapsed float64
	for i := range steps {
		for _, k := range steps[i].Prefixes {
			if k.Prefix == p.Name {
				compute += k.Compute
			}
		}
		if compute > 0 {
			elapsed += steps[i].Length()
		}
	}

	used := float64(threads)
	if compute > 0 {
		used = compute / elapsed
	}
	return new(remaining * p.Runs.MeanSeconds() / min(used, remaining))
}

// progress returns the prefix's part of the current work.
func (p *prefixStats) progress() status.Progress {
	return status.Progress{
		Tasks:   p.work.Done + p.work.Erred + status.Tasks(p.states).Unfinished(),
		Done:    p.work.Done,
		Erred:   p.work.Erred,
		Running: p.running,
	}
}

// addSlurmJobs adds the tasks that need no worker to the current work, whose time left is then unknown.
func addSlurmJobs(work *status.Work, jobs status.Progress, elapsed time.Duration) {
	if jobs.Tasks == 0 {
		return
	}

	work.Tasks += jobs.Tasks
	work.Done += jobs.Done
	work.Erred += jobs.Erred
	work.Running += jobs.Running
	work.ElapsedSeconds = max(work.ElapsedSeconds, elapsed.Seconds())
	work.SecondsLeft = 0
	work.Guess = false
}

// setWork adds the current work to s, and limits the batches' estimates to its time left.
func setWork(s *status.Cluster, m *state.Machine, tasks *taskStats, now time.Time) {
	running := map[string][]float64{}
	for _, r := range m.Running(now) {
		running[r.Prefix] = append(running[r.Prefix], r.Seconds)
	}

	tracker := m.Work()
	work := &s.Work
	work.Tasks = tasks.unstarted
	work.ElapsedSeconds = tracker.Elapsed(now)

	prefixes := []progress.Prefix{{Unfinished: tasks.unstarted}}
	for i := range tasks.prefixes {
		p := &tasks.prefixes[i]
		c := p.progress()
		work.Tasks += c.Tasks
		work.Done += c.Done
		work.Erred += c.Erred
		work.Running += c.Running

		prefixes = append(prefixes, progress.Prefix{
			Tally:      p.work,
			Unfinished: c.Tasks - c.Done - c.Erred,
			Running:    running[p.name],
			Earlier:    p.computeSeconds / float64(max(p.runs, 1)),
		})
	}

	if m.WaitsForTransfers() {
		for i := range s.Prefixes {
			s.Prefixes[i].SecondsLeft = nil
		}
		return
	}

	if work.Running > 0 && tasks.states["no-worker"] == 0 {
		work.SecondsLeft, work.Guess = tracker.SecondsLeft(now, prefixes, s.Threads)
	}

	if work.SecondsLeft == 0 {
		return
	}

	for i := range s.Prefixes {
		if s.Prefixes[i].Tasks.Unfinished() > 0 {
			s.Prefixes[i].WorkSecondsLeft = new(work.SecondsLeft)
		}
	}

	for i := range s.Batches {
		s.Batches[i].SecondsLeft = min(s.Batches[i].SecondsLeft, work.SecondsLeft)
	}
}
