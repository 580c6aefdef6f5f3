package dashboard

import (
	"github.com/gdask/gdask/core/scheduler/state"
)

// taskStats are the numbers about tasks that the status page, counts.json and the
// metrics share. Prefixes are Dask's task prefixes: "inc" for the task "inc-1".
type taskStats struct {
	states    map[string]int // number of tasks in each state
	bytes     int64          // size of all results
	finished  int64          // successful runs since the start
	forgotten int64
	groups    int
	prefixes  []prefixStats
}

type prefixStats struct {
	name            string
	states          map[string]int // number of tasks in each state
	entered         map[string]int // how often a task entered each state
	bytes           int64
	suspicious      int64 // how often a worker died while it ran a task
	computeSeconds  float64
	transferSeconds float64
	finished        int64 // successful runs since the start
	tasks           int
	unfinished      int
	inputs          []string
}

func taskStatsOf(m *state.Machine) *taskStats {
	counts := m.Counts()
	groups := m.Groups()
	s := &taskStats{states: byState(&counts), forgotten: int64(counts[state.Forgotten]), groups: len(groups)}
	bytes := map[string]int64{}
	for _, g := range groups {
		bytes[g.Prefix] += g.Nbytes
		s.bytes += g.Nbytes
	}
	for _, p := range m.Prefixes() {
		s.finished += p.Finished
		tasks := p.Counts.Total()
		s.prefixes = append(s.prefixes, prefixStats{
			name: p.Name, states: byState(&p.Counts), entered: enteredStates(&p.Entered),
			bytes: bytes[p.Name], suspicious: p.Suspicious,
			computeSeconds: p.ComputeTotal.Seconds(), transferSeconds: p.TransferTotal.Seconds(),
			finished: p.Finished, tasks: tasks, unfinished: tasks - p.Counts[state.Memory] - p.Counts[state.Released], inputs: p.Inputs,
		})
	}
	return s
}

// byState returns the counts of all states that a known task can have.
func byState(c *state.Counts) map[string]int {
	m := map[string]int{}
	for s := range state.Forgotten {
		m[s.String()] = c[s]
	}
	return m
}

// enteredStates returns the counts that are not 0. Tasks can also have been forgotten.
func enteredStates(c *state.Counts) map[string]int {
	m := map[string]int{}
	for s := state.Released; s <= state.Forgotten; s++ {
		if c[s] != 0 {
			m[s.String()] = c[s]
		}
	}
	return m
}
