package coord

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// As in Dask, a Lock is a semaphore with a single lease. When the lease is released,
// grant passes it to the longest-waiting caller.

// SemaphoreRegister creates a semaphore or joins an existing one. An unnamed owner's
// lease expires Timeout after its last refresh; 0 means it never expires. Expiry is
// suspended while the owner's process may be unable to refresh the lease. See
// Tick.UnresponsiveHosts.
type SemaphoreRegister struct {
	Caller
	Name    wire.Key
	Max     int
	Timeout time.Duration
}

// SemaphoreAcquire waits for a lease. It is safe to retry with the same lease ID.
type SemaphoreAcquire struct {
	Caller
	Name  wire.Key
	Lease string
}

// SemaphoreRelease releases a lease. Releasing a lease that has already ended is an error
// only if Strict is set. It is always an error if the lease was lost in a restart.
type SemaphoreRelease struct {
	Caller
	Name   wire.Key
	Lease  string
	Strict bool
}

// SemaphoreRefresh extends leases. The response lists any that have been lost.
type SemaphoreRefresh struct {
	Caller
	Name   wire.Key
	Leases []string
}

// SemaphoreValue queries the number of active leases.
type SemaphoreValue struct {
	Caller
	Name wire.Key
}

// SemaphoreClose deletes a semaphore and its leases. Waiting callers receive an error.
type SemaphoreClose struct {
	Caller
	Name wire.Key
}

type semaphore struct {
	name        wire.Key
	max         int
	timeout     time.Duration
	users       map[Owner]struct{} // registered owners
	leases      map[string]*lease
	waiting     fifo[waiter]
	waitingFor  map[string]Ticket // waiting requests, by lease ID
	unusedSince clock.Time
	vacated     []string // leases that timed out, for as long as nobody has taken their place

	acquired, released int64
	averageWait        time.Duration // moving average; the latest wait has a weight of one half
}

type lease struct {
	id        string
	owner     Owner
	until     clock.Time // expiry time; zero if the lease lasts as long as its owner
	request   Request    // the request that acquired it
	ticket    Ticket     // the latest response to that request
	lost      bool       // its holder carried on while the scheduler did not know of it
	lapsed    bool       // it was reinstated after someone else may have taken its place
	unclaimed bool       // recovered, and its holder has not been heard from
}

// defaultLeaseTimeout is Dask's default, which applies until a semaphore's own is known.
const defaultLeaseTimeout = 30 * time.Second

type waiter struct {
	Caller
	lease string
	since clock.Time
}

func (e SemaphoreRegister) apply(m *Machine) {
	s := m.semaphores[e.Name]
	switch {
	case e.Max < 1:
		m.refuse(e.Ticket, "ValueError", "semaphore %s: invalid max leases %d: must be at least 1", e.Name, e.Max)
		return
	case s == nil:
		s = m.addSemaphore(e.Name, e.Max, e.Timeout)
	case s.idle(), s.max == 0:
		s.max = e.Max
		s.timeout = e.Timeout
	case s.max != e.Max:
		m.refuse(e.Ticket, "ValueError", "Inconsistent max leases: %d, expected: %d", e.Max, s.max)
		return
	}

	s.addUser(m, e.Owner.identity())
	m.ok(e.Ticket)
}

func (m *Machine) addSemaphore(name wire.Key, limit int, timeout time.Duration) *semaphore {
	s := &semaphore{
		name:        name,
		max:         limit,
		timeout:     timeout,
		unusedSince: m.now,
		users:       map[Owner]struct{}{},
		leases:      map[string]*lease{},
		waitingFor:  map[string]Ticket{},
	}
	m.semaphores[name] = s
	return s
}

func (s *semaphore) addUser(m *Machine, o Owner) {
	if _, known := s.users[o]; !known {
		s.users[o] = struct{}{}
		m.addHolding(o, s)
		s.record(m)
	}
}

