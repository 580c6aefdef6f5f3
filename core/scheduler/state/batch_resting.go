package state

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// A node that has lost a mount fails commands at once, so it would take most of a batch. A worker therefore rests
// if its failures are too many to be chance, going by the other workers of its pool group. A resting worker gets no
// tasks of batches that another could run; see placement_avoidance.go. After a rest, its next outcome decides.

const (
	minFailureStreak = 5    // failures in a row below which no worker rests
	maxChance        = 1e-6 // of such a streak, at the other workers' failure rate

	// assumedSuccesses are added to the other workers' outcomes. Their first tasks may take hours, and a broken
	// worker needs only seconds for the rest.
	assumedSuccesses = 20

	firstRest, maxRest = 30 * time.Second, 30 * time.Minute // doubles while the failures continue
)

// health is what the outcomes of batches' tasks say about a worker.
type health struct {
	outcomes, failures int
	streak             int            // failures since the last success
	lastFailure        wire.BatchTask // the latest of those
	resting            bool
	rests              int        // since the last success
	restEnd            clock.Time // of the latest rest
	onTrial            bool       // a rest has ended, and no outcome has followed
}

// Rest describes a worker that gets no tasks of batches for a while.
type Rest struct {
	Location
	Failures    int // in a row
	LastFailure wire.BatchTask
}

func (r Rest) String() string {
	return fmt.Sprintf("worker %s on %s was rested, because %d tasks in a row failed there, unlike on the other workers",
		r.Worker, r.Host, r.Failures)
}

func (w *worker) rest() Rest {
	return Rest{Location: w.location(), Failures: w.health.streak, LastFailure: w.health.lastFailure}
}

// Rests returns the workers that have rested, and have not succeeded since.
func (m *Machine) Rests() (all []Rest) {
	for _, w := range m.workers.failing {
		if w.health.resting || w.health.onTrial {
			all = append(all, w.rest())
		}
	}
	return all
}

// TakeNewRests returns the workers that have begun their first rest since the previous call.
func (m *Machine) TakeNewRests() []Rest {
	rests := m.workers.newRests
	m.workers.newRests = nil
	return rests
}

// countOutcome records that t has finished or failed on w.
func (m *Machine) countOutcome(t *task, w *worker, failed bool) {
	if t.item() == nil {
		return
	}

	h := &w.health
	h.outcomes++
	if !failed {
		h.streak = 0
		h.rests = 0
		h.onTrial = false
		return
	}

	h.failures++
	h.streak++
	h.lastFailure = t.item().Task
	for _, pool := range m.workers.pools {
		if t.rare.batchRetries && w.inPool && pool.Name == w.poolName {
			m.expectRetry(pool, w)
		}
	}

	if h.streak == minFailureStreak && !slices.Contains(m.workers.failing, w) {
		m.workers.failing = append(m.workers.failing, w)
	}
	if h.streak == minFailureStreak || h.onTrial { // by the next tick, hundreds of tasks could have failed
		h.onTrial = false
		m.updateRests()
	}
}

// groupHealth sums up the workers of a pool group that have had tasks of batches.
type groupHealth struct {
	succeeding, failing int // workers, by their latest outcome; one that is still on its first task counts as succeeding
	outcomes, failures  int // of the workers without a long streak
}

// blames reports whether a streak of failures is the worker's fault. If most workers fail, it is the tasks'.
func (g groupHealth) blames(streak int) bool {
	rate := float64(g.failures+1) / float64(g.outcomes+assumedSuccesses)
	return streak >= minFailureStreak && g.succeeding >= g.failing && math.Pow(rate, float64(streak)) < maxChance
}

func (ix *workerIndex) healthByGroup() map[string]groupHealth {
	groups := map[string]groupHealth{}
	for _, w := range ix.list {
		g := groups[w.group]
		h := &w.health
		switch {
		case h.streak > 0:
			g.failing++
		case w.acceptsTasks() && (h.outcomes > 0 || (len(w.processing) > 0 && w.processing[0].item() != nil)):
			g.succeeding++
		}

		if h.streak < minFailureStreak {
			g.outcomes += h.outcomes
			g.failures += h.failures
		}
		groups[w.group] = g
	}
	return groups
}

// updateRests starts and ends rests. It is also called on every tick.
func (m *Machine) updateRests() {
	ix := &m.workers
	if len(ix.failing) == 0 {
		return
	}

	groups := ix.healthByGroup()
	changed := false
	for _, w := range ix.failing {
		h := &w.health
		wasResting := h.resting

		switch blamed := w.isRegistered() && groups[w.group].blames(h.streak); {
		case !blamed:
			h.resting = false
			h.onTrial = false
		case h.resting && !m.event.now.Before(h.restEnd):
			h.resting = false
			h.onTrial = true
		case !h.resting && !h.onTrial:
			h.resting = true
			h.restEnd = m.event.now.Add(min(firstRest<<min(h.rests, 10), maxRest))
			h.rests++
			if h.rests == 1 {
				ix.newRests = append(ix.newRests, w.rest())
			}
		}
		changed = changed || h.resting != wasResting
	}

	ix.failing = slices.DeleteFunc(ix.failing, func(w *worker) bool { return !w.isRegistered() || w.health.streak < minFailureStreak })
	if changed {
		m.placement.workersChanged()
	}
}
