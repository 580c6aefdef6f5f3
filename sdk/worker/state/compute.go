package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// compute handles the order to run a task.
func (m *Machine) compute(msg *wire.ComputeTask) {
	t := m.getOrCreateTask(msg.Key)
	t.RunID = msg.RunID
	switch t.State {
	case Released, Fetch, Missing, Error:
		m.stopFetch(t)
		t.Failure = nil
		m.toWaiting(t, msg)
	case Memory:
		m.sendFinished(t, nil)
	case Flight:
		t.replicaWanted = false
		t.previous, t.next, t.Msg = Flight, Waiting, msg
		m.setState(t, Resumed)
	case Cancelled, Resumed:
		t.replicaWanted = false
		t.next, t.Msg = Waiting, msg
		m.setState(t, Resumed)
	default: // the scheduler repeats an order
	}
}

// toWaiting has a task wait for its inputs, and starts to copy those that are missing.
func (m *Machine) toWaiting(t *Task, msg *wire.ComputeTask) {
	t.Msg, t.Needs, t.replicaWanted, t.Actor, t.transfers = msg, msg.ResourceRestrictions, false, msg.Actor, nil
	m.setState(t, Waiting)
	m.sequence++
	t.priority = Priority{3: m.sequence}
	copy(t.priority[:3], msg.Priority)
	t.epoch++
	t.missingInputs = 0
	if len(msg.WhoHas) > 0 {
		m.addInputs(t, msg)
	}
	if t.missingInputs == 0 {
		m.toReady(t)
	}
}

func (m *Machine) addInputs(t *Task, msg *wire.ComputeTask) {
	t.Deps = make([]*Task, 0, len(msg.WhoHas))
	for i := range msg.WhoHas {
		entry := &msg.WhoHas[i]
		d := m.getOrCreateTask(entry.Key)
		if d == t {
			continue
		}
		t.Deps = append(t.Deps, d)
		d.dependents++
		if d.State == Memory {
			continue
		}
		if i < len(msg.InputSizes) {
			d.Nbytes = msg.InputSizes[i]
		} else if n := sizeOf(msg.Nbytes, i, entry.Key); n > 0 {
			d.Nbytes = n
		}
		t.missingInputs++
		d.waiters = append(d.waiters, waiter{t, t.epoch})
		m.ensureFetch(d, entry.Addresses, &t.priority)
	}
}

// sizeOf finds the size of a key. It looks at position i first, since the lists mostly
// have the same order.
func sizeOf(sizes wire.KeySizes, i int, k wire.Key) int64 {
	if i < len(sizes) && sizes[i].Key == k {
		return sizes[i].Nbytes
	}
	for j := range sizes {
		if sizes[j].Key == k {
			return sizes[j].Nbytes
		}
	}
	return 0
}

// toReady queues a task that has all its inputs.
func (m *Machine) toReady(t *Task) {
	if len(t.Msg.ResourceRestrictions) > 0 {
		m.setState(t, Constrained)
		m.resourceQueueFor(t.Msg.ResourceRestrictions).queue.push(t)
		return
	}
	m.setState(t, Ready)
	m.slots.ready.push(t)
}

// startTasks gives tasks to the executor while there are free slots. Tasks that rejoin
// come first.
func (m *Machine) startTasks() {
	for m.slots.executing < m.config.NThreads && len(m.slots.rejoining) > 0 {
		t := m.slots.rejoining[0]
		m.slots.rejoining = m.slots.rejoining[1:]
		m.slots.executing++
		t.hasSlot = true
		m.out.Rejoined = append(m.out.Rejoined, t.Key)
	}
	for !m.paused && !m.blocked && m.slots.executing < m.config.NThreads+m.slots.prefetch {
		t := m.slots.ready.first()
		if m.slots.executing < m.config.NThreads {
			t = m.bestConstrained(t)
		}
		if t == nil || m.waitsForMemory(t) {
			return
		}
		t.queue.remove(t)
		if m.waitForLostInputs(t) {
			continue
		}
		m.acquireResources(t)
		for _, d := range t.Deps {
			m.MarkUsed(d)
		}
		t.hasSlot = true
		m.setState(t, Executing)
		m.slots.executing++
		m.out.Execute = append(m.out.Execute, t)
	}
}

// waitForLostInputs has a ready task wait again when inputs were freed meanwhile. It
// returns whether that is so.
func (m *Machine) waitForLostInputs(t *Task) bool {
	t.missingInputs = 0
	for _, d := range t.Deps {
		if d.State == Memory {
			continue
		}
		if t.missingInputs == 0 {
			m.setState(t, Waiting)
		}
		t.missingInputs++
		d.waiters = append(d.waiters, waiter{t, t.epoch})
		m.ensureFetch(d, nil, &t.priority)
	}
	return t.missingInputs > 0
}

// handleRevoked queues a task again whose function was not called.
func (m *Machine) handleRevoked(k wire.Key) {
	t := m.tasks.Get(k)
	if t == nil || t.State != Executing {
		m.handleDone(&Done{Key: k, Failure: &Failure{}}) // nobody needs it any more, or not for that run
		return
	}
	m.endRun(t)
	m.toReady(t)
}

// endRun frees the slot and the resources of a task that has run.
func (m *Machine) endRun(t *Task) {
	t.Run = nil
	m.freeSlot(t)
	m.releaseResources(t)
}

