package state

import (
	"cmp"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// This file handles workers that are out of contact but may return: the absent ones, and those of the previous
// scheduler. worker_lifecycle.go defines the states.

// AbsentWorker identifies a worker that may still return.
type AbsentWorker struct{ Address, Name, Nanny string }

// Absences returns the absent workers by address, including the previous scheduler's.
func (m *Machine) Absences() (absent []AbsentWorker) {
	for address, w := range m.workers.awaited {
		absent = append(absent, AbsentWorker{Address: address, Name: cmp.Or(w.Name, address), Nanny: w.Nanny})
	}
	for _, w := range m.workers.list {
		if w.contact == Absent {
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

// takeOver moves the results and actors of a worker to its new registration, and removes the old one.
// It leaves the runs that both registrations have for adoptRun. The others start again, because a worker that
// cannot resume its stream cancels them.
func (m *Machine) takeOver(old, w *worker, e *AddWorker) {
	for i, h := range e.Held {
		t := m.tasks.Get(h.Key)
		label := wire.GenerationAt(e.HeldGenerations, i)
		if t == nil || t.isOtherGeneration(label) {
			continue
		}

		// The task finished while the stream was broken, so its report was lost. A shuffle's task is not accepted,
		// since it may have run for an earlier run of the shuffle.
		if t.processingOn == old && t.item() == nil && t.mayAdopt(label) && len(t.downstreamBarriers(nil)) == 0 {
			m.setNbytes(t, h.Nbytes)
			m.toMemory(t, old, nil)
		}

		// Adding the replica before the old registration is removed keeps the result from counting as lost.
		// During a claim, only the label shows that the worker's value is not from an earlier life.
		if t.whoHas.find(old) != nil && (label != 0 || !old.isClaiming(t.key)) {
			m.replicas.add(t, w)
		}
		if t.actorHome() == old {
			t.clearActorHome(old)
			t.setActorHome(w)
		}
	}

	// A worker that missed the reply to its registration lists the adopted runs again. They must not end with old.
	for _, run := range e.Running {
		if t := m.tasks.Get(run.Key); t != nil && t.processingOn == old && t.runID == run.RunID {
			m.removeProcessing(t)
			m.toReleased(t)
		}
	}

	RemoveWorker{Address: old.address, Reason: "registered again", StimulusID: m.event.stimulus, rejoins: true}.apply(m)
}

// isTakenOver reports whether takeOver has released t from run during the current event.
func (t *task) isTakenOver(run wire.RunningTask) bool {
	return t.state == Released && t.recommended == Waiting && t.runID == run.RunID
}
