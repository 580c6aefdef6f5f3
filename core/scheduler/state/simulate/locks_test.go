package simulate

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

// Programs compete for one lock. It must never have two holders, even across crashes, and every
// request must get a response, even if a holder is killed.

var lockName = wire.StrKey("lock")

// lockRequest is a request that its client repeats until it gets a response.
type lockRequest struct {
	client *client
	event  func(coord.Caller) coord.Event
	then   func(ok bool)
}

// useLock acquires the lock, holds it for a while, and releases it.
func (c *client) useLock() {
	if c.usesLock {
		return
	}
	c.usesLock = true

	w := c.world
	lease := fmt.Sprint(c.id, "-", w.now)
	register := func(by coord.Caller) coord.Event { return coord.SemaphoreRegister{Caller: by, Name: lockName, Max: 1} }
	acquire := func(by coord.Caller) coord.Event {
		return coord.SemaphoreAcquire{Caller: by, Name: lockName, Lease: lease}
	}

	removals := c.removals
	c.requestLock(register, func(bool) {
		c.requestLock(acquire, func(ok bool) {
			if ok && c.removals == removals { // a removed client has lost its locks
				c.holdLock()
			}
			w.after(w.between(0, time.Second), func() { c.post(func() { c.releaseLock(lease) }) })
		})
	})
}

func (c *client) holdLock() {
	w := c.world
	if w.lockHolder != nil {
		w.fail("", "%s acquires the lock while %s holds it", c.id, w.lockHolder.id)
	}

	w.lockHolder = c
	w.stats.Locks++
}

func (c *client) releaseLock(lease string) {
	if c.world.lockHolder == c {
		c.world.lockHolder = nil
	}

	release := func(by coord.Caller) coord.Event {
		return coord.SemaphoreRelease{Caller: by, Name: lockName, Lease: lease}
	}
	c.requestLock(release, func(bool) { c.usesLock = false })
}

func (c *client) requestLock(event func(coord.Caller) coord.Event, then func(ok bool)) {
	r := &lockRequest{client: c, event: event, then: then}
	c.world.after(c.world.delay(), func() { c.world.scheduler.handleLockRequest(r) })
}

func (s *scheduler) handleLockRequest(r *lockRequest) {
	s.lockRequests = append(s.lockRequests, r)

	reply := func(a coord.Reply) {
		respond := func() {
			s.lockRequests = slices.DeleteFunc(s.lockRequests, func(x *lockRequest) bool { return x == r })
			r.then(a.OK)
		}
		if a.Unsynced {
			s.session.AfterSync(respond)
		} else {
			respond()
		}
	}

	s.do("lock request of "+r.client.id, func() {
		if s.session.Client(r.client.id) == nil {
			reply(coord.Reply{Unsynced: true}) // a crash could still undo its removal
			return
		}

		caller := coord.Caller{Owner: coord.Owner{Client: r.client.id}}
		s.session.SubmitRequest(caller, session.CoordinationRequest{Make: r.event}, reply)
	})
}

// repeatLockRequests resends the requests that a crash interrupted.
func (s *scheduler) repeatLockRequests() {
	for _, r := range s.lockRequests {
		r.client.requestLock(r.event, r.then)
	}
	s.lockRequests = nil
}
