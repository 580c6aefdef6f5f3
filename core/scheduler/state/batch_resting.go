package state

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// A node that has lost a mount fails commands at once, so it would take most of a batch. A worker therefore rests
// if its failures are too many to be chance, going by the other workers of its pool group. A resting worker gets no
// tasks of batches that another could run; see placement_avoidance.go. After a rest, its next outcome decides.
//
// Hosts are judged in the same way, so that their other workers, and later ones, need not fail too. Workers keep their
// own health, because a broken GPU affects only one.

const (
	minFailureStreak = 5    // failures in a row below which no worker rests
	maxChance        = 1e-6 // of such a streak, at the other workers' failure rate

	// assumedSuccesses are added to the other workers' outcomes. Their first tasks may take hours, and a broken
	// worker needs only seconds for the rest.
	assumedSuccesses = 20

	firstRest, maxRest = 30 * time.Second, 30 * time.Minute // doubles while the failures continue
)

// health is what the outcomes of batches' tasks say about a worker, or about a host within one pool group.
type health struct {
	peers              healthPeers
	failedAt           Location // of lastFailure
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

// healthPeers identifies the workers or hosts that are compared with each other.
type healthPeers struct {
	group    string
	areHosts bool
}

type hostInGroup struct{ host, group string }

func (w *worker) hostInGroup() hostInGroup {
	return hostInGroup{host: w.location().Host, group: w.group}
}

// healthOf returns the health of w and that of its host.
func (ix *workerIndex) healthOf(w *worker) [2]*health {
	host := ix.hosts[w.hostInGroup()]
	if host == nil {
		if ix.hosts == nil {
			ix.hosts = map[hostInGroup]*health{}
		}
		host = &health{peers: healthPeers{group: w.group, areHosts: true}}
		ix.hosts[w.hostInGroup()] = host
	}

	w.health.peers.group = w.group
	return [2]*health{&w.health, host}
}

func (ix *workerIndex) isResting(w *worker) bool {
	host := ix.hosts[w.hostInGroup()]
	return w.health.resting || (host != nil && host.resting)
}

// addRest adds h's rest to a list, unless that has the same one for its worker or host.
func (h *health) addRest(rests []Rest) []Rest {
	if slices.ContainsFunc(rests, func(r Rest) bool { return r.Location == h.failedAt }) {
		return rests
	}
	return append(rests, Rest{Location: h.failedAt, Failures: h.streak, LastFailure: h.lastFailure})
}

// Rests returns the workers that have rested, and have not succeeded since. A host appears as its last worker to fail.
func (m *Machine) Rests() (all []Rest) {
	for _, h := range m.workers.failing {
		if h.resting || h.onTrial {
			all = h.addRest(all)
		}
	}
	return all
}

// HostProblem returns the first [WorkerPool.HostProblem] of a pool group, or "".
func (m *Machine) HostProblem(group string) string {
	for _, p := range m.workers.pools {
		if p.Group == group && p.HostProblem != "" {
			return p.HostProblem
		}
	}
	return ""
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

	ix := &m.workers
	for _, pool := range ix.pools {
		if failed && t.rare.batchRetries && w.inPool && pool.Name == w.poolName {
			m.expectRetry(pool, w)
		}
	}

	isUrgent := false // by the next tick, hundreds of tasks could have failed
	for _, h := range ix.healthOf(w) {
		wasOnTrial := h.onTrial
		h.onTrial = false
		h.outcomes++
		if !failed {
			h.streak = 0
			h.rests = 0
			continue
		}

		h.failures++
		h.streak++
		h.lastFailure = t.item().Task
		h.failedAt = w.location()
		if h.streak == minFailureStreak && !slices.Contains(ix.failing, h) {
			ix.failing = append(ix.failing, h)
		}
		isUrgent = isUrgent || wasOnTrial || h.streak == minFailureStreak
	}

	if isUrgent {
		m.updateRests()
	}
}

// groupHealth sums up the workers or hosts of a pool group that have had tasks of batches.
type groupHealth struct {
	succeeding, failing int // workers, by their latest outcome; one that is still on its first task counts as succeeding
	outcomes, failures  int // of the workers without a long streak
}

// blames reports whether a streak of failures is the worker's fault. If most workers fail, it is the tasks'.
func (g groupHealth) blames(streak int) bool {
	rate := float64(g.failures+1) / float64(g.outcomes+assumedSuccesses)
	return streak >= minFailureStreak && g.succeeding >= g.failing && math.Pow(rate, float64(streak)) < maxChance
}

// healthByGroup also returns the health of all connected workers and their hosts, and whether each is working on batches.
func (ix *workerIndex) healthByGroup() (groups map[healthPeers]groupHealth, present map[*health]bool) {
	var all []*health
	present = map[*health]bool{}
	for _, w := range ix.list {
		isWorking := w.acceptsTasks() && (w.health.outcomes > 0 || (len(w.processing) > 0 && w.processing[0].item() != nil))
		for _, h := range ix.healthOf(w) {
			if _, seen := present[h]; !seen {
				all = append(all, h)
			}
			present[h] = present[h] || isWorking
		}
	}

	groups = map[healthPeers]groupHealth{}
	for _, h := range all {
		g := groups[h.peers]
		switch {
		case h.streak > 0:
			g.failing++
		case present[h]:
			g.succeeding++
		}

		if h.streak < minFailureStreak {
			g.outcomes += h.outcomes
			g.failures += h.failures
		}
		groups[h.peers] = g
	}
	return groups, present
}

// updateRests starts and ends rests, and forgets the hosts that have left. It is also called on every tick.
func (m *Machine) updateRests() {
	ix := &m.workers
	if len(ix.failing) == 0 && len(ix.hosts) <= 2*len(ix.list) {
		return
	}

	// A pool releases a resting host's idle workers, and must not get their replacements there.
	groups, present := ix.healthByGroup()
	isGone := func(h *health) bool {
		_, ok := present[h]
		return !ok && (!h.peers.areHosts || !h.resting)
	}

	for _, h := range ix.failing {
		switch blamed := !isGone(h) && groups[h.peers].blames(h.streak); {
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
				ix.newRests = h.addRest(ix.newRests)
			}
		}
	}

	ix.failing = slices.DeleteFunc(ix.failing, func(h *health) bool { return isGone(h) || h.streak < minFailureStreak })
	maps.DeleteFunc(ix.hosts, func(_ hostInGroup, h *health) bool { return isGone(h) })

	changed := false
	for _, w := range ix.list {
		resting := ix.isResting(w)
		changed = changed || resting != w.resting
		w.resting = resting
	}
	if changed {
		m.placement.workersChanged()
	}
}
