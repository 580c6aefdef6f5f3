package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// Disconnect reports that the connection to a scheduler with a journal was lost. The
// machine keeps its values, its failures and the tasks that it has started, since the next
// scheduler will ask for the same results. It discards everything else.
type Disconnect struct{}

// Offline reports whether the worker is waiting to resume its stream. The machine keeps everything
// but starts no tasks, since the scheduler may have given them to other workers.
type Offline bool

// Clear reports that the worker has joined a different cluster, in which the same keys may
// denote other values. The machine discards everything, including the results of the runs
// and transfers that are still in progress. It keeps outcomes, which identify their batch.
type Clear struct{}

// Snapshot returns the results and the runs to list in a registration. It replaces the
// undrained messages, so every message drained from now on is relative to the snapshot
// and must be sent on the stream that the registration opens. If the registration fails,
// the caller drops those messages and takes a new snapshot.
//
// A failed task is listed as running and its failure is reported again, because the
// previous scheduler may not have recorded it. If the scheduler frees a listed run, its
// outcome is discarded even if the task is assigned again: it may belong to a shuffle run
// that is over.
func (m *Machine) Snapshot() (held wire.KeySizes, running []wire.RunningTask) {
	m.listOutcomes()
	m.out.Send = nil
	m.SetReportAbandoned(false) // until the new scheduler has accepted such reports
	m.isolation = isolation{}   // its announcement was lost with the stream
	m.dropStagedUntil(m.now)    // their claims were lost with the stream, and their senders learn of that

	var unfinished []*Task
	for t := range m.tasks.All() {
		if t.started() || t.queued() { // the executor may have returned a task since Disconnect
			unfinished = append(unfinished, t)
		} else if t.HoldsValue() {
			_, nbytes := t.HeldValue()
			held = append(held, wire.KeySize{Key: t.Key, Nbytes: nbytes})
		}
	}
	sortTasks(unfinished)

	for _, t := range unfinished {
		running = append(running, wire.RunningTask{
			Key:        t.Key,
			RunID:      t.RunID,
			Generation: t.generation,
			Seceded:    t.State == LongRunning,
		})
		t.offered = t.Running()
		if t.State == Error {
			m.sendErred(t, nil)
		}
	}
	return held, running
}

// Stopping returns the batch tasks that were cancelled but are still running. A registration lists
// them, so that no other attempt starts beside them.
func (m *Machine) Stopping() (keys []wire.Key) {
	for t := range m.tasks.All() {
		if t.Running() && !t.started() && t.Msg != nil && t.Msg.Item != nil {
			keys = append(keys, t.Key)
		}
	}

	slices.Sort(keys)
	return keys
}

// started reports whether t is running or has failed, and has not been cancelled.
func (t *Task) started() bool {
	return t.State == Executing || t.State == LongRunning || t.State == Error
}

// reset cancels every task that has no value, except for started tasks if keepStarted is set.
func (m *Machine) reset(keepStarted bool) {
	var all []*Task
	scattered := map[*Task]*Item{}
	for t := range m.tasks.All() {
		if keepStarted && t.isScatteredOver() {
			scattered[t] = t.replacement
		}

		t.replicaWanted = false
		t.offered = false
		if t.State != Memory && !(keepStarted && t.started()) {
			all = append(all, t)
		}
	}
	sortTasks(all) // for a deterministic message order

	for _, t := range all { // tasks first, then their inputs
		if t.queued() || t.Running() || t.State == Error {
			m.cancel(t)
		}
	}

	for _, t := range all {
		if t.State != Forgotten {
			m.cancel(t)
		}
	}

	for t, item := range scattered { // these are values too
		t.replacement = item
	}
	m.copies.keysToLocate = nil
	m.isolation = isolation{}
}

// clearAll handles Clear.
func (m *Machine) clearAll() {
	m.reset(false)
	m.out.Send = m.UnlistedOutcomes()

	var all []*Task
	for t := range m.tasks.All() {
		all = append(all, t)
	}
	sortTasks(all)

	for _, t := range all {
		if t.State == Memory { // an earlier scheduler may have adopted it
			m.out.Send = append(m.out.Send, &wire.ReleaseWorkerData{Key: t.Key, StimulusID: m.stimulus})
			m.release(t)
		} else {
			t.foreign = t.Running() || t.source != nil
		}
	}
}
