package coord

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// MultiAcquire waits until Need of the given locks are free and acquires them atomically.
// ID identifies the request until MultiRelease.
type MultiAcquire struct {
	Caller
	Locks []wire.Key
	ID    string
	Need  int
}

// MultiRelease releases the locks acquired by a request.
type MultiRelease struct {
	Caller
	ID string
}

// multiLock is a request that is queued on several locks. It holds each lock for which it
// is at the head of the queue.
type multiLock struct {
	Caller
	id        string
	locks     []wire.Key
	missing   int // number of locks still needed
	acquired  bool
	wanted    []wire.Key // set instead of locks while the request is kept out of the queues
	unclaimed bool       // recovered, and its holder has not been heard from
}

func (e MultiAcquire) apply(m *Machine) {
	locks := slices.Clone(e.Locks)
	slices.Sort(locks)
	locks = slices.Compact(locks)

	old := m.multiLocks[e.ID]
	switch {
	case e.Need < 1 || e.Need > len(locks):
		m.refuse(e.Ticket, "ValueError",
			"multi-lock: cannot acquire %d of %d locks: must request at least 1 and at most all of them",
			e.Need, len(locks))
		return
	case old == nil:
	case old.unclaimed && m.recovery.awaitsClaims: // the journal may lack its release
		old.unlock(m)
	case old.acquired && old.Request == e.Request && e.Request != Request{}:
		old.renew(m, e.Caller)
		m.reply(Reply{Ticket: e.Ticket, OK: true, Locks: old.locks})
		return
	default:
		m.refuse(e.Ticket, "ValueError", "multi-lock %s is already acquired or waiting; release it first", e.ID)
		return
	}

	r := &multiLock{Caller: e.Caller, id: e.ID, wanted: locks, missing: e.Need}
	m.multiLocks[r.id] = r
	m.addHolding(r.Owner, r)

	if !m.recovery.awaitsClaims {
		r.enqueue(m)
	}
	if !r.acquired {
		m.wait(e.Caller, r)
	}
}

// enqueue adds r to the queues of the locks it wants, and grants it if enough are free.
func (r *multiLock) enqueue(m *Machine) {
	r.locks = r.wanted
	r.wanted = nil
	slices.SortStableFunc(r.locks, func(a, b wire.Key) int { return len(m.locks[a]) - len(m.locks[b]) })

	for _, l := range r.locks {
		m.locks[l] = append(m.locks[l], r)
		if len(m.locks[l]) == 1 {
			r.missing--
		}
	}

	if r.missing <= 0 {
		r.grant(m)
	}
}

// addHeldMultiLock adds a multi-lock that an earlier scheduler granted. Its locks must be free.
func (m *Machine) addHeldMultiLock(r *multiLock) {
	r.acquired = true
	m.multiLocks[r.id] = r
	m.addHolding(r.Owner, r)
	for _, l := range r.locks {
		m.locks[l] = append(m.locks[l], r)
	}
	r.record(m)
}

// renew assigns an acquired multi-lock to the connection on which its holder was last heard from.
func (r *multiLock) renew(m *Machine, c Caller) {
	changed := r.Owner.recorded() != c.Owner.recorded()
	m.removeHolding(r.Owner, r)
	r.Caller = c
	r.unclaimed = false
	m.addHolding(r.Owner, r)
	if changed {
		r.record(m)
	}
}

// grant responds to the request and withdraws from the locks it no longer needs: any
// lock where it is not first in line, and any free locks beyond the number requested.
func (r *multiLock) grant(m *Machine) {
	r.acquired = true
	m.doneWaiting(r.Ticket)

	surplus := -r.missing
	var keep, unneeded []wire.Key
	for _, l := range slices.Backward(r.locks) {
		first := m.locks[l][0] == r
		if first && surplus <= 0 {
			keep = append(keep, l)
			continue
		}
		if first {
			surplus--
		}
		unneeded = append(unneeded, l)
	}

	r.locks = keep
	r.missing = 0
	r.record(m)
	m.reply(Reply{Ticket: r.Ticket, OK: true, Locks: keep})

	for _, l := range unneeded {
		r.leaveLock(m, l)
	}
}

// leaveLock removes r from one lock's queue, which may pass the lock to the next request.
func (r *multiLock) leaveLock(m *Machine, l wire.Key) {
	users := m.locks[l]
	first := users[0] == r

	users = slices.DeleteFunc(users, func(x *multiLock) bool { return x == r })
	if len(users) == 0 {
		delete(m.locks, l)
		return
	}
	m.locks[l] = users

	if !first {
		return
	}

	if next := users[0]; !next.acquired {
		next.missing--
		if next.missing <= 0 {
			next.grant(m)
		}
	}
}

func (r *multiLock) release(m *Machine) {
	delete(m.multiLocks, r.id)
	if r.acquired {
		remove(m, record.MultiLocks, r.id)
	}

	locks := r.locks
	r.locks = nil
	r.acquired = true

	for _, l := range locks {
		r.leaveLock(m, l)
	}
}

// unlock releases r on behalf of an owner that keeps its other holdings.
func (r *multiLock) unlock(m *Machine) {
	m.removeHolding(r.Owner, r)
	r.release(m)
}

func (e MultiRelease) apply(m *Machine) {
	id := lockID{id: e.ID}
	if r := m.multiLocks[e.ID]; r != nil && r.acquired {
		r.unlock(m)
	} else if !m.grantMayBeLost(id) {
		m.refuse(e.Ticket, "KeyError", "multi-lock %s is not acquired: %s",
			e.ID, m.withCrashHint("it was already released, or its holder was presumed dead"))
		return
	}

	if m.recovery.awaitsClaims {
		m.released.add(id, released)
	}
	m.ok(e.Ticket)
}

func (r *multiLock) removeWaiter(m *Machine, _ Ticket) { r.unlock(m) }

func (r *multiLock) ownerLost(m *Machine, _ Owner) {
	if !r.acquired {
		m.failWaits([]Ticket{r.Ticket})
		return
	}
	r.release(m)
}

func (r *multiLock) sortKey() string { return "request " + r.id }
