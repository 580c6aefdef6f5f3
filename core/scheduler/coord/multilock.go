package coord

import (
	"slices"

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
	id       string
	locks    []wire.Key
	missing  int // number of locks still needed
	acquired bool
}

func (e MultiAcquire) apply(m *Machine) {
	locks := slices.Clone(e.Locks)
	slices.Sort(locks)
	locks = slices.Compact(locks)
	switch {
	case e.Need < 1 || e.Need > len(locks):
		m.refuse(e.Ticket, "ValueError", "multi-lock: cannot acquire %d of %d locks: must request at least 1 and at most all of them", e.Need, len(locks))
		return
	case m.multiLocks[e.ID] != nil:
		m.refuse(e.Ticket, "ValueError", "multi-lock %s is already acquired or waiting; release it first", e.ID)
		return
	}
	slices.SortStableFunc(locks, func(a, b wire.Key) int { return len(m.locks[a]) - len(m.locks[b]) })
	r := &multiLock{Caller: e.Caller, id: e.ID, locks: locks, missing: e.Need}
	m.multiLocks[r.id] = r
	m.addHolding(r.Owner, r)
	for _, l := range locks {
		m.locks[l] = append(m.locks[l], r)
		if len(m.locks[l]) == 1 {
			r.missing--
		}
	}
	if r.missing <= 0 {
		r.grant(m)
		return
	}
	m.wait(e.Caller, r)
}

// grant responds to the request and withdraws from the locks it no longer needs: any
// lock where it is not first in line, and any free locks beyond the number requested.
func (r *multiLock) grant(m *Machine) {
	r.acquired = true
	m.doneWaiting(r.Ticket)
	m.ok(r.Ticket)
	surplus := -r.missing
	var keep, quit []wire.Key
	for _, l := range slices.Backward(r.locks) {
		first := m.locks[l][0] == r
		if first && surplus <= 0 {
			keep = append(keep, l)
			continue
		}
		if first {
			surplus--
		}
		quit = append(quit, l)
	}
	r.locks, r.missing = keep, 0
	for _, l := range quit {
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
		if next.missing--; next.missing <= 0 {
			next.grant(m)
		}
	}
}

func (r *multiLock) release(m *Machine) {
	delete(m.multiLocks, r.id)
	locks := r.locks
	r.locks, r.acquired = nil, true
	for _, l := range locks {
		r.leaveLock(m, l)
	}
}

func (e MultiRelease) apply(m *Machine) {
	r := m.multiLocks[e.ID]
	if r == nil || !r.acquired {
		m.refuse(e.Ticket, "KeyError", "multi-lock %s is not acquired: it was already released, or its holder was presumed dead", e.ID)
		return
	}
	m.removeHolding(r.Owner, r)
	r.release(m)
	m.ok(e.Ticket)
}

func (r *multiLock) removeWaiter(m *Machine, _ Ticket) {
	m.removeHolding(r.Owner, r)
	r.release(m)
}

func (r *multiLock) ownerLost(m *Machine, _ Owner) {
	if m.waiting[r.Ticket] != nil {
		m.failWaits([]Ticket{r.Ticket})
		return
	}
	r.release(m)
}

func (r *multiLock) sortKey() string { return "request " + r.id }
