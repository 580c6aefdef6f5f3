package session

import (
	"cmp"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
)

// Python sends coordination requests on pooled connections, without naming a client. The end of such a connection
// proves nothing, and may come long after its sender's. So what it owns lasts only as long as a session that may be the
// sender's: the worker that the request names, or else any worker or Python client that was on its host at the time.

// pooledConn is a connection whose requests name no client. SubmitRequest replaces it with each request.
type pooledConn struct {
	latest coord.Caller // of the latest request, which is the only one that can be waiting
	sentAt time.Time    // when that request arrived
	opened time.Time    // when the scheduler accepted the connection
	worker string       // the server ID that it named, if any
	closed bool         // set by ConnClosed
	orphan bool         // set by peerRemoved once no possible sender remains

	// awaitsWorkers is set by ConnClosed if its sender may be a worker that has yet to register after a restart.
	awaitsWorkers bool
}

// ConnClosed reports that a connection on which coordination requests arrived has closed.
func (s *Session) ConnClosed(o coord.Owner) {
	s.Coordinate(coord.ConnClosed{Owner: o})

	c := s.coordination.pooledConns[o]
	if c == nil {
		return
	}
	c.closed = true

	// After a restart, a task's request can arrive, and its connection break, before its worker has registered.
	c.awaitsWorkers = s.machine.CountAwaited() > 0
	if c.orphan || (!c.awaitsWorkers && !s.mayHaveSender(c)) {
		s.releaseSenders(coord.SendersGone{Latest: []coord.Caller{c.latest}})
	} else if !s.coordination.machine.Owns(o) {
		delete(s.coordination.pooledConns, o)
	}
}

// expirePooledConns releases the closed connections whose senders did not return after a restart. A worker that dies
// before it has registered again is never removed, so peerRemoved does not see it.
func (s *Session) expirePooledConns() {
	if s.machine.CountAwaited() > 0 {
		return
	}

	var gone []coord.Caller
	for _, c := range s.coordination.pooledConns {
		if c.awaitsWorkers && !s.mayHaveSender(c) {
			gone = append(gone, c.latest)
		}
		c.awaitsWorkers = false
	}
	if len(gone) > 0 {
		s.releaseSenders(coord.SendersGone{Latest: gone})
	}
}

// peerRemoved releases the connections whose last possible sender has just been removed. w is nil if that was a client.
//
// A process can hold a lock for a moment after its session has closed, so an open connection keeps what it owns,
// unless its worker was given up.
func (s *Session) peerRemoved(host string, w *Worker) {
	isLost := w != nil && w.contact == state.Lost

	var gone []coord.Caller
	for o, c := range s.coordination.pooledConns {
		isRelated := o.Host == host
		if c.worker != "" {
			isRelated = w != nil && w.Registration.ServerID == c.worker
		}
		if !isRelated || s.mayHaveSender(c) {
			continue
		}

		c.orphan = true
		if c.closed || isLost {
			gone = append(gone, c.latest)
		}
	}
	s.releaseSenders(coord.SendersGone{Latest: gone, EndsLeases: isLost})
}

// mayHaveSender reports whether a session remains whose process may have sent a connection's latest request.
func (s *Session) mayHaveSender(c *pooledConn) bool {
	if c.worker != "" {
		return slices.ContainsFunc(s.sortedWorkers, func(w *Worker) bool { return w.Registration.ServerID == c.worker })
	}

	// A client uses its connections before it registers, but a worker runs no task until it has. So the successor on a
	// rebooted host is not mistaken for the sender of a request that arrives late.
	host := c.latest.Owner.Host
	for _, client := range s.clients {
		// A task's client can stay registered after its worker. It still counts while that worker registers again.
		mayBeRunning := client.kind != taskClient || s.workers[client.taskWorker] != nil || s.machine.Awaits(client.taskWorker)
		if !client.GDask && mayBeRunning && client.host == host && !client.joined.After(c.sentAt) {
			return true
		}
	}
	return slices.ContainsFunc(s.sortedWorkers, func(w *Worker) bool {
		return w.host == host && (w.predatesScheduler || !w.Joined.After(c.opened))
	})
}

// releaseSenders forgets connections, and releases what they own.
func (s *Session) releaseSenders(e coord.SendersGone) {
	slices.SortFunc(e.Latest, func(a, b coord.Caller) int { return cmp.Compare(b.Ticket, a.Ticket) })

	for _, c := range e.Latest {
		delete(s.coordination.pooledConns, c.Owner)
		if s.coordination.removeAwaitingTask(c.Ticket) {
			s.coordination.reply(coord.Reply{Ticket: c.Ticket, Err: coord.ErrOwnerLost})
		}
	}
	s.Coordinate(e)
}
