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
		m.replicas.cancelAll(slices.Clone(w.incoming))
	}
	m.operations.scheduleCheck()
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

// takeOver moves the results and actors of a worker to its new registration, and removes the old one.
// Its runs start again, because a worker that cannot resume its stream cancels them.
func (m *Machine) takeOver(old, w *worker, e *AddWorker) {
	for i, h := range e.Held {
		t := m.tasks.Get(h.Key)
		label := wire.GenerationAt(e.HeldGenerations, i)
		if t == nil || t.isOtherGeneration(label) {
			continue
		}

		// The report was lost with the stream. A shuffle's task may have run for an earlier attempt.
		if t.processingOn == old && t.item() == nil && t.mayAdopt(label) && len(t.fedBarriers(nil)) == 0 {
			m.setNbytes(t, h.Nbytes)
			m.toMemory(t, old, nil)
		}

		if t.whoHas.find(old) != nil && !old.isClaiming(t.key) {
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
