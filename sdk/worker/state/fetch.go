package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// ensureFetch starts fetching an input if it is not being fetched already. The addresses
// are the holders named by the scheduler, or nil if it named none this time.
func (m *Machine) ensureFetch(dep *Task, addresses []string, priority *Priority) {
	switch dep.State {
	case Released, Error:
		dep.priority = *priority
		dep.Failure = nil
		m.setWhoHas(dep, addresses)
		m.toFetch(dep)

	case Missing:
		m.addWhoHas(dep, addresses)
		if len(dep.whoHas) > 0 {
			m.stopMissing(dep)
			m.toFetch(dep)
		}

	case Fetch:
		knownHolders := len(dep.whoHas)
		m.addWhoHas(dep, addresses)
		moreUrgent := priority.less(&dep.priority)
		if !moreUrgent && len(dep.whoHas) == knownHolders {
			return
		}
		if moreUrgent {
			dep.priority = *priority
		}

		m.copies.fetching--
		m.toFetch(dep) // requeue with the new holders and priority

	case Cancelled:
		if dep.previous == Flight {
			m.setState(dep, Flight)
			return
		}
		dep.next = Fetch
		m.setState(dep, Resumed)
		m.setWhoHas(dep, addresses)
	}
}

// toFetch queues a request at each peer that holds the value. If there are none, the task
// becomes Missing.
func (m *Machine) toFetch(t *Task) {
	if len(t.whoHas) == 0 {
		m.toMissing(t)
		return
	}

	m.setState(t, Fetch)
	t.epoch++
	m.copies.fetching++

	for _, p := range t.whoHas {
		p.addRequest(t)
	}
}

func (m *Machine) toMissing(t *Task) {
	m.setState(t, Missing)
	m.copies.missing++
	m.copies.keysToLocate = append(m.copies.keysToLocate, t.Key)
}

func (m *Machine) stopMissing(t *Task) {
	m.copies.missing--
	m.setState(t, Released)
}

// stopFetch stops locating a value and cancels its queued fetch.
func (m *Machine) stopFetch(t *Task) {
	switch t.State {
	case Fetch:
		m.copies.fetching--
		m.setState(t, Released)
	case Missing:
		m.stopMissing(t)
	}
	m.setWhoHas(t, nil)
}

func (m *Machine) setWhoHas(t *Task, addresses []string) {
	for _, p := range t.whoHas {
		p.values--
	}
	t.whoHas = nil
	m.addWhoHas(t, addresses)
}

func (m *Machine) addWhoHas(t *Task, addresses []string) {
	for _, a := range addresses {
		if a == m.config.Address {
			continue
		}

		p := m.getOrCreatePeer(a)
		if slices.Contains(t.whoHas, p) {
			continue
		}
		p.values++

		if t.whoHas == nil {
			t.whoHas = p.alone
			continue
		}
		t.whoHas = append(t.whoHas, p)
	}
}

func (m *Machine) removeHolder(t *Task, p *peer) {
	switch i := slices.Index(t.whoHas, p); {
	case i < 0:
		return
	case len(t.whoHas) == 1:
		t.whoHas = nil // the slice may be shared, so do not modify it
	default:
		t.whoHas = slices.Delete(t.whoHas, i, i+1)
	}
	p.values--
}

// handleGathered handles a peer's response.
func (m *Machine) handleGathered(e *Gathered) {
	p := m.getOrCreatePeer(e.Peer)
	if p.inFlight {
		p.inFlight = false
		m.copies.inFlight--
		m.copies.inFlightBytes -= p.inFlightBytes
	}

	m.recordTransfer(e)
	for i := range e.Items {
		m.storeCopy(&e.Items[i], p)
	}

	for _, k := range e.Keys {
		if t := m.tasks.Get(k); t != nil && t.source == p {
			m.copyFailed(t, p, e)
		}
	}

	switch {
	case e.Busy && !p.busy:
		p.busy = true
		m.out.Timers = append(m.out.Timers, Timer{After: m.config.BusyRetry, Event: &PeerRetry{Peer: p.address}})
	case e.Err != nil:
		m.removePeer(p.address)
	}
	m.reportCopies()
}

// storeCopy handles one value in a peer's response.
func (m *Machine) storeCopy(item *Item, p *peer) {
	t := m.tasks.Get(item.Key)
	if t == nil || t.source != p || t.foreign { // copyFailed handles a foreign transfer
		m.discardCopy(item)
		return
	}
	t.source = nil

	switch {
	case t.State == Cancelled && t.previous == Flight:
		m.discardCopy(item)
		m.release(t)
	case t.State == Resumed && t.previous == Flight && item.Err == nil:
		m.storeItem(t, item)
		m.sendFinished(t, nil)
	case t.State == Resumed && t.previous == Flight:
		m.setWhoHas(t, nil)
		m.toWaiting(t, t.Msg)
	case t.State == Flight && item.Err == nil:
		m.storeItem(t, item)
		m.copies.newCopies = append(m.copies.newCopies, t.Key)
	case t.State == Flight: // the peer cannot send it
		m.removeHolder(t, p)
		m.setState(t, Released)
		t.sendFailures++
		if (item.Permanent || t.sendFailures >= maxSendFailures) && len(t.whoHas) == 0 {
			m.failWaiters(t, item)
			return
		}
		m.toFetch(t)
	default: // a client scattered the value in the meantime
		m.discardCopy(item)
	}
}

