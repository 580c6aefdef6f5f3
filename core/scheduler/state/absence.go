package state

import (
	"cmp"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// SetAbsent reports that contact with a worker was lost or restored. An absent worker keeps its results,
// actors and runs, but receives no new work. The caller decides when to remove it.
type SetAbsent struct {
	Address string
	Absent  bool
}

func (e SetAbsent) apply(m *Machine) {
	w := m.workers.byAddress[e.Address]
	if w == nil {
		return
	}

	w.absent = e.Absent
	m.placement.updateAvailability(w)
	m.placement.workersChanged()

	if w.absent {
		for _, p := range w.incoming {
			w.recent.abandoned = append(w.recent.abandoned, p.task.key)
		}
		m.replicas.cancelAll(slices.Clone(w.incoming))
	} else {
		m.dropAbandonedInputs(w)
	}
	m.operations.scheduleCheck()
}

// heartbeatPeriod describes the time between two heartbeats. An absence is noticed late, so the
// messages of a worker's last two periods may not have arrived.
type heartbeatPeriod struct {
	lastRunBefore int64      // ID of the cluster's latest run when the period began
	abandoned     []wire.Key // inputs that it may have fetched, but had not reported when they became unnecessary
}

func (m *Machine) beginHeartbeatPeriod(w *worker) {
	w.heartbeatInterval = seconds(HeartbeatInterval(len(m.workers.list)))
	if !w.absent {
		w.earlier = w.recent
		w.recent = heartbeatPeriod{lastRunBefore: m.placement.lastRunID}
	}
}

// abandonInputs is called when a task on w is cancelled.
func (w *worker) abandonInputs(t *task) {
	for _, e := range t.dependencies {
		if e.task.whoHas.find(w) == nil {
			w.recent.abandoned = append(w.recent.abandoned, e.task.key)
		}
	}
}

// dropAbandonedInputs removes the replicas that a returning worker has yet to report. Their keys may have
// been defined again, and nothing told the worker of the release.
func (m *Machine) dropAbandonedInputs(w *worker) {
	keys := slices.DeleteFunc(slices.Concat(w.earlier.abandoned, w.recent.abandoned), func(k wire.Key) bool {
		t := m.tasks.Get(k)
		return t != nil && (t.whoHas.find(w) != nil || t.processingOn == w)
	})
	if len(keys) > 0 {
		m.output.sendToWorker(w, &wire.RemoveReplicas{Keys: keys, StimulusID: m.stimulusName()})
	}
}

// AbsentWorker identifies a worker that may still return.
type AbsentWorker struct{ Address, Name, Nanny string }

// Absences returns the absent workers by address, including the previous scheduler's.
func (m *Machine) Absences() (absent []AbsentWorker) {
	for address, w := range m.workers.awaited {
		absent = append(absent, AbsentWorker{Address: address, Name: cmp.Or(w.Name, address), Nanny: w.Nanny})
	}
	for _, w := range m.workers.list {
		if w.absent {
			absent = append(absent, AbsentWorker{Address: w.address, Name: w.registration.Name, Nanny: w.registration.Nanny})
		}
	}

	slices.SortFunc(absent, func(a, b AbsentWorker) int { return cmp.Compare(a.Address, b.Address) })
	return absent
}

// Awaits reports whether the previous scheduler's worker at an address may still return.
func (m *Machine) Awaits(address string) bool {
	_, awaited := m.workers.awaited[address]
	return awaited
}

// CountAwaited returns the number of the previous scheduler's workers that may still return.
func (m *Machine) CountAwaited() int { return len(m.workers.awaited) }

// ForgetAwaited reports that a worker of the previous scheduler has exited. It must not be used during a recovery.
type ForgetAwaited struct{ Address string }

func (e ForgetAwaited) apply(m *Machine) { delete(m.workers.awaited, e.Address) }

// HasExited reports whether a [WorkerExit] has arrived for a worker that is still registered.
func (m *Machine) HasExited(address string) bool {
	w := m.workers.byAddress[address]
	return w != nil && w.death != nil
}

// effectiveStatus counts an absent worker as paused: it cannot take work now, but may soon.
func (w *worker) effectiveStatus() string {
	if w.absent && w.status == statusRunning {
		return statusPaused
	}
	return w.status
}

// statusText returns the status to show in explanations.
func (w *worker) statusText() string {
	if w.absent {
		return "absent (the scheduler is waiting for it to reconnect)"
	}
	return w.status
}

// rememberResults records what w may offer if it returns after its removal. Anything else that it has
// may belong to a task whose release it missed, and its actors are about to be reported as lost.
func (w *worker) rememberResults() {
	w.lastResults = make(map[wire.Key]bool, len(w.hasWhat))
	for _, t := range w.hasWhat {
		w.lastResults[t.key] = !t.is(flagActor)
	}
}

// takeOver moves the results and actors of a worker to its new registration, and removes the old one.
// Its runs start again, because a worker that cannot resume its stream cancels them.
func (m *Machine) takeOver(old, w *worker, held wire.KeySizes) {
	for _, h := range held {
		t := m.tasks.Get(h.Key)
		if t == nil {
			continue
		}

		// If it missed the assignment, its result belongs to an earlier task with that key.
		if t.processingOn == old && t.item() == nil && t.runID <= old.earlier.lastRunBefore {
			m.setNbytes(t, h.Nbytes)
			m.toMemory(t, old, nil)
		}

		if t.whoHas.find(old) != nil {
			m.replicas.add(t, w)
		}
		if t.actorHome() == old {
			t.clearActorHome(old)
			t.setActorHome(w)
		}
	}

	old.absent = true
	RemoveWorker{Address: old.address, Reason: "registered again", StimulusID: m.event.stimulus, rejoins: true}.apply(m)
}
