package state

import "github.com/gdask/gdask/sdk/wire"

func (m *Machine) getOrCreateTask(k wire.Key) *Task {
	t := m.tasks.Get(k)
	if t == nil {
		t = m.tasks.Add(k)
		t.Key = k
	}
	return t
}

// freeKeys handles a free-keys message.
func (m *Machine) freeKeys(e *wire.FreeKeys) {
	for _, k := range e.Keys {
		if e.Generation == 0 || m.hasGeneration(k, e.Generation) {
			m.freeKey(k, e.StimulusID)
		}
	}
}

// reportNotHeld corrects a scheduler that takes this worker for a holder. That happens if its
// free-keys crosses the worker's add-keys, and the key is computed again meanwhile.
func (m *Machine) reportNotHeld(keys NotHeld) {
	for _, k := range keys {
		if t := m.tasks.Get(k); t == nil || !t.HoldsValue() {
			m.out.Send = append(m.out.Send, &wire.ReleaseWorkerData{Key: k, StimulusID: "not-held"})
		}
	}
}

// freeKey cancels or releases a task that the scheduler no longer needs on this worker,
// regardless of its state.
func (m *Machine) freeKey(k wire.Key, stimulus string) {
	t := m.tasks.Get(k)
	if t == nil {
		return
	}
	if t.State == Memory && m.reportFreedKeys {
		m.out.Send = append(m.out.Send, &wire.ReleaseWorkerData{Key: k, StimulusID: stimulus})
	}

	t.replicaWanted = false
	t.freed = t.Running()
	m.cancel(t)
}

// cancel releases a task. If it is running or in flight, it stays in the Cancelled state
// until that completes.
func (m *Machine) cancel(t *Task) {
	t.replacement = nil

	switch t.State {
	case Executing, LongRunning:
		m.abandonedRunOf(t)
		m.dropInputs(t)
		t.previous = t.State
		t.foreign = t.offered
		m.setState(t, Cancelled)
		m.out.Cancel = append(m.out.Cancel, t.Key)
	case Flight:
		if t.dependents > 0 { // still needed by a dependent
			return
		}
		t.previous = Flight
		m.setState(t, Cancelled)
	case Resumed:
		if t.next == Fetch && t.dependents > 0 {
			return
		}
		m.dropInputs(t)
		m.setState(t, Cancelled)
	case Cancelled:
	case Fetch, Missing:
		if t.dependents == 0 {
			m.release(t)
		}
	default:
		m.release(t)
	}
}

// release discards a task's state. The task itself is kept as long as it has dependents.
func (m *Machine) release(t *Task) {
	if t.queue != nil {
		t.queue.remove(t)
	}

	m.stopFetch(t)
	m.dropInputs(t)

	if t.State == Memory {
		m.removeValue(t)
		if t.Actor {
			m.out.EndedActors = append(m.out.EndedActors, t.Data)
		}
	}

	t.Data = nil
	t.Msg = nil
	t.Failure = nil
	t.replicaWanted = false
	t.Actor = false
	t.sendFailures = 0
	m.setState(t, Released)
	m.forget(t)

	if t.State == Released && t.hasWaiters() {
		m.ensureFetch(t, nil, &t.priority)
	}
}

// hasWaiters reports whether any task is waiting for t.
func (t *Task) hasWaiters() bool {
	for _, w := range t.waiters {
		if !w.outdated() {
			return true
		}
	}
	return false
}

func (m *Machine) forget(t *Task) {
	if t.State != Released || t.dependents != 0 {
		return
	}

	if removed := m.tasks.Remove(t); removed {
		m.setState(t, Forgotten)
		t.waiters = nil
	}
}

// dropInputs releases t's references to its inputs. Inputs that have arrived are kept
// until the scheduler frees them; pending fetches that are no longer needed are
// abandoned.
func (m *Machine) dropInputs(t *Task) {
	t.unpinInputs()

	deps := t.Deps
	t.Deps = nil

	for _, dep := range deps {
		dep.dependents--
		if dep.dependents == 0 {
			m.markUnneeded(dep)
		}
		if dep.dependents > 0 || dep.replicaWanted {
			continue
		}

		switch dep.State {
		case Fetch, Missing:
			m.release(dep)
		case Flight:
			dep.previous = Flight
			m.setState(dep, Cancelled)
		case Resumed:
			if dep.next == Fetch {
				m.setState(dep, Cancelled)
			}
		case Released:
			m.forget(dep)
		}
	}
}

// removeReplicas removes replicas, except for actors and inputs of local tasks. It
// reports the ones it keeps to the scheduler.
func (m *Machine) removeReplicas(e *wire.RemoveReplicas) {
	var kept []wire.Key
	for _, k := range e.Keys {
		t := m.tasks.Get(k)
		switch {
		case t == nil:
		case t.State == Memory && (t.dependents > 0 || t.Actor):
			kept = append(kept, k)
		case t.State == Memory:
			m.out.Send = append(m.out.Send, &wire.ReleaseWorkerData{Key: k, StimulusID: e.StimulusID})
			m.release(t)
		case t.isScatteredOver() && t.State == Cancelled:
			m.out.Send = append(m.out.Send, &wire.ReleaseWorkerData{Key: k, StimulusID: e.StimulusID})
			t.replacement = nil
		case t.isScatteredOver():
			kept = append(kept, k)
		case t.replicaWanted: // still fetched if a task needs it
			t.replicaWanted = false
			m.cancel(t)
		}
	}

	if len(kept) > 0 {
		m.sendAddKeys(kept, e.StimulusID)
	}
}
