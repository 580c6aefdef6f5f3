package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// A worker that hears of a peer's removal stops waiting for that peer. Telling everyone is quadratic when
// many workers leave, so a large cluster tells only those that may be waiting. The others are never given
// the address again, and TCP keepalives close their idle connections to it.

const (
	// maxNotifiedWorkers is the size of the largest cluster in which every worker hears of every removal.
	maxNotifiedWorkers = 100

	// The participants of a shuffle that lost a worker may still be sending shards to others, such as
	// those on the same host. They hear of up to maxShuffleDepartures removals within shuffleNoticeWindow.
	maxShuffleDepartures = 16
	shuffleNoticeWindow  = time.Minute

	// minFetchesToPrune is the length below which a worker's list of fetches is not pruned.
	minFetchesToPrune = 16
)

// dependentPeers records which workers may be waiting for a worker.
type dependentPeers struct {
	fetches []fetch         // added by recordFetches at the end of each event
	pruneAt int             // length of fetches at which the finished ones are dropped
	shuffle *abortedShuffle // the latest shuffle with this worker that a removal aborted; nil if none
}

// fetch records that a worker was given an address from which to fetch a result.
type fetch struct {
	by  *worker
	key wire.Key
}

// abortedShuffle holds the participants of a shuffle that a removal aborted.
type abortedShuffle struct {
	participants []*worker
	at           clock.Time // when the first participant was removed
	departures   int        // removals that the participants have been told of since
}

// recordFetches notes the addresses that messages hand out. The current holders of a task's inputs would
// not do, since a retiring worker drops its replicas before it leaves.
func (m *Machine) recordFetches(messages []WorkerMessage) {
	for _, message := range messages {
		var inputs wire.KeyAddresses
		switch msg := message.Msg.(type) {
		case *wire.ComputeTask:
			inputs = msg.WhoHas
		case *wire.AcquireReplicas:
			inputs = msg.WhoHas
		case *wire.RefreshWhoHas:
			inputs = msg.WhoHas
		}
		if len(inputs) == 0 {
			continue
		}

		by := m.workers.byAddress[message.Address]
		for _, input := range inputs {
			for _, address := range input.Addresses {
				if source := m.workers.byAddress[address]; source != nil && by != nil && source != by {
					m.recordFetch(source, fetch{by, input.Key})
				}
			}
		}
	}
}

// recordFetch notes that a worker may fetch from source. Pruning when the list has doubled takes amortized constant
// time.
func (m *Machine) recordFetch(source *worker, f fetch) {
	peers := &source.peers
	if len(peers.fetches) >= peers.pruneAt {
		peers.fetches = slices.DeleteFunc(peers.fetches, m.isFetchOver)
		peers.pruneAt = max(2*len(peers.fetches), minFetchesToPrune)
	}
	peers.fetches = append(peers.fetches, f)
}

// isFetchOver reports whether the fetching worker has the result, has left, or cannot need it anymore.
func (m *Machine) isFetchOver(f fetch) bool {
	t := m.tasks.Get(f.key)
	return t == nil || !f.by.isRegistered() || t.whoHas.find(f.by) != nil
}

// workersToNotify returns the workers that must hear of w's removal. It must be called while w still has its
// results and shuffles.
func (m *Machine) workersToNotify(w *worker) []*worker {
	defer func() { w.peers = dependentPeers{} }()
	if len(m.workers.list) <= maxNotifiedWorkers {
		return m.workers.list
	}

	users := m.shuffles.peersOf(w)
	for _, f := range w.peers.fetches {
		if !m.isFetchOver(f) {
			users = append(users, f.by)
		}
	}

	for _, t := range w.hasWhat {
		if t.actorHome() == w { // the other replicas are handles
			for i := range t.whoHas.len() {
				users = append(users, t.whoHas.at(i))
			}
		}
	}

	seen := map[*worker]bool{}
	return slices.DeleteFunc(users, func(other *worker) bool {
		isRepeated := seen[other]
		seen[other] = true
		isLeaving := !other.isRegistered() || (other.isRetiring() && len(other.processing) == 0)
		return isRepeated || isLeaving
	})
}

// peersOf returns, in a new slice, the workers that may be sending shards to w, which is being removed.
func (ix *shuffleIndex) peersOf(w *worker) []*worker {
	if ix.includes(w) {
		aborted := &abortedShuffle{at: ix.event.now}
		w.peers.shuffle = aborted

		for _, other := range ix.workers.list { // restarting the shuffle involves each participant anyway
			if ix.connects(w, other) {
				aborted.participants = append(aborted.participants, other)
				other.peers.shuffle = aborted
			}
		}
	}

	aborted := w.peers.shuffle
	if aborted == nil || aborted.departures == maxShuffleDepartures || ix.event.now.Sub(aborted.at) > shuffleNoticeWindow {
		return nil
	}

	aborted.departures++
	return slices.Clone(aborted.participants)
}

// connects reports whether two workers participate in the same active shuffle.
func (ix *shuffleIndex) connects(a, b *worker) bool {
	for _, s := range ix.active {
		if s.workers[a] && s.workers[b] {
			return true
		}
	}
	return false
}
