package state

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// A run continues after a scheduler restart if all of its participants reconnect with their
// shards. The journal can lag behind what the workers saw, so a recovered run may turn out
// to be unusable. Its tasks then fail, and the first failure restarts the shuffle.

// recordWorker journals that w participates in a run.
func (ix *shuffleIndex) recordWorker(s *shuffle, w *worker) {
	ix.journal.add(record.ShuffleWorkers.Put(s.id+" "+w.address, record.ShuffleWorker{
		Shuffle:  s.id,
		Address:  w.address,
		ServerID: w.registration.ServerID,
	}))
}

// recordClosed removes a run and its participants from the journal.
func (ix *shuffleIndex) recordClosed(s *shuffle) {
	ix.journal.add(record.Shuffles.Delete(s.id))
	for _, address := range slices.Concat(s.workerAddresses(), slices.Sorted(maps.Keys(s.disconnected))) {
		ix.journal.add(record.ShuffleWorkers.Delete(s.id + " " + address))
	}
}

// recover loads the journal's runs, which wait for their participants.
func (ix *shuffleIndex) recover(saved *record.State) {
	runs := map[string]*shuffle{}
	for _, e := range record.Shuffles.All(saved) {
		runs[e.Key] = &shuffle{
			id:               e.Key,
			runID:            e.Value.RunID,
			barrier:          ix.tasks.Get(barrierKey(e.Key)),
			runSpec:          e.Value.RunSpec.Opaque(),
			partitionWorkers: e.Value.PartitionWorkers,
			workers:          map[*worker]bool{},
			recovered:        true,
			disconnected:     map[string]string{},
		}
	}

	for _, e := range record.ShuffleWorkers.All(saved) {
		if s := runs[e.Value.Shuffle]; s != nil {
			s.disconnected[e.Value.Address] = e.Value.ServerID
		}
	}

	for _, id := range slices.Sorted(maps.Keys(runs)) {
		// A run whose barrier or participants the journal lacks cannot continue.
		if s := runs[id]; s.barrier != nil && len(s.disconnected) > 0 {
			ix.activate(s)
		} else {
			ix.recordClosed(s)
		}
	}
}

// AwaitsShuffleWorkers reports whether a shuffle has a recovered run whose fate is undecided.
func (m *Machine) AwaitsShuffleWorkers(id string) bool {
	s := m.shuffles.active[id]
	return s != nil && s.disconnected != nil
}

// ContinuingShuffles returns the recovered runs that a reconnecting worker must keep, and
// the latest run ID. The worker must drop all other runs up to that ID.
func (m *Machine) ContinuingShuffles(address, serverID string) (runs []int64, last int64) {
	for _, s := range m.shuffles.active {
		if id, away := s.disconnected[address]; away && id == serverID {
			runs = append(runs, s.runID)
		}
	}
	slices.Sort(runs)
	return runs, m.shuffles.lastRunID
}

// workerReturned adds a reconnecting worker to the recovered runs whose shards it has kept.
func (ix *shuffleIndex) workerReturned(w *worker) {
	for _, s := range ix.active {
		// The address may now belong to another process, which does not have the shards.
		if id, away := s.disconnected[w.address]; away && id == w.registration.ServerID && w.registration.KeptShuffles {
			delete(s.disconnected, w.address)
			s.workers[w] = true
		}
	}
}

// continuesOn reports whether each of the barriers has a recovered run in which w
// participates. Otherwise, what w holds or runs for them belongs to a run that is over.
func (ix *shuffleIndex) continuesOn(w *worker, barriers []*task) bool {
	return !slices.ContainsFunc(barriers, func(b *task) bool {
		s := ix.shuffleOf(b)
		return s == nil || s.disconnected == nil || !s.workers[w]
	})
}

// finishRecovery decides which recovered runs continue.
func (ix *shuffleIndex) finishRecovery() {
	used := func(t *task) bool { return t != nil && (t.state == Memory || t.state == Processing) }
	transferred := func(e edge) bool { return used(e.task) || used(e.task.fusedTask()) }
	for _, id := range slices.Sorted(maps.Keys(ix.active)) {
		switch s := ix.active[id]; {
		case s == nil: // restarted with another one
		case !used(s.barrier) && !slices.ContainsFunc(s.barrier.dependencies, transferred):
			ix.closeRun(s, "none of its results survived the scheduler's restart")
		case len(s.disconnected) > 0:
			ix.restart(s, "a worker did not reconnect with its shards after the scheduler restarted")
		default: // all participants are back
			s.disconnected = nil
		}
	}
}

// RestartRecoveredShuffles precedes a TaskErred. It restarts the recovered runs that the task
// belongs to, since the outage may have caused the failure. Other failures recur in the new run.
type RestartRecoveredShuffles TaskErred

func (e RestartRecoveredShuffles) apply(m *Machine) {
	if w := m.workers.byAddress[e.Worker]; w == nil || len(m.shuffles.active) == 0 ||
		m.assignedTask(w, e.Key, e.RunID) == nil {
		return
	}

	for _, barrier := range m.tasks.Get(e.Key).barriers() {
		if s := m.shuffles.shuffleOf(barrier); s != nil && s.recovered {
			m.shuffles.restart(s, "task "+e.Key.Short()+" failed after the scheduler restarted")
		}
	}
}