func (m *Machine) freeSlot(t *Task) {
	if t.hasSlot {
		m.slots.executing--
		t.hasSlot = false
	}
}

// handleDone handles the end of a run.
func (m *Machine) handleDone(e *Done) {
	t := m.tasks.Get(e.Key)
	if t == nil || !t.Running() {
		m.discardResult(e)
		return
	}
	previous := t.State
	if previous == LongRunning || previous != Executing && t.previous == LongRunning {
		m.slots.longRunning--
		m.stopRejoining(t)
	}
	if e.Overdue != nil {
		m.keepSlot(t, e.Overdue)
	}
	m.endRun(t)
	m.handleLost(e.Lost)
	replacement := t.replacement
	t.replacement = nil
	switch {
	case replacement != nil && (previous == Cancelled || !e.succeeded()):
		m.discardResult(e)
		m.storeItem(t, replacement)
		if previous != Cancelled && (previous != Resumed || t.next == Waiting) { // the scheduler still waits for the task
			m.sendFinished(t, nil)
		}
	case previous == Cancelled:
		m.discardResult(e)
		m.release(t)
	case previous == Resumed && e.succeeded():
		m.storeResumedResult(t, e)
	case previous == Resumed && t.next == Waiting:
		m.setWhoHas(t, nil) // its value may have been wanted from a peer in the meantime
		m.toWaiting(t, t.Msg)
	case previous == Resumed:
		t.Msg = nil
		m.toFetch(t)
	case len(e.Lost) > 0: // run it again with inputs from elsewhere
		m.dropInputs(t)
		m.toWaiting(t, t.Msg)
	case e.Reschedule:
		m.out.Send = append(m.out.Send, &wire.Reschedule{Key: t.Key, Death: e.Death})
		m.release(t)
	case e.Failure != nil:
		m.fail(t, e.Failure, e)
	default:
		m.storeResult(t, e)
		m.sendFinished(t, e)
	}
}

func (m *Machine) storeResult(t *Task, e *Done) {
	m.memory.results.add(t, e.Nbytes)
	t.Hosted = e.Hosted
	m.toMemory(t, e.Data, e.Nbytes, e.DiskBytes, e.Type)
}

// storeItem stores a value that came from a peer or a client.
func (m *Machine) storeItem(t *Task, item *Item) {
	t.Hosted = item.Hosted
	m.toMemory(t, item.Data, item.Nbytes, 0, item.Type)
}

// storeResumedResult stores the result of a cancelled run that succeeded and is wanted again.
func (m *Machine) storeResumedResult(t *Task, e *Done) {
	next := t.next
	m.storeResult(t, e)
	if next == Waiting {
		m.sendFinished(t, e)
		return
	}
	m.out.Send = append(m.out.Send, &wire.AddKeys{Keys: []wire.Key{t.Key}})
}

func (m *Machine) fail(t *Task, why *Failure, e *Done) {
	m.dropInputs(t)
	t.Failure, t.Msg = why, nil
	m.setState(t, Error)
	m.sendErred(t, e)
}

// toMemory stores a value, and queues the tasks that have waited for it alone.
// diskBytes is the size of its file when the value is on disk already, else 0.
func (m *Machine) toMemory(t *Task, data any, nbytes, diskBytes int64, typ string) {
	m.dropInputs(t)
	if len(t.whoHas) > 0 {
		m.setWhoHas(t, nil)
	}
	t.Data, t.Nbytes, t.Type, t.Msg = data, nbytes, typ, nil
	m.setState(t, Memory)
	m.addValue(t, diskBytes)
	waiting := t.waiters
	t.waiters = nil
	for _, w := range waiting {
		if w.outdated() {
			continue
		}
		if w.task.missingInputs--; w.task.missingInputs == 0 {
			m.toReady(w.task)
		}
	}
}

// secede frees the slot of a running task. That happens the first time, after each
// rejoin, and when a task no longer waits for a slot.
func (m *Machine) secede(e *Secede) {
	t := m.tasks.Get(e.Key)
	if t == nil {
		return
	}
	switch t.State {
	case Executing:
		m.freeSlot(t) // but not its resources, which it goes on using
		m.setState(t, LongRunning)
		m.slots.longRunning++
		m.out.Send = append(m.out.Send, &wire.LongRunning{Key: t.Key, RunID: t.RunID, ComputeDuration: e.Seconds})
	case LongRunning:
		m.stopRejoining(t)
		m.freeSlot(t)
	case Cancelled, Resumed: // the function ignores that its context has ended
		if t.previous == Executing {
			m.freeSlot(t)
			t.previous = LongRunning
			m.slots.longRunning++
		}
	}
}

// rejoin gives a task a slot again, or has it wait for one.
func (m *Machine) rejoin(k wire.Key) {
	t := m.tasks.Get(k)
	switch {
	case t == nil:
	case t.State != LongRunning || t.hasSlot: // it has a slot, or is cancelled and need not wait
		m.out.Rejoined = append(m.out.Rejoined, k)
	case !slices.Contains(m.slots.rejoining, t):
		m.slots.rejoining = append(m.slots.rejoining, t)
	}
}

func (m *Machine) stopRejoining(t *Task) {
	m.slots.rejoining = slices.DeleteFunc(m.slots.rejoining, func(r *Task) bool { return r == t })
}
