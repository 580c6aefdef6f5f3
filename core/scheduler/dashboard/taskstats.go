package dashboard

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/progress"
	"github.com/gdask/gdask/sdk/status"
)

// taskStats holds the task statistics shared by the status page, counts.json and the
// metrics. Prefixes are Dask task prefixes, such as "inc" for the task "inc-1".
type taskStats struct {
	states    map[string]int // number of tasks in each state
	bytes     int64          // total size of all results
	finished  int64          // successful runs in the history
	forgotten int64
	groups    int
	unstarted int // tasks of batches that are not among the prefixes
	prefixes  []prefixStats
}

type prefixStats struct {
	name             string
	states           map[string]int // number of tasks in each state
	entered          map[string]int // number of transitions into each state
	bytes            int64
	suspicious       int64 // worker deaths while running one of these tasks
	computeSeconds   float64
	transferSeconds  float64
	finished         int64 // successful runs in the history
	runs, failedRuns int64 // since startup, as Prometheus expects
	tasks            int
	unfinished       int
	running          int // processing tasks that have a thread
	inputs           []string
	work             progress.Tally
}

// taskStatsOf includes the tasks of batches, of which the state machine holds only a window.
func taskStatsOf(l *loop.Loop) *taskStats {
	m := l.Machine()
	batches := l.Session().BatchCounts()
	counts := m.Counts()
	for _, b := range batches {
		counts[state.Queued] += b.Queued
		counts[state.Waiting] += b.Waiting
		counts[state.Erred] += b.Failed
	}

	s := &taskStats{forgotten: int64(counts[state.Forgotten]), groups: m.CountGroups()}
	running := m.RunningByPrefix()
	for _, p := range m.Prefixes() {
		s.finished += p.Finished

		if b, ok := batches[p.Name]; ok {
			ready := state.Queued
			if p.Counts[state.NoWorker] > 0 { // the rest would fare no better
				ready = state.NoWorker
				counts[state.Queued] -= b.Queued
				counts[state.NoWorker] += b.Queued
			}

			p.Counts[ready] += b.Queued
			p.Counts[state.Waiting] += b.Waiting
			p.Counts[state.Erred] += b.Failed
			p.Finished = max(p.Finished, int64(b.Done)) // some may have finished under another scheduler

			if status.Tasks(byState(&p.Counts)).Unfinished() > 0 {
				p.Work.Done = max(p.Work.Done, b.Done)
				p.Work.Erred = max(p.Work.Erred, b.Failed)
			}
		}

		s.bytes += p.Nbytes

		tasks := p.Counts.Total()
		s.prefixes = append(s.prefixes, prefixStats{
			work:            p.Work,
			name:            p.Name,
			states:          byState(&p.Counts),
			entered:         enteredStates(&p.Entered),
			bytes:           p.Nbytes,
			suspicious:      p.Suspected,
			runs:            p.Runs,
			failedRuns:      p.FailedRuns,
			computeSeconds:  p.ComputeTotal.Seconds(),
			transferSeconds: p.TransferTotal.Seconds(),
			finished:        p.Finished,
			tasks:           tasks,
			unfinished:      tasks - p.Counts[state.Memory] - p.Counts[state.Released],
			running:         running[p.Name],
			inputs:          p.Inputs,
		})
	}

	for name, b := range batches { // batches that have not had a task yet
		if b.Queued+b.Waiting > 0 &&
			!slices.ContainsFunc(s.prefixes, func(p prefixStats) bool { return p.name == name }) {
			s.unstarted += b.Queued + b.Waiting
		}
	}

	s.states = byState(&counts)
	return s
}

// byState returns the count for every state that a known task can be in.
func byState(c *state.Counts) map[string]int {
	m := map[string]int{}
	for s := range state.Forgotten {
		m[s.String()] = c[s]
	}
	return m
}

// enteredStates returns the nonzero counts, including the forgotten state.
func enteredStates(c *state.Counts) map[string]int {
	m := map[string]int{}
	for s := state.Released; s <= state.Forgotten; s++ {
		if c[s] != 0 {
			m[s.String()] = c[s]
		}
	}
	return m
}

// count returns the number of tasks with the filter's prefix and state.
func (s *taskStats) count(f state.TaskFilter) int {
	states := s.states
	if f.Prefix != "" {
		i := slices.IndexFunc(s.prefixes, func(p prefixStats) bool { return p.name == f.Prefix })
		if i < 0 {
			return 0
		}
		states = s.prefixes[i].states
	}

	if f.State != "" {
		return states[f.State]
	}
	return status.Tasks(states).Total()
}
