package state

import "github.com/gdask/gdask/sdk/wire"

// compute handles a compute-task message.
func (m *Machine) compute(msg *wire.ComputeTask) {
	t := m.taskFor(msg.Key, msg.Generation)
	t.RunID = msg.RunID
	if msg.Item != nil && m.repeatOutcome(t, msg.Item) {
		return
	}

	switch t.State {
	case Released, Fetch, Missing, Error:
		m.stopFetch(t)
		t.Failure = nil
		m.toWaiting(t, msg)
	case Memory:
		m.sendFinished(t, nil)
	case Flight:
		t.replicaWanted = false
		t.previous = Flight
		t.next = Waiting
		t.Msg = msg
		m.setState(t, Resumed)
	case Cancelled, Resumed:
		t.replicaWanted = false
		t.next = Waiting
		t.Msg = msg
		m.setState(t, Resumed)
	default: // duplicate request
	}
}

// toWaiting moves t to Waiting and starts fetching its missing inputs.
func (m *Machine) toWaiting(t *Task, msg *wire.ComputeTask) {
	t.Msg = msg
	t.Needs = msg.ResourceRestrictions
	t.replicaWanted = false
	t.Actor = msg.Actor
	t.transfers = nil
	m.setState(t, Waiting)

	m.sequence++
	t.priority = Priority{3: m.sequence}
	copy(t.priority[:3], msg.Priority)
	t.nextUse = t.nextUseOfResult()
	if msg.Isolation != nil {
		m.addSuspect(t)
	}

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
		if entry.Key == t.Key {
			continue
		}

		dep := m.taskFor(entry.Key, wire.GenerationAt(msg.InputGenerations, i))
		t.Deps = append(t.Deps, dep)
		dep.dependents++

		if dep.State == Memory {
			m.markNeeded(dep, &t.priority, t.nextUseOfInput(i))
			continue
		}

		dep.nextUse = t.nextUseOfInput(i)

		if i < len(msg.InputSizes) {
			dep.Nbytes = msg.InputSizes[i]
		} else if n := sizeOf(msg.Nbytes, i, entry.Key); n > 0 {
			dep.Nbytes = n
		}

		t.missingInputs++
		dep.waiters = append(dep.waiters, waiter{task: t, epoch: t.epoch})
		m.ensureFetch(dep, entry.Addresses, &t.priority)
	}
}

// sizeOf returns the size of k. It checks index i first, since the lists are usually in
// the same order.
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

// toReady queues a task whose inputs are all available.
func (m *Machine) toReady(t *Task) {
	if len(t.Msg.ResourceRestrictions) > 0 {
		m.setState(t, Constrained)
		m.resourceQueueFor(t.Msg.ResourceRestrictions).queue.push(t)
		return
	}
	m.setState(t, Ready)
	m.slots.ready.push(t)
}

// startTasks hands tasks to the executor while slots are free. Rejoining tasks take precedence.
func (m *Machine) startTasks() {
	for len(m.slots.rejoining) > 0 {
		t := m.slots.rejoining[0]
		if m.freeSlots() <= int(t.extraSlots) || !m.isolationAllows(t) {
			return
		}
		m.slots.rejoining = m.slots.rejoining[1:]
		m.takeSlot(t)
		m.out.Rejoined = append(m.out.Rejoined, t.Key)
	}

	// Once a task that needs resources is refused, others must not take those resources.
	offerResources := len(m.slots.constrained) > 0

	for !m.paused && !m.blocked && !m.offline {
		// Nothing is prefetched while a task uses several slots. The executor counts one slot
		// per task, so it would start the prefetched task on one of that task's threads.
		free := m.freeSlots()
		canPrefetch := m.slots.extra == 0 && free+m.slots.prefetch > 0
		if free <= 0 && !canPrefetch {
			return
		}

		t := m.firstReady()
		var from *resourceQueue
		if offerResources {
			t, from = m.bestConstrained(t)
		}
		if t == nil && !m.passing.open {
			m.unblock()
		}
		if t == nil || m.outcomes.shouldDelay(t) {
			return
		}

		reportStart := t.Msg.Item != nil && t.Msg.Item.ReportStart
		if reportStart && free <= 0 { // a prefetched task would start unnoticed
			return
		}
		if m.returnIfTainted(t) || m.waitForLostInputs(t) {
			continue
		}
		if m.awaitsWrite(t) || !m.isolationAllows(t) {
			return
		}
		if !m.admit(t) {
			if t.isolation() != nil || !m.lookPast(t) {
				return
			}
			offerResources = offerResources && from == nil
			continue
		}

		t.queue.remove(t)
		m.acquireResources(t, from)
		m.useInputs(t)

		m.takeSlot(t)
		m.setState(t, Executing)
		m.out.Execute = append(m.out.Execute, t)
		if reportStart {
			m.out.Send = append(m.out.Send, &wire.TaskStarted{Key: t.Key, RunID: t.RunID})
		}
	}
}

// waitForLostInputs moves a ready task back to Waiting if any of its inputs have since
// been freed, and reports whether it did.
func (m *Machine) waitForLostInputs(t *Task) bool {
	t.missingInputs = 0

	for _, dep := range t.Deps {
		if dep.State == Memory {
			continue
		}

		if t.missingInputs == 0 {
			t.queue.remove(t)
			m.setState(t, Waiting)
		}

		t.missingInputs++
		dep.waiters = append(dep.waiters, waiter{task: t, epoch: t.epoch})
		m.ensureFetch(dep, nil, &t.priority)
	}

	return t.missingInputs > 0
}

