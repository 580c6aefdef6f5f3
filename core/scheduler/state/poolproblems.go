package state

import (
	"fmt"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// RevivePools asks the pools that suit a task to forget their failed starts, because a user has
// submitted or retried its batch.
type RevivePools struct{ Task wire.Key }

func (e RevivePools) apply(m *Machine) {
	t := m.tasks.Get(e.Task)
	for _, p := range m.workers.pools {
		if t != nil && p.suits(t.restrictions) {
			p.revivals++
		}
	}
}

// revivePoolOf keeps the death of w from counting against its pool if it had tasks. It counts
// against them, which limits the number of jobs that they can kill.
func (ix *workerIndex) revivePoolOf(w *worker) {
	for _, p := range ix.pools {
		if (len(w.processing) > 0 || w.interruptedRun) && p.includes(w) {
			p.revivals++
		}
	}
}

// explainPools says why the pools that suit a batch's task have no worker for it. The text is
// empty if workers are on their way. found is false if no pool has a problem.
func (ix *workerIndex) explainPools(t *task) (text string, found bool) {
	var reasons []string
	for _, p := range ix.pools {
		if p.WaitReason == "" || !p.suits(t.restrictions) {
			continue
		}
		found = true

		reason := p.WaitReason
		if p.Name != "" {
			reason = "pool " + p.Name + ": " + reason
		}

		switch {
		case !p.Paused:
			reasons = append(reasons, reason)
		case p.Revivals == p.revivals: // otherwise the pool is about to resume
			reasons = append(reasons, fmt.Sprintf("%s; fix the cause, then run `gdask retry %s`", reason, t.rare.batch))
		}
	}
	return strings.Join(reasons, "; "), found
}
