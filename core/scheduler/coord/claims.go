package coord

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// A holder that acquired its lock with a Request ID claims it from each new scheduler.
// This shows that an unnamed holder is still alive. It also repairs an incomplete journal,
// which may lack both grants and releases: nothing is granted until the claims are in,
// and then the locks that nobody claimed are released.

// SemaphoreJoin is a SemaphoreAcquire that also describes the semaphore, in case an
// incomplete journal lacks it. A semaphore that has just been closed stays closed.
type SemaphoreJoin struct {
	SemaphoreAcquire
	Max     int
	Timeout time.Duration
}

// SemaphoreClaim asserts that the caller holds a lease. The response is OK if it does.
type SemaphoreClaim SemaphoreJoin

// MultiClaim asserts that the caller holds Locks. The response is OK if it does.
type MultiClaim struct {
	Caller
	Locks []wire.Key
	ID    string
}

func (e SemaphoreJoin) apply(m *Machine) {
	if e.Max > 0 && m.released.reasons[lockID{semaphore: e.Name}] == unknown {
		m.recreateSemaphore(e.Name, e.Max, e.Timeout)
	}
	e.SemaphoreAcquire.apply(m)
}

// recreateSemaphore returns the named semaphore, which it creates if necessary. A limit of
// 0 means that it is not known yet.
func (m *Machine) recreateSemaphore(name wire.Key, limit int, timeout time.Duration) *semaphore {
	s := m.semaphores[name]
	if s == nil {
		s = m.addSemaphore(name, limit, timeout)
		s.record(m)
	} else if s.max == 0 && limit > 0 {
		s.max = limit
		s.timeout = timeout
		s.record(m)
	}
	return s
}

func (e SemaphoreClaim) apply(m *Machine) {
	var l *lease
	s := m.semaphores[e.Name]
	if s != nil {
		l = s.leases[e.Lease]
	}

	switch {
	case l != nil && l.until.IsZero():
		s.renew(m, l, e.Owner)
	case l != nil: // only refreshing extends it
	case m.grantMayBeLost(lockID{e.Name, e.Lease}):
		l = &lease{id: e.Lease, request: e.Request}
		m.recreateSemaphore(e.Name, max(e.Max, 0), e.Timeout).addLease(m, l, e.Owner)
	}

	m.reply(Reply{Ticket: e.Ticket, OK: l != nil && !l.lost})
}

func (e MultiClaim) apply(m *Machine) {
	if r := m.multiLocks[e.ID]; r != nil && r.acquired && r.Request == e.Request {
		r.renew(m, e.Caller)
		m.ok(e.Ticket)
		return
	}

	locks := slices.Compact(slices.Sorted(slices.Values(e.Locks)))
	var others []*multiLock
	if r := m.multiLocks[e.ID]; r != nil {
		others = append(others, r)
	}

	for _, l := range locks {
		others = append(others, m.locks[l]...)
	}

	if !m.grantMayBeLost(lockID{id: e.ID}) || slices.ContainsFunc(others, func(r *multiLock) bool { return !r.unclaimed }) {
		m.reply(Reply{Ticket: e.Ticket})
		return
	}

	for _, r := range others { // the journal lacks their release
		if m.multiLocks[r.id] == r {
			r.unlock(m)
		}
	}

	m.addHeldMultiLock(&multiLock{Caller: e.Caller, id: e.ID, locks: locks})
	m.ok(e.Ticket)
}

// grantMayBeLost reports whether an unknown lock may be held, because its grant was not saved.
func (m *Machine) grantMayBeLost(id lockID) bool {
	return m.recovery.awaitsClaims && m.released.reasons[id] == unknown
}

// settle ends the time for claims, unless holders may have been unable to send them.
func (m *Machine) settle(e Tick) {
	r := &m.recovery
	if r.until.IsZero() {
		return
	}

	soon := m.now.Add(claimTimeout / 3)
	if len(e.UnresponsiveHosts) > 0 && soon.After(r.until) && m.now.Sub(r.at) < maxClaimTimeout {
		r.until = soon
	}
	if m.now.Before(r.until) {
		return
	}

	if r.awaitsClaims {
		remove(m, record.MissingGrants, "")
	}

	r.until = 0
	r.awaitsClaims = false
	m.releaseAll(recoveryClient)

	for _, name := range slices.Sorted(maps.Keys(m.semaphores)) {
		s := m.semaphores[name]
		for _, id := range slices.Sorted(maps.Keys(s.leases)) {
			if l := s.leases[id]; l.unclaimed && l.request != (Request{}) && l.until.IsZero() {
				m.logf("lease %s of %s was not claimed after the scheduler restarted", id, name)
				s.releaseLease(m, id, expired)
			}
		}
		s.grant(m)
	}

	m.settleMultiLocks()
}

func (m *Machine) settleMultiLocks() {
	all := slices.SortedFunc(maps.Values(m.multiLocks), func(a, b *multiLock) int {
		return cmp.Or(cmp.Compare(a.Ticket, b.Ticket), cmp.Compare(a.id, b.id))
	})
	for _, r := range all {
		switch {
		case r.unclaimed && r.Request != (Request{}):
			m.logf("multi-lock %s was not claimed after the scheduler restarted", r.id)
			r.unlock(m)
		case r.wanted != nil:
			r.enqueue(m)
		}
	}
}

// withCrashHint returns the possible reasons why something does not exist.
func (m *Machine) withCrashHint(usual string) string {
	if m.recovery.incomplete != "" {
		return fmt.Sprintf("it may have been lost when the scheduler crashed (%s)", m.recovery.incomplete)
	}
	if m.recovery.epoch > 1 {
		return usual
	}
	return usual + ", or it was lost in a crash or restart of the scheduler that left no journal"
}

// lockID identifies a lease. Without a semaphore it is a multi-lock, and without an ID it
// is the semaphore itself.
type lockID struct {
	semaphore wire.Key
	id        string
}

// releaseReason is how a lock ended.
type releaseReason uint8

const (
	unknown  releaseReason = iota
	released               // by its holder
	expired                // its holder may not know
)

// releasedLocks remembers the locks that ended most recently. This tells a late message
// about one of them from a message about a lock that another scheduler granted.
type releasedLocks struct {
	reasons map[lockID]releaseReason
	order   fifo[lockID]
}

const maxReleasedLocks = 10_000

func (e *releasedLocks) add(id lockID, reason releaseReason) {
	if e.reasons[id] == unknown {
		e.order.push(id)
	}
	e.reasons[id] = reason
	if e.order.len() > maxReleasedLocks {
		delete(e.reasons, e.order.pop())
	}
}