func (e SemaphoreAcquire) apply(m *Machine) {
	s := m.semaphores[e.Name]
	if s == nil || s.max == 0 {
		m.refuse(e.Ticket, "RuntimeError", "Semaphore or Lock `%s` not known. Create it again: %s",
			e.Name, m.withCrashHint("it was closed"))
		return
	}
	s.unusedSince = m.now

	l := s.leases[e.Lease]
	if l != nil && l.unclaimed && m.recovery.awaitsClaims {
		// The recovered lease may have passed to another holder since it was recorded.
		s.releaseLease(m, e.Lease, expired)
	} else if l != nil {
		// The caller is retrying after a lost response.
		l.ticket = e.Ticket
		s.renew(m, l, e.Owner)
		m.ok(e.Ticket)
		return
	}

	s.cancelPreviousWait(m, e.Lease)
	s.waiting.push(waiter{Caller: e.Caller, lease: e.Lease, since: m.now})
	s.waitingFor[e.Lease] = e.Ticket
	m.addHolding(e.Owner, s)
	s.grant(m)

	if s.waiting.isLast(func(w waiter) bool { return w.Ticket == e.Ticket }) {
		m.wait(e.Caller, s)
	}
}

// cancelPreviousWait cancels an earlier request for the same lease, whose caller is no
// longer waiting.
func (s *semaphore) cancelPreviousWait(m *Machine, id string) {
	t, ok := s.waitingFor[id]
	if !ok {
		return
	}

	wasWaiting := m.stopWaiting(t)
	if wasWaiting {
		m.reply(Reply{Ticket: t, TimedOut: true})
	}
}

// grant hands out free leases to waiting callers in FIFO order.
func (s *semaphore) grant(m *Machine) {
	for s.waiting.len() > 0 && len(s.leases) < s.max && !m.recovery.awaitsClaims {
		w := s.waiting.pop()
		delete(s.waitingFor, w.lease)
		m.removeHolding(w.Owner, s)
		s.addLease(m, &lease{id: w.lease, request: w.Request, ticket: w.Ticket}, w.Owner)
		s.acquired++
		s.recordWait(m, w)
		m.doneWaiting(w.Ticket)
		m.ok(w.Ticket)
	}
}

func (s *semaphore) recordWait(m *Machine, w waiter) {
	s.averageWait = (s.averageWait + m.now.Sub(w.since)) / 2
}

func (s *semaphore) addLease(m *Machine, l *lease, o Owner) {
	s.leases[l.id] = l
	s.renew(m, l, o)

	if len(s.leases)+len(s.vacated) > s.max {
		s.vacated = nil
	}
}

// takeVacated removes a lease from s.vacated, and reports whether it was there.
func (s *semaphore) takeVacated(id string) bool {
	i := slices.Index(s.vacated, id)
	if i >= 0 {
		s.vacated = slices.Delete(s.vacated, i, i+1)
	}
	return i >= 0
}

// renew assigns a lease to o and resets its expiry. A lease owned by a client session
// does not need refreshing; it is released when the session closes.
func (s *semaphore) renew(m *Machine, l *lease, o Owner) {
	if l.owner != (Owner{}) {
		m.removeHolding(l.owner, s)
	}

	changed := l.owner == (Owner{}) || l.owner.recorded() != o.recorded()
	l.owner = o.identity()
	l.until = 0
	l.unclaimed = false

	if changed {
		s.recordLease(m, l)
	}

	m.addHolding(o, s)
	if o.Client == "" && s.timeout > 0 {
		l.until = m.now.Add(s.timeout)
	}
}

// shortenLeases makes the leases of a lost connection expire within two refresh
// intervals. An owner that is still alive will refresh them over another connection.
func (s *semaphore) shortenLeases(m *Machine, o Owner) {
	soon := m.now.Add(2 * s.timeout / 5)
	for _, l := range s.leases {
		if l.owner == o && l.until.After(soon) {
			l.until = soon
		}
	}
}

// tieLeases makes an owner's leases end with it, instead of expiring.
func (s *semaphore) tieLeases(o Owner) {
	for _, l := range s.leases {
		if l.owner == o {
			l.until = 0
		}
	}
}

