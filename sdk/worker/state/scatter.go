package state

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// Scattered values arrive on their sender's connection, in no order with the scheduler's stream. If they were
// stored on arrival, the release of an earlier value with the same key could still come and delete them, and
// the values of an abandoned request could overwrite later ones. So they are staged, where no task or peer
// sees them, until the scheduler claims them on its stream.

// stagingTimeout is how long values wait for a claim. Their sender reports them to the scheduler
// only after its uploads to all other workers.
const stagingTimeout = 10 * time.Minute

// stagedValue is a scattered value that the scheduler has not claimed yet.
type stagedValue struct {
	item    Item
	arrived int64 // see Machine.now
}

// stagingArea holds the staged values by placement. Senders that name none share placement 0.
type stagingArea map[int64]map[wire.Key]*stagedValue

func (a stagingArea) has(k wire.Key) bool {
	for _, values := range a {
		if values[k] != nil {
			return true
		}
	}
	return false
}

func (m *Machine) stage(e *StageData) {
	values := m.staged[e.Placement]
	if values == nil {
		values = make(map[wire.Key]*stagedValue, len(e.Items))
		m.staged[e.Placement] = values
	}

	for _, item := range e.Items {
		if earlier := values[item.Key]; earlier != nil {
			m.discardCopy(&earlier.item)
		}
		values[item.Key] = &stagedValue{item: item, arrived: m.now}
	}
}

// claim stores staged values, and reports those that the worker lacks.
func (m *Machine) claim(e *wire.ClaimValues) {
	values := m.staged[e.Placement]
	reply := &wire.ValuesClaimed{}

	for i, k := range e.Keys {
		t := m.taskFor(k, wire.GenerationAt(e.Generations, i))
		if staged := values[k]; staged != nil {
			delete(values, k)
			m.storeScattered(t, &staged.item)
		}

		// A repeated claim finds nothing staged, but the value is there.
		if !t.HoldsValue() {
			reply.Missing = append(reply.Missing, k)
			m.forget(t)
		}
	}

	if e.Placement != 0 {
		m.dropStaged(e.Placement, func(*stagedValue) bool { return true })
	}
	m.out.Send = append(m.out.Send, reply)
}

// dropStaged discards the values of a placement that satisfy the condition.
func (m *Machine) dropStaged(placement int64, condition func(*stagedValue) bool) {
	values := m.staged[placement]
	for k, v := range values {
		if condition(v) {
			m.discardCopy(&v.item)
			delete(values, k)
		}
	}

	if len(values) == 0 {
		delete(m.staged, placement)
	}
}

// dropStagedUntil discards the values that arrived no later than the given time.
func (m *Machine) dropStagedUntil(deadline int64) {
	for placement := range m.staged {
		m.dropStaged(placement, func(v *stagedValue) bool { return v.arrived <= deadline })
	}
}

// updateData stores values for which no claim may come.
func (m *Machine) updateData(e *UpdateData) {
	for i := range e.Items {
		m.storeScattered(m.getOrCreateTask(e.Items[i].Key), &e.Items[i])
	}
}

// isScatteredOver reports whether a value was scattered while a run of t has yet to return. The run keeps t out of
// the Memory state, but the scheduler already counts the worker as a holder. So the value is served, reported and
// released like any other, until handleDone chooses between it and the run's result.
func (t *Task) isScatteredOver() bool { return t.replacement != nil }

// Replacement returns the value that was scattered while a run of the same key has yet to return, or nil.
func (t *Task) Replacement() *Item { return t.replacement }

// HoldsValue reports whether the worker is a holder of t's key.
func (t *Task) HoldsValue() bool { return t.State == Memory || t.isScatteredOver() }

// HeldValue returns the value for which HoldsValue is true, and its size.
func (t *Task) HeldValue() (data any, nbytes int64) {
	if t.isScatteredOver() {
		return t.replacement.Data, t.replacement.Nbytes
	}
	return t.Data, t.Nbytes
}

func (m *Machine) storeScattered(t *Task, item *Item) {
	if t.Actor { // the client scattered a handle to the actor
		m.discardCopy(item)
		return
	}
	if t.Running() {
		t.replacement = item
		return
	}

	if t.State == Memory {
		m.removeValue(t)
	}
	if t.queue != nil {
		t.queue.remove(t)
	}

	assigned := t.queued() || t.State == Resumed
	m.stopFetch(t)
	m.storeItem(t, item)
	t.Scattered = true

	if assigned {
		m.sendFinished(t, nil)
	}
}