// handleRevoked requeues a task whose function was not called.
func (m *Machine) handleRevoked(k wire.Key) {
	t := m.tasks.Get(k)
	if t == nil || t.State != Executing {
		m.handleDone(&Done{Key: k, Failure: &Failure{}}) // this run is no longer needed
		return
	}
	m.finishRun(t)
	m.toReady(t)
}

// finishRun frees the slot and resources of a finished run.
func (m *Machine) finishRun(t *Task) {
	if len(m.abandoned.runs) > 0 {
		m.abandoned.remove(func(r *abandonedRun) bool { return r.task == t })
	}

	t.Run = nil
	t.offered = false
	t.freed = false
	t.unpinInputs()
	m.freeSlot(t)
	m.releaseResources(t)
	m.untrackRun(t)
}

// freeSlots returns the number of unused slots. It is negative while tasks are prefetched.
func (m *Machine) freeSlots() int { return m.config.NThreads - m.slots.executing - m.slots.extra }

func (m *Machine) takeSlot(t *Task) {
	m.slots.executing++
	m.slots.extra += int(t.extraSlots)
	t.hasSlot = true

	if m.isolation.announced.RunID != 0 {
		m.isolation.holder = t
		m.isolation.deadline = m.endOfTurn(t)
	}
}

func (m *Machine) freeSlot(t *Task) {
	if m.isolation.holder == t {
		m.isolation.holder = nil
		m.isolation.deadline = 0
	}

	if t.hasSlot {
		m.slots.executing--
		m.slots.extra -= int(t.extraSlots)
		t.hasSlot = false
	}
}

// handleDone handles the completion of a run.
func (m *Machine) handleDone(e *Done) {
	t := m.tasks.Get(e.Key)
	if t == nil || !t.Running() {
		m.discardResult(e)
		return
	}

	previous := t.State
	seceded := previous == LongRunning || (previous != Executing && t.previous == LongRunning)
	if seceded {
		m.slots.longRunning--
		m.stopRejoining(t)
	}

	if e.Overdue != nil {
		m.keepSlot(t, e.Overdue)
	}

	m.learn(t, e)
	freed := t.freed
	m.finishRun(t)
	m.handleLost(e.Lost)

	// The outcome precedes the request to reschedule, so that the scheduler can count the attempt.
	if e.Outcome != nil && e.Outcome.Shutdown {
		m.outcomes.add(e.Outcome)
		m.out.Send = append(m.out.Send, e.Outcome)
	}

	if e.Outcome != nil && !e.Reschedule && len(e.Lost) == 0 {
		if completed := m.finishBatchRun(t, e, freed); completed {
			return
		}
	}

	if t.foreign {
		m.discardResult(e)
		t.foreign = false
		e = &Done{Key: e.Key, Reschedule: true}
	}

	replacement := t.replacement
	t.replacement = nil

	switch {
	case replacement != nil && (previous == Cancelled || !e.succeeded()):
		m.discardResult(e)
		m.storeItem(t, replacement)
		schedulerIsWaiting := previous != Cancelled && (previous != Resumed || t.next == Waiting)
		if schedulerIsWaiting {
			m.sendFinished(t, nil)
		}
	case previous == Cancelled:
		m.discardResult(e)
		m.release(t)
	case previous == Resumed && e.succeeded():
		m.storeResumedResult(t, e)
	case previous == Resumed && t.next == Waiting:
		m.setWhoHas(t, nil) // a fetch may have been requested in the meantime
		m.toWaiting(t, t.Msg)
	case previous == Resumed:
		t.Msg = nil
		m.toFetch(t)
	case len(e.Lost) > 0: // rerun after fetching the lost inputs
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
	t.Hosted = e.Hosted
	t.mapped = false
	if e.Nbytes >= orderedSize {
		t.usedAt = m.memory.finished
	}
	m.toMemory(t, e.Data, e.Nbytes, e.DiskBytes, e.Type)
}

// storeItem stores a value received from a peer or client.
func (m *Machine) storeItem(t *Task, item *Item) {
	t.Hosted = item.Hosted
	t.mapped = item.Mapped
	m.memory.arrived += item.Nbytes
	m.toMemory(t, item.Data, item.Nbytes, 0, item.Type)
}

// storeResumedResult stores the result of a cancelled run that succeeded and is needed again.
func (m *Machine) storeResumedResult(t *Task, e *Done) {
	next := t.next
	m.storeResult(t, e)
	if next == Waiting {
		m.sendFinished(t, e)
		return
	}
	m.sendAddKeys([]wire.Key{t.Key}, "")
}

func (m *Machine) fail(t *Task, failure *Failure, e *Done) *wire.TaskErred {
	m.dropInputs(t)
	t.Failure = failure
	t.Msg = nil
	t.hasOutcome = false
	m.setState(t, Error)
	return m.sendErred(t, e)
}

// toMemory stores a value and queues the tasks for which it was the last missing input.
// If the value is already on disk, diskBytes is its file size; otherwise it is 0.
func (m *Machine) toMemory(t *Task, data any, nbytes, diskBytes int64, typ string) {
	m.dropInputs(t)
	if len(t.whoHas) > 0 {
		m.setWhoHas(t, nil)
	}

	t.Data = data
	t.Nbytes = nbytes
	t.Type = typ
	t.Msg = nil
	t.hasOutcome = false

	m.setState(t, Memory)
	m.addValue(t, diskBytes)

	waiting := t.waiters
	t.waiters = nil
	for _, w := range waiting {
		if w.outdated() {
			continue
		}
		w.task.missingInputs--
		if w.task.missingInputs == 0 {
			m.toReady(w.task)
		}
	}
}
