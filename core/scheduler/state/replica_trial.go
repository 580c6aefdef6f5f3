package state

// During a trial (pool_trial.go), a value that cannot be recomputed keeps a replica on a worker that is not a canary,
// as long as one has room.

// maxStableShare is the share of its memory that a worker fills for this. Above it, Dask's default is to spill.
const maxStableShare = 0.6

// hasRoomFor reports whether w can take more values for a trial.
func (w *worker) hasRoomFor(bytes int64) bool {
	return float64(w.nbytes+w.incomingBytes+bytes) <= maxStableShare*float64(w.memoryCapacity())
}

// PrefersForScatter reports whether a worker should get a share of scattered data rather than a canary, which might crash.
func (m *Machine) PrefersForScatter(address string, bytes int64) bool {
	w := m.workers.byAddress[address]
	return w != nil && w.canary == nil && (len(m.workers.trials) == 0 || w.hasRoomFor(bytes))
}

// isIrreplaceable reports whether a trial is in progress, and t would be lost if only canaries held it and they died.
func (s *shared) isIrreplaceable(t *task) bool {
	ix := &s.workers
	if len(ix.trials) == 0 {
		return false
	}

	if ix.recomputable.known == nil || ix.recomputableEvent != s.event.count {
		ix.recomputable = recomputation{isAvailable: func(t *task) bool { return t.state == Memory }, known: map[*task]bool{}}
		ix.recomputableEvent = s.event.count
	}
	return !ix.recomputable.canRecompute(t)
}

// mustKeep reports whether w must keep its replica of t, because the others may be on canaries.
func (s *shared) mustKeep(w *worker, t *task) bool { return w.canary == nil && s.isIrreplaceable(t) }

// needsStableReplica reports whether t is irreplaceable, and would be left to canaries if the draining workers left.
func (s *shared) needsStableReplica(t *task) bool {
	for w := range t.confirmedHolders {
		if w.isStaying() && w.canary == nil {
			return false
		}
	}
	return s.isIrreplaceable(t)
}

// stableRecipient returns the worker that should get such values, or nil if there is no trial or only canaries remain.
func (r *replicas) stableRecipient() (best *worker) {
	if len(r.workers.trials) == 0 {
		return nil
	}

	for _, w := range r.workers.list {
		isEligible := w.acceptsTasks() && w.canary == nil && w.hasRoomFor(0) && !r.isUnreliable(w)
		if isEligible && (best == nil || r.memoryWithIncoming(w) < r.memoryWithIncoming(best)) {
			best = w
		}
	}
	return best
}
