package state

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
)

// A task whose input is behind a blocked link moves to a worker that can reach all of its inputs. If there is none, a
// third worker fetches the input and passes it on. Failing that, its worker keeps trying the link.

// maxRerouteComparisons limits the pairs of a task and a worker that are examined per tick.
const maxRerouteComparisons = 20_000

func (ix *linkTable) isBlocked(from, to *worker) bool { return ix.get(from, to).isBlocked() }

// isAvoided also considers the other direction: most cuts affect both, and finding out takes a connect timeout.
func (ix *linkTable) isAvoided(a, b *worker) bool { return ix.isBlocked(a, b) || ix.isBlocked(b, a) }

// isCutOff reports whether the links from w to all holders of t are unusable.
func isCutOff(w *worker, t *task, unusable func(from, to *worker) bool) bool {
	for i := range t.whoHas.len() {
		if !unusable(w, t.whoHas.at(i)) {
			return false
		}
	}
	return t.whoHas.len() > 0
}

// blocks reports whether w is cut off from an input of t.
func (ix *linkTable) blocks(w *worker, t *task) bool {
	return ix.blocked > 0 && slices.ContainsFunc(t.dependencies, func(e edge) bool { return isCutOff(w, e.task, ix.isBlocked) })
}

// reachableHolders returns the holders of t that w can reach, or else what makes w wait for an intermediary.
func (s *shared) reachableHolders(w *worker, t *task) []string {
	if s.links.broken == 0 {
		return t.addresses()
	}

	var direct []string
	for i := 0; i < t.whoHas.len() && len(direct) < maxAddresses; i++ {
		holder := t.whoHas.at((i + int(t.waiters)) % t.whoHas.len())
		if holder.contact == Connected && !s.links.get(w, holder).isBroken() && !s.links.isAvoided(w, holder) {
			direct = append(direct, holder.address)
		}
	}

	switch {
	case len(direct) > 0:
		return direct
	case s.intermediary(w, t) != nil:
		// A worker ignores its own address and asks again, instead of waiting for a connect timeout.
		// Dask does not expect an empty list.
		return w.addressList
	}
	return t.addresses()
}

// intermediary returns a worker that can pass t on to w, or nil if there is none or w needs none.
func (s *shared) intermediary(w *worker, t *task) *worker {
	if !isCutOff(w, t, s.links.isAvoided) || !t.canBeCopied() {
		return nil
	}

	for _, via := range s.workers.list {
		if via.acceptsTasks() && via.canRead(t) && !isCutOff(via, t, s.links.isAvoided) && !s.links.isAvoided(w, via) {
			return via
		}
	}
	return nil
}

// answerWhoHas responds to w's request for the holders of t.
func (m *Machine) answerWhoHas(w *worker, t *task) []string {
	defer m.recordFetchAttempt(w)
	if addresses := m.repeatGrant(w, t); addresses != nil {
		return addresses
	}

	// Workers ask when a fetch has failed. The suspicion may block a link immediately, so the holders are looked up
	// again afterward.
	m.suspectLinks(w, t, m.otherHolders(w, t))

	if via := m.intermediary(w, t); via != nil && m.replicas.pendingOn(t, via) == nil {
		m.replicas.request(t, via, nil)
	}
	return m.otherHolders(w, t)
}

// recordFetchAttempt records that w has just been told where to fetch something.
func (s *shared) recordFetchAttempt(w *worker) {
	if wait, ok := s.links.waits[w]; ok {
		wait.attempt = s.event.now
		s.links.waits[w] = wait
	}
}

// blockedTasks iterates over the assigned tasks that are cut off from an input.
func (ix *linkTable) blockedTasks(yield func(*task) bool) {
	seen := map[*worker]bool{}
	for _, link := range ix.list {
		if !link.isBlocked() || seen[link.from] {
			continue
		}
		seen[link.from] = true

		for _, t := range link.from.processing {
			if ix.blocks(link.from, t) && !yield(t) {
				return
			}
		}
	}
}

// moveBlockedTasks uses steal requests, even if stealing is off, since only a worker knows that a task has not started.
func (s *stealing) moveBlockedTasks() {
	comparisons := 0
	for t := range s.links.blockedTasks {
		if t.flags&(flagActor|flagSeceded|flagStealing) != 0 {
			continue
		}

		// A worker that cannot reach the current one is a last resort.
		cost := func(w *worker) int {
			if s.links.isAvoided(w, t.processingOn) {
				return math.MaxInt
			}
			return (w.usedSlots() + w.steals.incoming) / max(w.nthreads, 1)
		}

		var best *worker
		for _, w := range s.workers.list {
			if s.canTake(w, t) && (best == nil || cost(w) < cost(best)) {
				best = w
			}
		}
		if best != nil {
			s.request(t, best, 0, 0)
		}

		comparisons += len(s.workers.list)
		if comparisons > maxRerouteComparisons {
			return
		}
	}
}

// WaitsForTransfers reports whether a task is cut off from an input, or a worker has done nothing but fetch for a
// while. The time that the work needs is then unknown.
func (m *Machine) WaitsForTransfers() bool {
	for range m.links.blockedTasks {
		return true
	}

	for w, wait := range m.links.waits {
		if m.heartbeatAt(w).Sub(wait.since) > minTransferWait {
			return true
		}
	}
	return false
}

// minTransferWait is how long a worker must have done nothing but fetch before WaitsForTransfers reports it.
const minTransferWait = 3 * time.Second

// transferWait is a period in which a worker with tasks runs none, and completes none of its fetches. A change
// of workers ends it, since it may have been a wait for one that was lost.
type transferWait struct {
	since         clock.Time // when a sweep first saw the wait
	attempt       clock.Time // when it last asked for holders, or else since
	replicasAdded uint64     // worker.replicasAdded at that time
	workers       int        // size of the cluster at that time
}

// isFetching reports whether w's last heartbeat showed a transfer in progress or a missing input.
func (w *worker) isFetching() bool { return w.metrics.Transfer.InCount > 0 || w.metrics.Missing > 0 }

// updateTransferWaits starts and ends the workers' transferWaits.
func (m *Machine) updateTransferWaits() {
	isWaiting := func(w *worker) bool {
		return w.isFetching() && len(w.processing) > 0 && len(w.executing) == 0
	}

	maps.DeleteFunc(m.links.waits, func(w *worker, wait transferWait) bool {
		return wait.workers != len(m.workers.list) || !isWaiting(w) || w.replicasAdded != wait.replicasAdded
	})

	for _, w := range m.workers.list {
		// Any wait may be for the absent worker, which says nothing about links.
		if w.contact == Absent {
			clear(m.links.waits)
			return
		}
		if isWaiting(w) && m.links.waits[w].since.IsZero() {
			m.links.waits[w] = transferWait{
				since:         m.event.now,
				attempt:       m.event.now,
				replicasAdded: w.replicasAdded,
				workers:       len(m.workers.list),
			}
		}
	}
}
