package simulate

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// client is a simulated program that submits tasks and holds futures.
type client struct {
	world       *World
	id          string
	worker      *worker // worker whose task acts as this client; nil for a standalone program
	environment string  // ID of the Python environment that it sent; empty for the workers' own
	route       *route
	link        *link
	connecting  *link
	unconfirmed []state.Event // not known to be in the journal, so they are resent after a disconnect
	confirmed   int64         // number of messages before those
	futures     map[wire.Key]*future
	futureList  []*future // futures in creation order
	inbox       []func()  // messages received while the client is frozen
	frozen      bool
	gone        bool
	removals    int // times that the scheduler removed it, which may cancel any of its tasks
	usesLock    bool
	lease       lease
	onAllDone   func() // called when all futures are done
	successor   *client
}

// status is the state of a future.
type status uint8

const (
	pending status = iota
	finished
	erred
	cancelled
	lost
)

func (s status) String() string {
	return [...]string{"pending", "finished", "erred", "cancelled", "lost"}[s]
}

// done reports whether the future has reached a final state.
func (s status) done() bool { return s == finished || s == erred || s == cancelled }

// future is a key that the client wants.
type future struct {
	model   *taskModel
	status  status
	workers []string
	text    string // error message, if the task failed

	// outOfOrder is set when messages for an earlier future with the same key, or from
	// before a disconnect, may still arrive. It disables ordering checks.
	outOfOrder bool
	fetched    bool // the client fetched and verified the value
	fetching   bool

	onFinished func() // set by a scripted client, which does not fetch values
}

func (f *future) isDone() bool { return f.status.done() }

// startClient starts a client inside a task on worker n, or as a standalone program if n is nil.
func (w *World) startClient(n *worker) *client {
	c := &client{world: w, id: fmt.Sprintf("client-%d", len(w.clients)), worker: n, futures: map[wire.Key]*future{}}
	w.clients = append(w.clients, c)
	w.after(w.between(0, 5*time.Millisecond), func() { c.post(c.dial) })
	w.afterInBackground(renewInterval, c.heartbeat)

	if n != nil {
		c.route = n.route
	} else {
		c.route = &route{}
		w.afterInBackground(w.between(0, 100*time.Millisecond), c.actPeriodically)
	}
	return c
}

// insideTask reports whether the client runs inside a task on a worker.
func (c *client) insideTask() bool { return c.worker != nil }

// post calls do immediately, or once the client is no longer frozen.
func (c *client) post(do func()) {
	switch {
	case c.gone:
	case c.insideTask():
		c.worker.post(do)
	case c.frozen:
		c.inbox = append(c.inbox, do)
	default:
		do()
	}
}

func (c *client) dial() {
	if c.gone || c.link != nil || c.connecting != nil {
		return
	}

	l := &link{world: c.world, route: c.route}
	l.nodeEnd = func() { c.post(func() { c.disconnected(l) }) }
	l.schedulerEnd = func() { c.world.scheduler.clientDisconnected(c, l) }
	c.lease.revoked = false
	c.lease.unanswered = nil
	c.connecting = l

	var keys []wire.Key
	for _, f := range c.futureList {
		if f.status != cancelled && f.status != erred {
			keys = append(keys, f.model.key)
		}
	}
	l.toScheduler(func() { c.world.scheduler.connectClient(c, l, keys) })
}

// resumed handles the scheduler's reply to a new connection, and resends the messages that it lacks.
func (c *client) resumed(m *wire.ClientResumed) {
	if c.gone {
		return
	}
	c.link = c.connecting
	c.connecting = nil

	if !m.Known {
		c.lease.sessions++
		c.loseLock()
	}
	if c.insideTask() && c.world.scenario.locks {
		c.useLock()
	}

	if c.removals > 0 && m.Received == 0 { // a new session counts from zero
		c.confirmed = 0
	}
	c.confirm(m.Received)
	for _, e := range c.unconfirmed {
		c.write(e)
	}

	for _, k := range slices.Concat(m.Unfinished, m.Unknown) {
		if f := c.futures[k]; f != nil && f.status == finished {
			f.status = lost
		}
	}

	// The resent messages may define these keys. If not, the scheduler reports them as cancelled.
	for _, k := range m.Unknown {
		if f := c.futures[k]; f != nil && !f.status.done() {
			f.outOfOrder = true
			c.send(state.ClientDesiresKeys{Client: c.id, Keys: []wire.Key{k}})
			c.send(state.ReportKey{Client: c.id, Key: k})
		}
	}
}

// confirm drops the messages that the scheduler has counted. A count must survive any crash.
func (c *client) confirm(received int64) {
	sent := c.confirmed + int64(len(c.unconfirmed))
	if received < c.confirmed || received > sent {
		c.world.fail("", "the scheduler counts %d messages of %s, which sent %d and had %d confirmed",
			received, c.id, sent, c.confirmed)
		return
	}

	c.unconfirmed = c.unconfirmed[received-c.confirmed:]
	c.confirmed = received
}

// send sends a numbered message to the scheduler, buffering it while disconnected.
func (c *client) send(e state.Event) {
	c.unconfirmed = append(c.unconfirmed, e)
	if c.link == nil {
		return
	}

	c.write(e)
	if c.world.chance(20) {
		c.requestCount()
	}
}

func (c *client) write(m any) {
	l := c.link
	l.toScheduler(func() { c.world.scheduler.fromClient(c, l, m) })
}

// disconnect closes the connection. The client then reconnects.
func (c *client) disconnect(slow bool) {
	if c.link != nil {
		c.link.disconnect(slow)
	}
}

