package state

// A worker is cordoned while it switches its Python environment, while it drains, and while the version that it runs
// is in doubt. It finishes its tasks and gets no new ones. The exception is the same in each case: one of its tasks may
// be waiting for a nested task that no other worker would run, and would then never finish.

// isNested reports whether a task has submitted t. graphPriority then makes its priority negative.
func (t *task) isNested() bool { return t.priority[1] < 0 }

// isCordoned reports whether w is cordoned although it is running. A draining worker's duty already keeps tasks away.
func (w *worker) isCordoned() bool { return w.python.switching != nil || w.canary.isPaused() }

// isCordonedFor reports whether w must not get t because it is cordoned.
func (w *worker) isCordonedFor(t *task) bool {
	if !w.isCordoned() {
		return false
	}

	s := w.python.switching
	othersRunIt := t.restrictions.isUnrestricted() && (s == nil || !s.takesNested)
	return !t.isNested() || len(w.processing) == 0 || othersRunIt || (t.usesPython() && (w.abandoned.isReleased || w.isTainted()))
}

// finishesTasks reports whether w is in a drain that waits for its tasks. Dask's workers start no task while they drain.
func (w *worker) finishesTasks() bool {
	return w.duty == Draining && w.contact == Connected && w.drain.operations > 0 && !w.isShortOfMemory() && !w.isDaskWorker()
}

// admitNestedTasks gives draining workers the nested tasks that no running worker can take. It waits for a tick, so that
// tasks which submit their successors and return cannot prolong a drain forever.
func (m *Machine) admitNestedTasks() {
	if len(m.operations.retirements) == 0 {
		return
	}

	p := &m.placement
	draining := m.workers.matchingAmong(nil, func(w *worker) bool { return w.finishesTasks() && len(w.processing) > 0 })
	if draining == nil {
		return
	}

	var stranded []*task
	collect := func(t *task) {
		if t.isNested() && !t.isHeld() {
			stranded = append(stranded, t)
		}
	}

	p.unrunnable.each(collect)
	for _, rs := range p.queues {
		runsThem := func(w *worker) bool { return w.acceptsTasks() && !w.isCordoned() && rs.prefers(w) }
		if !anyOf(m.workers.selected(rs), runsThem) {
			rs.queue.each(collect)
		}
	}

	for _, t := range stranded {
		if w := leastBusy(draining, t.restrictions.allows); w != nil {
			p.assign(t, w)
		}
	}
	m.runTransitions()
}

// leastBusy returns the eligible worker with the fewest tasks per thread, or nil.
func leastBusy(workers []*worker, isEligible func(*worker) bool) (best *worker) {
	for _, w := range workers {
		if isEligible(w) && (best == nil || compareSlotsPerThread(w, best) < 0) {
			best = w
		}
	}
	return best
}