func (e SemaphoreRelease) apply(m *Machine) {
	id := lockID{e.Name, e.Lease}
	s := m.semaphores[e.Name]
	wasVacant := s != nil && s.takeVacated(e.Lease)
	reportsExpiry := e.Request != Request{} && !wasVacant // Dask's own clients expect no error

	switch {
	case s != nil && s.leases[e.Lease] != nil:
		lost := s.leases[e.Lease].lost || (reportsExpiry && s.leases[e.Lease].lapsed)
		s.releaseLease(m, e.Lease, released)
		s.grant(m)
		if lost {
			m.refuse(e.Ticket, "RuntimeError",
				"semaphore or lock %s: lease %s was not held all along, so others may have held it too: %s",
				e.Name, e.Lease, m.withCrashHint("it expired"))
			return
		}
	case m.grantMayBeLost(id): // nothing has been granted since the restart, so it was held all along
		m.released.add(id, released)
	case e.Strict || m.released.reasons[id] == unknown,
		reportsExpiry && s != nil && m.released.reasons[id] == expired:
		m.refuse(e.Ticket, "RuntimeError", "semaphore or lock %s: lease %s does not exist: %s",
			e.Name, e.Lease, m.withCrashHint("it was already released, or its holder was presumed dead"))
		return
	default:
		m.logf("released unknown lease %s of %s: it was already released, or was not refreshed in time", e.Lease, e.Name)
		m.released.add(id, released)
	}

	m.ok(e.Ticket)
}

func (s *semaphore) releaseLease(m *Machine, id string, reason releaseReason) {
	m.removeHolding(s.leases[id].owner, s)
	delete(s.leases, id)
	remove(m, record.Leases, record.LeaseKey(s.name, id))
	m.released.add(lockID{s.name, id}, reason)
	s.released++
	s.unusedSince = m.now
}

func (e SemaphoreRefresh) apply(m *Machine) {
	reply := Reply{Ticket: e.Ticket, OK: true}
	s := m.semaphores[e.Name]
	if s != nil {
		s.expireLeases(m)
	}

	for _, id := range e.Leases {
		switch reason := m.released.reasons[lockID{e.Name, id}]; {
		case s != nil && s.leases[id] != nil:
			s.renew(m, s.leases[id], e.Owner)
		case m.grantMayBeLost(lockID{e.Name, id}): // for Dask's clients, a refresh is the claim
			s = m.recreateSemaphore(e.Name, 0, defaultLeaseTimeout)
			s.addLease(m, &lease{id: id}, e.Owner)
		case s == nil, reason == released: // a release can overtake a refresh
			reply.Lost = append(reply.Lost, id)
		case s.waiting.len() == 0 && len(s.leases) < s.max, e.Owner.Client == "" && s.timeout > 0:
			// The lease expired. Reinstate it if a lease is still free, or if the holder
			// is a Dask client, which carries on regardless. Counting that lease blocks
			// new grants until the total is back under the limit.
			wasVacant := s.takeVacated(id)
			s.addLease(m, &lease{id: id, lost: reason == unknown, lapsed: !wasVacant}, e.Owner)
		default:
			reply.Lost = append(reply.Lost, id)
			m.logf("lease %s of %s was not refreshed in time and now belongs to another client", id, e.Name)
		}
	}

	m.reply(reply)
}

func (e SemaphoreValue) apply(m *Machine) {
	reply := Reply{Ticket: e.Ticket, OK: true}
	if s := m.semaphores[e.Name]; s != nil {
		reply.N = len(s.leases)
	}
	m.reply(reply)
}

func (e SemaphoreClose) apply(m *Machine) {
	if s := m.semaphores[e.Name]; s != nil {
		if n := len(s.leases); n > 0 {
			m.logf("semaphore %s closed with %d unreleased leases", s.name, n)
		}
		s.close(m)
		m.released.add(lockID{semaphore: s.name}, released)
	}
	m.ok(e.Ticket)
}

func (s *semaphore) close(m *Machine) {
	delete(m.semaphores, s.name)
	remove(m, record.Semaphores, string(s.name))
	for o := range s.users {
		m.removeHolding(o, s)
	}

	for _, id := range slices.Sorted(maps.Keys(s.leases)) {
		s.releaseLease(m, id, expired)
	}

	for _, w := range s.waiting.all() {
		m.removeHolding(w.Owner, s)
		m.doneWaiting(w.Ticket)
		m.refuse(w.Ticket, "RuntimeError", "semaphore %s was closed while waiting for a lease", s.name)
	}

	s.users = nil
	s.leases = nil
	s.waitingFor = nil
	s.waiting.clear()
}