// discardCopy frees an unneeded value if it is in a program host.
func (m *Machine) discardCopy(item *Item) {
	if item.Hosted {
		m.out.FreedValues = append(m.out.FreedValues, item.Data)
	}
}

// maxSendFailures is the number of times holders may fail to send a value before the
// tasks waiting for it fail.
const maxSendFailures = 3

// failWaiters fails the tasks waiting for a value that no holder can send. The reports
// name the value, so that a gdask scheduler can run the tasks on a holder instead. If the
// scheduler itself requested a replica, it is sent a task-erred message for the value's
// key, as in Dask.
func (m *Machine) failWaiters(t *Task, item *Item) {
	failure := &Failure{Text: item.Err.Error(), Exception: wire.StringOpaque(item.Err.Error()), Input: t.Key}
	if p, ok := item.Err.(wire.Pickler); ok {
		failure.Exception = wire.BytesOpaque(p.Pickle())
	}

	if t.replicaWanted {
		m.sequence++
		m.out.Send = append(m.out.Send, &wire.TaskErred{
			Key:           t.Key,
			RunID:         -1,
			Status:        "error",
			StimulusID:    fmt.Sprintf("copy-failed-%v", m.sequence),
			ExceptionText: failure.Text,
			Exception:     failure.Exception,
		})
	}

	t.replicaWanted = false
	t.sendFailures = 0
	waiting := t.waiters
	t.waiters = nil

	t.dependents++ // keep t alive until all waiters have failed
	for _, w := range waiting {
		if !w.outdated() {
			m.fail(w.task, failure, nil)
		}
	}
	t.dependents--
	m.forget(t)
}

// reportCopies reports all new replicas to the scheduler in one message.
func (m *Machine) reportCopies() {
	if len(m.copies.newCopies) > 0 {
		m.sendAddKeys(m.copies.newCopies, "")
		m.copies.newCopies = nil
	}
}

// copyFailed handles a key that was requested from a peer but not received.
func (m *Machine) copyFailed(t *Task, p *peer, e *Gathered) {
	foreign := t.foreign
	t.source = nil
	t.foreign = false

	if !e.Busy && !foreign {
		m.removeHolder(t, p)
	}

	switch {
	case t.State == Cancelled && t.previous == Flight:
		m.release(t)
	case t.State == Resumed && t.previous == Flight:
		m.setWhoHas(t, nil)
		m.toWaiting(t, t.Msg)
	case t.State == Flight:
		m.setState(t, Released)
		m.toFetch(t)
		if e.Busy && len(t.whoHas) == 1 {
			// The scheduler may know of other holders by now.
			m.copies.keysToLocate = append(m.copies.keysToLocate, t.Key)
		}
	}
}

// acquireReplicas starts fetching the replicas that the scheduler requested.
func (m *Machine) acquireReplicas(e *wire.AcquireReplicas) {
	for i := range e.WhoHas {
		t := m.taskFor(e.WhoHas[i].Key, wire.GenerationAt(e.Generations, i))
		if t.State == Memory || t.queued() || t.State == Executing || t.State == LongRunning {
			continue
		}

		t.replicaWanted = true
		m.copies.replicas = true
		if n := sizeOf(e.Nbytes, i, t.Key); n > 0 {
			t.Nbytes = n
		}

		m.sequence++
		priority := Priority{1, 0, 0, m.sequence} // after all task inputs
		m.ensureFetch(t, e.WhoHas[i].Addresses, &priority)
	}
}

// refreshWhoHas handles the scheduler's response listing the holders of missing values.
func (m *Machine) refreshWhoHas(e *wire.RefreshWhoHas) {
	for i := range e.WhoHas {
		t := m.tasks.Get(e.WhoHas[i].Key)
		if t == nil {
			continue
		}

		switch t.State {
		case Flight:
			m.addWhoHas(t, e.WhoHas[i].Addresses)
			if e.StimulusID == wire.SilentHolderStimulus && !slices.Contains(e.WhoHas[i].Addresses, t.source.address) {
				m.out.Abandon = append(m.out.Abandon, t.source.address)
			}
		case Fetch, Missing:
			t.generation = cmp.Or(wire.GenerationAt(e.Generations, i), t.generation) // a scatter may have replaced the value
			m.stopFetch(t)
			m.setWhoHas(t, e.WhoHas[i].Addresses)
			if len(t.whoHas) > 0 {
				m.toFetch(t)
				continue
			}

			m.setState(t, Missing) // until the next FindMissing
			m.copies.missing++
		}
	}
}

func (m *Machine) findMissing() {
	if m.copies.missing == 0 {
		return
	}

	m.copies.keysToLocate = m.copies.keysToLocate[:0]
	for t := range m.tasks.All() {
		if t.State == Missing {
			m.copies.keysToLocate = append(m.copies.keysToLocate, t.Key)
		}
	}
	slices.Sort(m.copies.keysToLocate)
}
