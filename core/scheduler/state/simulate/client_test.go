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
	link        *link
	connecting  *link
	backlog     []any
	unconfirmed []any // sent on link, but not in the journal yet
	crashes     int
	futures     map[wire.Key]*future
	futureList  []*future // futures in creation order
	inbox       []func()  // messages received while the client is frozen
	frozen      bool
	gone        bool
	forgotten   bool // the scheduler removed it at some point, so any of its tasks may be cancelled
	disconnects int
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
}

// startClient starts a client inside a task on worker n, or as a standalone program if n is nil.
func (w *World) startClient(n *worker) *client {
	c := &client{world: w, id: fmt.Sprintf("client-%d", len(w.clients)), worker: n, futures: map[wire.Key]*future{}}
	w.clients = append(w.clients, c)
	w.after(w.between(0, 5*time.Millisecond), func() { c.post(c.dial) })
	if n == nil {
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
	l := &link{world: c.world}
	c.connecting = l
	l.send(&l.up, func() { c.world.scheduler.connectClient(c, l) })
}

// connected handles the scheduler's reply. A reconnecting client requests the state of
// all of its futures.
func (c *client) connected(l *link) {
	if c.connecting != l || c.gone {
		return
	}
	c.connecting, c.link = nil, l
	unsaid := c.backlog
	c.backlog = nil
	for _, m := range unsaid {
		c.send(m)
	}
	if c.disconnects+c.crashes > 0 {
		c.refreshFutures()
	}
}

// refreshFutures sends the scheduler the keys that the client wants and requests their states.
func (c *client) refreshFutures() {
	var keys []wire.Key
	for _, f := range c.futureList {
		if f.status == cancelled || f.status == erred {
			continue
		}
		keys = append(keys, f.model.key)
		if f.status == finished {
			f.status = lost
		}
	}
	if len(keys) == 0 {
		return
	}
	c.send(state.ClientDesiresKeys{Client: c.id, Keys: keys})
	for _, k := range keys {
		c.send(state.ReportKey{Client: c.id, Key: k})
	}
}

// send sends a message to the scheduler, buffering it while disconnected.
func (c *client) send(m any) {
	l := c.link
	if l == nil {
		c.backlog = append(c.backlog, m)
		return
	}
	c.unconfirmed = append(c.unconfirmed, m)
	l.send(&l.up, func() { c.world.scheduler.fromClient(c, l, m) })
}

// disconnect closes the connection. The client then reconnects.
func (c *client) disconnect(slow bool) {
	l := c.link
	if l == nil {
		return
	}
	l.disconnect(slow, func() { c.post(func() { c.disconnected(l) }) }, func() { c.world.scheduler.clientDisconnected(c, l) })
}

func (c *client) disconnected(l *link) {
	if c.link != l {
		return
	}
	c.unconfirmed = nil
	c.disconnects++
	c.reconnect()
}

func (c *client) reconnect() {
	c.link = nil
	for _, f := range c.futureList {
		f.outOfOrder = true
	}
	c.world.after(c.world.between(0, 2*clientGrace*2/3), func() { c.post(c.dial) })
}

// leave stops the client. It notifies the scheduler unless killed is true.
func (c *client) leave(killed bool) {
	if c.gone {
		return
	}
	if !killed && c.link != nil {
		c.send(&wire.CloseClient{})
	}
	c.gone = true
	for _, l := range []*link{c.link, c.connecting} {
		if l != nil && (killed || l == c.connecting) {
			l.disconnect(c.world.chance(20), func() { c.world.scheduler.clientDisconnected(c, l) })
		}
	}
}

// read handles a message from the scheduler and verifies that it is valid given the
// preceding messages.
func (c *client) read(m wire.Msg) {
	switch m := m.(type) {
	case *wire.KeyInMemory:
		if f := c.setStatus(m.Key, finished, "", pending, lost, finished); f != nil {
			f.workers = m.Workers
			c.fetchSoon(f)
		}
	case *wire.TaskErred:
		from := []status{pending, lost, erred}
		if f := c.futures[m.Key]; f != nil && f.model.task.Actor {
			from = append(from, finished) // the actor was lost with its worker
		}
		c.setStatus(m.Key, erred, m.ExceptionText, from...)
	case *wire.TaskRetried:
		c.setStatus(m.Key, pending, "", erred)
	case *wire.LostData:
		c.setStatus(m.Key, lost, "", finished)
	case *wire.CancelledKeys:
		for _, k := range m.Keys {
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
	f.status, f.text = to, text
	if to != finished {
		f.fetched = false
	}
	return f
}

func (c *client) checkAllDone() {
	if c.onAllDone == nil {
		return
	}
	for _, f := range c.futureList {
		if !f.status.done() {
			return
		}
	}
	c.onAllDone()
}

// fetchSoon fetches a result after a delay. While faults are active, most results are
// never fetched.
func (c *client) fetchSoon(f *future) {
	if f.fetched || f.fetching || c.insideTask() || !c.world.faultsStopped && c.world.chance(60) {
		return
	}
	f.fetching = true
	c.world.after(c.world.between(0, 50*time.Millisecond), func() { c.post(func() { c.fetch(f) }) })
}

func (c *client) fetchAll() {
	for _, f := range c.futureList {
		if f.status == finished {
			c.fetchSoon(f)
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
	c.world.requestValues(address, []wire.Key{f.model.key}, func(a answer) {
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