func (s *semaphore) removeWaiter(m *Machine, t Ticket) {
	w, ok := s.waiting.remove(func(w waiter) bool { return w.Ticket == t })
	if !ok {
		return
	}
	delete(s.waitingFor, w.lease)
	s.recordWait(m, w)
	m.removeHolding(w.Owner, s)
}

// ownerLost releases the leases of a closed client session. An unnamed owner's leases are
// kept until they expire, since the owner may still be alive.
func (s *semaphore) ownerLost(m *Machine, o Owner) {
	if _, known := s.users[o]; known {
		delete(s.users, o)
		s.record(m)
	}

	var tickets []Ticket
	for _, w := range s.waiting.all() {
		if w.Owner.identity() == o {
			tickets = append(tickets, w.Ticket)
		}
	}
	m.failWaits(tickets)

	if o.Client == "" {
		s.shortenLeases(m, o)
	}

	for _, id := range slices.Sorted(maps.Keys(s.leases)) {
		switch l := s.leases[id]; {
		case l.owner != o:
		case o.Client != "" || l.until.IsZero():
			s.releaseLease(m, id, expired)
		default:
			m.addHolding(o, s)
		}
	}

	s.unusedSince = m.now
	s.grant(m)
}

// idle reports whether the semaphore has no leases, waiting callers or users.
func (s *semaphore) idle() bool { return len(s.users)+len(s.leases)+s.waiting.len() == 0 }

// extendUnresponsiveLeases keeps the leases of owners on unresponsive hosts valid for two more
// refresh intervals, so that an owner that recovers has time to refresh them.
func (s *semaphore) extendUnresponsiveLeases(m *Machine, e Tick) {
	soon := m.now.Add(2 * s.timeout / 5)
	for _, l := range s.leases {
		_, disconnected := m.disconnected[l.owner]
		isBlocked := !disconnected && slices.Contains(e.UnresponsiveHosts, l.owner.Host)
		if (isBlocked || e.AbsentHosts[l.owner.Host] == CutOff) && !l.until.IsZero() && l.until.Before(soon) {
			l.until = soon
		}
	}
}

// cleanUp releases expired leases and deletes the semaphore if it has been unused for
// UnusedLifetime.
func (s *semaphore) cleanUp(m *Machine) {
	s.expireLeases(m)
	if s.idle() && m.now.Sub(s.unusedSince) > m.c.UnusedLifetime {
		s.close(m)
	}
}

// expireLeases releases the leases that were not refreshed in time and grants them to
// waiting callers.
func (s *semaphore) expireLeases(m *Machine) {
	for _, id := range slices.Sorted(maps.Keys(s.leases)) { // sorted for deterministic log output
		if l := s.leases[id]; !l.until.IsZero() && m.now.After(l.until) {
			m.logf("lease %s of %s was not refreshed in time", id, s.name)
			s.releaseLease(m, id, expired)
			if !l.lapsed && !l.lost {
				s.vacated = append(s.vacated, id)
			}
		}
	}
	s.grant(m)
}

// SemaphoreStats holds the statistics of a semaphore.
type SemaphoreStats struct {
	Name                 string
	Max, Active, Pending int
	Acquired, Released   int64
	AveragePending       time.Duration
}

// Semaphores returns the statistics of all semaphores, sorted by name.
func (m *Machine) Semaphores() []SemaphoreStats {
	out := make([]SemaphoreStats, 0, len(m.semaphores))
	for _, s := range m.semaphores {
		out = append(out, SemaphoreStats{
			Name:           s.name.String(),
			Max:            s.max,
			Active:         len(s.leases),
			Pending:        s.waiting.len(),
			Acquired:       s.acquired,
			Released:       s.released,
			AveragePending: s.averageWait,
		})
	}

	slices.SortFunc(out, func(a, b SemaphoreStats) int { return strings.Compare(a.Name, b.Name) })
	return out
}

func (s *semaphore) sortKey() string { return "semaphore " + string(s.name) }
