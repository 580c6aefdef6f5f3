package dashboard

import (
	"cmp"
	"slices"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
)

// rateSteps is the window, in seconds, over which the throughput of a task prefix is measured.
const rateSteps = 30

// prefixStatuses returns the status of up to limit task prefixes. Prefixes with
// unfinished tasks come first; ties are broken by compute time during steps, then by
// number of tasks.
func prefixStatuses(m *state.Machine, tasks *taskStats, steps []history.Step, threads, limit int) []status.Prefix {
	_, seconds := history.ComputeByKind(steps)
	all := 0.0
	for _, s := range seconds {
		all += s
	}
	totals := m.History().Totals()
	top := slices.Clone(tasks.prefixes)
	slices.SortStableFunc(top, func(a, b prefixStats) int {
		return cmp.Or(cmp.Compare(min(b.unfinished, 1), min(a.unfinished, 1)), cmp.Compare(seconds[b.name], seconds[a.name]), cmp.Compare(b.tasks, a.tasks))
	})
	prefixes := make([]status.Prefix, min(limit, len(top)))
	for i := range prefixes {
		p := &top[i]
		prefixes[i] = status.Prefix{
			Name: p.name, Tasks: p.states, Finished: p.finished, Runs: totals[p.name], Share: seconds[p.name] / max(all, 1e-9),
			ResultBytes: p.bytes, Inputs: append([]string{}, p.inputs...), Colour: m.History().Colour(p.name),
		}
		prefixes[i].SecondsLeft = secondsLeft(&prefixes[i], steps[max(len(steps)-rateSteps, 0):], threads)
	}
	return prefixes
}

// secondsLeft estimates the remaining time for a task prefix. It assumes the prefix keeps
// the threads it used during steps, or gets all threads if it used none.
func secondsLeft(p *status.Prefix, steps []history.Step, threads int) *float64 {
	n := p.Tasks.Unfinished() - p.Tasks["no-worker"]
	if n == 0 || p.Runs.Count == p.Runs.Failed || threads == 0 {
		return nil
	}
	var compute, length float64
	for i := range steps {
		if j := slices.IndexFunc(steps[i].Kinds, func(k history.KindTime) bool { return k.Kind == p.Name }); j >= 0 {
			compute += steps[i].Kinds[j].Compute
		}
		if compute > 0 {
			length += steps[i].Length()
		}
	}
	used := float64(threads)
	if compute > 0 {
		used = compute / length
	}
	return new(float64(n) * p.Runs.MeanSeconds() / min(used, float64(n)))
}
