package simulate

import (
	"errors"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// Peer requests use separate connections, so they can be reordered relative to stream messages.

var (
	errGone    = errors.New("the scheduler says that the peer is gone")
	errRefused = errors.New("connection refused")
	errBroken  = errors.New("connection broken")
	errFrozen  = errors.New("no answer in time")
)

// peerTimeout is how long a caller waits for an unresponsive peer.
const peerTimeout = 20 * time.Second

// response is a worker's response to a request for values.
type response struct {
	items []workerstate.Item
	busy  bool
	err   error
}

// requestValues requests values from a worker. The callback is called exactly once.
func (w *World) requestValues(address string, keys []wire.Key, then func(response)) (cancel func(error)) {
	done := false
	end := func(a response) {
		if !done {
			done = true
			then(a)
		}
	}
	w.afterInBackground(peerTimeout, func() { end(response{err: errFrozen}) })

	w.after(w.delay(), func() {
		peer := w.workersByAddress[address]
		if peer != nil && peer.vanished {
			return
		}
		if peer == nil || peer.dead {
			w.after(w.delay(), func() { end(response{err: errRefused}) })
			return
		}
		peer.post(func() { peer.serveValues(keys, end) })
	})

	return func(err error) { end(response{err: err}) }
}

// connectTimeout is how long a worker tries to connect to a peer directly.
const connectTimeout = 2 * time.Second

// requestFromPeer is like requestValues, but the link may be cut. A current worker then uses the relay.
func (n *worker) requestFromPeer(peer *worker, keys []wire.Key, then func(response)) (cancel func(error)) {
	w := n.world

	// No third worker can pass these on, so without the relay a task may have to wait for a repair.
	hasNoDetour := func(k wire.Key) bool { return w.oracle.model(k).task.Actor || w.oracle.model(k).unsendable }
	repaired := w.now > w.Span+time.Minute && slices.ContainsFunc(keys, hasNoDetour)
	if w.now >= n.cutUntil[peer] || repaired {
		return w.requestValues(peer.address, keys, then)
	}

	s := w.scheduler
	w.after(connectTimeout, func() {
		relayIsUp := !s.process.closed() && !n.route.isCut() && !peer.route.isCut() && s.sessions[peer.address] != nil
		if n.python || !relayIsUp {
			then(response{err: errFrozen})
			return
		}

		s.apply(state.LinkReport{From: n.address, To: peer.address})
		w.requestValues(peer.address, keys, then)
	})
	return func(error) {}
}

// serveValues responds with the requested values that the worker holds.
func (n *worker) serveValues(keys []wire.Key, end func(response)) {
	var a response
	switch {
	case n.world.chance(5) && !n.world.Scripted:
		a.busy = true
	case !n.world.faultsStopped && n.world.Faults > 0 && n.world.chance(1):
		a.err = errBroken
	default:
		for _, k := range keys {
			if t := n.machine.Task(k); t != nil && t.State == workerstate.Memory {
				n.serveValue(&a, t)
			}
		}
	}

	took := n.world.delay()
	for _, item := range a.items {
		took += n.world.oracle.tasks[item.Key].transferTime
	}
	n.world.after(took, func() { end(a) })
}

// serveValue adds a value to a response, or reports that it cannot be read.
func (n *worker) serveValue(a *response, t *workerstate.Task) {
	v, ok := n.value(t)
	if !ok {
		lost := []workerstate.Lost{{Key: t.Key, From: t.Data}}
		n.world.after(0, func() { n.post(func() { n.apply(lost) }) })
		return
	}

	n.machine.MarkUsed(t)
	a.items = append(a.items, n.world.oracle.tasks[t.Key].valueForPeer(workerstate.Item{Key: t.Key, Data: v, Nbytes: t.Nbytes, Type: t.Type}))
}

// call is a worker's outstanding request for values.
type call struct{ cancel func(error) }

// gather fetches values from a peer.
func (n *worker) gather(g workerstate.Gather) {
	c := &call{}
	n.calls[g.Peer] = c

	c.cancel = n.requestFromPeer(n.world.workersByAddress[g.Peer], g.Keys, func(a response) {
		n.world.after(0, func() {
			n.post(func() {
				if n.calls[g.Peer] == c {
					delete(n.calls, g.Peer)
				}
				if n.python {
					n.dask.failTogether(g, &a)
				}
				n.checkItems(a.items)

				n.apply(&workerstate.Gathered{Peer: g.Peer, Keys: g.Keys, Items: a.items, Busy: a.busy, Err: a.err})
				n.reportUnread(a.items)
			})
		})
	})
}

// unsendableError is the error for a task whose input cannot be sent to another worker.
type unsendableError struct{ name string }

func (e unsendableError) Error() string { return "cannot be sent: " + e.name }

// valueForPeer returns the item that a peer receives: the value, or an error if it cannot
// be sent.
func (model *taskModel) valueForPeer(i workerstate.Item) workerstate.Item {
	if model.unsendable {
		return workerstate.Item{Key: i.Key, Err: unsendableError{model.name}}
	}
	return i
}

// valueForClient returns the value in an item. For a value that cannot be sent, the error
// counts as the correct result.
func valueForClient(i workerstate.Item, model *taskModel) any {
	if i.Err != nil && model.unsendable {
		return model.value
	}
	return i.Data
}
