package simulate

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

// Programs and tasks compete for one lock. It must never have two holders with valid leases, and every
// request must get a response, even if a holder is killed.

var lockName = wire.StrKey("lock")

const renewInterval = 300 * time.Millisecond

// lease is what a client knows about the time for which the scheduler keeps its locks.
type lease struct {
	duration, end time.Duration
	unanswered    []time.Duration // when the pending requests for a count were sent
	sessions      int
	holds         bool
	revoked       bool
}

// heartbeat keeps the connection alive, and renews the lease while the client needs it.
func (c *client) heartbeat() {
	if c.gone {
		return
	}

	w := c.world
	w.afterInBackground(renewInterval, c.heartbeat)

	ses := w.scheduler.currentSession(c, c.link)
	switch {
	case ses == nil || c.link.cut || c.frozen || (c.insideTask() && c.worker.frozen):
	case c.usesLock:
		c.requestCount()
		if w.scheduler.process.closed() && !c.route.isCut() { // the scheduler's kernel has acknowledged the last request
			c.renewLease(w.now - renewInterval)
		}
	case !c.route.isCut() && !w.scheduler.process.closed():
		ses.registered.SetLastSeen(w.clock())
	}
}

func (c *client) requestCount() {
	c.lease.unanswered = append(c.lease.unanswered, c.world.now)
	c.write(&wire.ConfirmMessages{})
}

func (c *client) renewLease(from time.Duration) {
	if c.world.now >= c.lease.end {
		c.loseLock()
	}
	c.lease.end = max(c.lease.end, from+c.lease.duration)
}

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
	if c.link != nil {
		c.requestCount()
	}

	w := c.world
	id := fmt.Sprint(c.id, "-", w.now)
	register := func(by coord.Caller) coord.Event { return coord.SemaphoreRegister{Caller: by, Name: lockName, Max: 1} }
	acquire := func(by coord.Caller) coord.Event {
		return coord.SemaphoreAcquire{Caller: by, Name: lockName, Lease: id}
	}

	sessions := c.lease.sessions
	c.requestLock(register, func(bool) {
		c.requestLock(acquire, func(ok bool) {
			if ok && c.lease.sessions == sessions { // a new session has none of the old one's locks
				c.holdLock()
			}

			d := w.between(0, time.Second)
			if !w.faultsStopped && w.chance(15) {
				d *= 15
			}
			release := func() { c.post(func() { c.releaseLock(id) }) }
			w.after(d, func() { c.route.up.pass(release) }) // so that many holds outlast a cut
		})
	})
}

// holdLock relies on a granted lock, but only if the lease is fresh.
func (c *client) holdLock() {
	w := c.world
	if c.link == nil || c.lease.revoked || w.now >= c.lease.end-c.lease.duration/2 {
		return
	}

	for _, other := range w.clients {
		if other.lease.holds && w.now < other.lease.end && !other.gone {
			w.fail("", "%s acquires the lock while %s holds it", c.id, other.id)
		}
	}

	c.lease.holds = true
	w.stats.Locks++
}

func (c *client) loseLock() {
	if c.lease.holds && !c.gone {
		c.world.reportLoss(c.id + " loses the lock")
	}
	c.lease.holds = false
}

func (c *client) releaseLock(id string) {
	c.lease.holds = false

	release := func(by coord.Caller) coord.Event {
		return coord.SemaphoreRelease{Caller: by, Name: lockName, Lease: id}
	}
	c.requestLock(release, func(bool) {
		c.usesLock = false
		c.checkAllDone()
	})
}

func (c *client) requestLock(event func(coord.Caller) coord.Event, then func(ok bool)) {
	r := &lockRequest{client: c, event: event, then: then}
	s := c.world.scheduler
	c.route.up.pass(func() {
		s.after(c.world.delay(), func() { s.handleLockRequest(r) })
	})
}

func (s *scheduler) handleLockRequest(r *lockRequest) {
	s.lockRequests = append(s.lockRequests, r)

	reply := func(a coord.Reply) {
		respond := func() {
			s.lockRequests = slices.DeleteFunc(s.lockRequests, func(x *lockRequest) bool { return x == r })
			r.client.route.down.pass(func() { r.then(a.OK) })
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