// disconnected reconnects, sometimes only after the grace period.
func (c *client) disconnected(l *link) {
	if c.link != l && c.connecting != l {
		return
	}
	c.link = nil
	c.connecting = nil

	for _, f := range c.futureList {
		f.outOfOrder = true
	}

	limit := clientGrace * 4 / 3
	if c.world.scenario.harmlessOutages {
		limit = 0
	}
	c.world.after(c.world.between(0, limit), func() { c.post(c.dial) })
}

// leave stops the client. It notifies the scheduler unless killed is true.
func (c *client) leave(killed bool) {
	if c.gone {
		return
	}

	if !killed && c.link != nil {
		c.write(&wire.CloseClient{})
	}

	c.gone = true
	for _, l := range []*link{c.link, c.connecting} {
		if l != nil && (killed || l == c.connecting) {
			l.disconnect(c.world.chance(20))
		}
	}
}

// read handles a message from the scheduler and verifies that it is valid given the
// preceding messages.
func (c *client) read(m wire.Msg) {
	if m.Op() == wire.RevokeLocksOp {
		c.lease.revoked = true
		c.loseLock()
	}

	switch m := m.(type) {
	case *wire.ClientResumed:
		c.resumed(m)
	case *wire.MessagesConfirmed:
		c.confirm(m.Received)
		c.renewLease(c.lease.unanswered[0])
		c.lease.unanswered = c.lease.unanswered[1:]
	case *wire.KeyInMemory:
		if f := c.setStatus(m.Key, finished, "", pending, lost, finished); f != nil {
			f.workers = m.Workers
			c.scheduleFetch(f)
		}
	case *wire.TaskErred:
		from := []status{pending, lost, erred}
		if f := c.futures[m.Key]; f != nil && f.model.task.Actor {
			from = append(from, finished) // the actor was lost with its worker
		}
		c.world.reportLoss(m.Key.String() + " fails with " + m.ExceptionText)
		c.setStatus(m.Key, erred, m.ExceptionText, from...)
	case *wire.TaskRetried:
		from := []status{erred}
		if f := c.futures[m.Key]; f != nil && c.world.mayDelayError(f.model) {
			from = append(from, pending)
		}
		c.setStatus(m.Key, pending, "", from...)
	case *wire.LostData:
		c.world.reportLoss(m.Key.String() + " is lost")
		c.setStatus(m.Key, lost, "", finished)
	case *wire.CancelledKeys:
		for _, k := range m.Keys {
			c.world.reportLoss(k.String() + " is cancelled")
			c.setStatus(k, cancelled, m.Reason+": "+m.Msg, pending, finished, erred, lost)
		}
	case *wire.Restart:
		for _, f := range c.futureList {
			f.status = cancelled
			f.model.cancelledForAll = true
		}
	}

	c.checkAllDone()
}

// setStatus changes a future's state, which must currently be one of from. A cancelled
// future stays cancelled.
func (c *client) setStatus(k wire.Key, to status, text string, from ...status) *future {
	f := c.futures[k]
	if f == nil || f.status == cancelled {
		return nil
	}
	if !f.outOfOrder && !slices.Contains(from, f.status) {
		c.world.fail(k, "%s is told that %v is %v, though it was %v", c.id, k, to, f.status)
	}

	f.status = to
	f.text = text
	if to != finished {
		f.fetched = false
	}
	return f
}

func (c *client) checkAllDone() {
	if c.onAllDone == nil || c.usesLock {
		return
	}

	for _, f := range c.futureList {
		if !f.status.done() {
			return
		}
	}
	c.onAllDone()
}

// scheduleFetch fetches a result after a delay. While faults are active, most results are
// never fetched.
func (c *client) scheduleFetch(f *future) {
	if f.onFinished != nil {
		f.onFinished()
		return
	}
	if f.fetched || f.fetching || c.insideTask() || (!c.world.faultsStopped && c.world.chance(60)) {
		return
	}
	f.fetching = true
	c.world.after(c.world.between(0, 50*time.Millisecond), func() { c.post(func() { c.fetch(f) }) })
}

func (c *client) fetchAll() {
	for _, f := range c.futureList {
		if f.status == finished {
			c.scheduleFetch(f)
		}
	}
}

func (c *client) fetch(f *future) {
	if f.status != finished || c.futures[f.model.key] != f {
		f.fetching = false
		return
	}

	address := ""
	if len(f.workers) > 0 {
		address = f.workers[c.world.rng.IntN(len(f.workers))]
	}

	c.world.requestValues(address, []wire.Key{f.model.key}, func(a response) {
		c.post(func() {
			if len(a.items) == 1 {
				c.fetched(f, valueForClient(a.items[0], f.model))
				return
			}
			c.fetchByScheduler(f)
		})
	})
}

// fetchByScheduler fetches a value through the scheduler, as a fallback when the worker
// did not have it. This is how the scheduler learns that the value is missing.
func (c *client) fetchByScheduler(f *future) {
	c.world.after(c.world.delay(), func() {
		c.world.scheduler.fetch(f.model.key, func(v any) {
			c.post(func() {
				if v != nil {
					c.fetched(f, v)
					return
				}
				c.world.after(c.world.between(0, 200*time.Millisecond), func() { c.post(func() { c.fetch(f) }) })
			})
		})
	})
}

func (c *client) fetched(f *future, v any) {
	f.fetching = false
	if v != f.model.value {
		c.world.fail(f.model.key, "%s fetched a wrong value of %v", c.id, f.model.key)
	}

	if f.status == finished && !f.fetched {
		f.fetched = true
		c.world.stats.FinalValues++
	}
}
