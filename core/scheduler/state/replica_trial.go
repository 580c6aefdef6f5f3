package state

// During a trial (pool_trial.go), a value that cannot be recomputed keeps a replica on a worker that is not a candidate.

// isIrreplaceable reports whether a trial is in progress, and t would be lost if only candidates held it and they died.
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

// mustKeep reports whether w must keep its replica of t, because the others may be on candidates.
func (s *shared) mustKeep(w *worker, t *task) bool { return w.candidate == nil && s.isIrreplaceable(t) }

// needsStableReplica reports whether t is irreplaceable, and would be left to candidates if the draining workers left.
func (s *shared) needsStableReplica(t *task) bool {
	for i := range t.whoHas.len() {
		if w := t.whoHas.at(i); w.isStaying() && w.candidate == nil {
			return false
		}
	}
	return s.isIrreplaceable(t)
}

// stableRecipient returns the worker that should get such values, or nil if there is no trial or only candidates remain.
func (r *replicas) stableRecipient() (best *worker) {
	if len(r.workers.trials) == 0 {
		return nil
	}

	for _, w := range r.workers.list {
		isEligible := w.acceptsTasks() && w.candidate == nil && !r.isUnreliable(w)
		if isEligible && (best == nil || r.memoryWithIncoming(w) < r.memoryWithIncoming(best)) {
			best = w
		}
	}
	return best
}
