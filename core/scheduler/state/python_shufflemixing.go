package state

import "github.com/gdask/gdask/sdk/wire"

// WouldMixRuns reports whether a different result of a task would be combined with results that stem from its earlier one.
// That is not so if everything after it is computed again, or has nothing to do with the current work.
func (m *Machine) WouldMixRuns(k wire.Key) bool {
	stack := m.existingTasks([]wire.Key{k})
	seen := map[*task]bool{}
	for len(stack) > 0 {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]

		for _, e := range t.dependents {
			d := e.task
			hasFinished := d.nbytes >= 0 || d.is(flagInherited) // the journal does not say
			if seen[d] || !hasFinished {
				continue
			}
			seen[d] = true

			if !d.state.active() && (d.waiters > 0 || d.group.hasActiveTasks()) {
				return true
			}
			stack = append(stack, d)
		}
	}
	return false
}

func (g *group) hasActiveTasks() bool {
	return g.counts[Waiting]+g.counts[NoWorker]+g.counts[Queued]+g.counts[Processing] > 0
}
