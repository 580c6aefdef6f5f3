package loop

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

// resumption passes a worker's new connection to the goroutine that serves its stream.
type resumption struct {
	conn         *wire.Conn
	received     int64
	registration *wire.RegisterWorker
	reply        *wire.RegisterWorkerReply
	done         chan struct{} // closed when the connection is no longer used
}

// ResumeWorker continues a worker's stream on c. It reports whether the connection is finished; if not,
// the worker must register again. It must not be called on the loop.
func (l *Loop) ResumeWorker(c *wire.Conn, m *wire.ResumeWorker) (finished bool) {
	var k *workerConn
	r := resumption{conn: c, received: m.Received, done: make(chan struct{})}
	refusal := &wire.RegisterWorkerReply{Status: "missing"}

	err := l.Do(l.ctx, func() {
		w := l.session.Worker(m.Address)
		if w == nil || !l.isResumable(w.Registration) || w.Registration.Stream != m.Stream {
			if slices.Contains(l.dismissed, m.Stream) {
				refusal.Status = "closed"
			}
			return
		}
		if m.Attempt <= workerConnOf(w).attempt {
			return
		}

		k = workerConnOf(w)
		_ = k.conn.Close() // the worker may have noticed the break first
		k.conn = c
		k.attempt = m.Attempt

		w.SetLastSeen(l.session.Now())
		r.registration = w.Registration
		r.reply = l.registrationReply(w)
	})
	if err != nil {
		return true
	}
	if k == nil {
		return c.SendValue(refusal) != nil
	}

	select {
	case k.resumptions <- r:
		<-r.done
	case <-k.closed:
	}
	return true
}

func (l *Loop) isResumable(m *wire.RegisterWorker) bool {
	return m.Stream != "" && l.options.WorkerGrace > 0
}

// serveResumed reads a worker's stream from a new connection. It returns the reason that the connection ended.
func (k *workerConn) serveResumed(st *wire.Stream, r resumption) error {
	defer close(r.done)
	l := k.l

	r.reply.Received = st.Interrupt()
	err := l.sendRegistrationReply(r.conn, r.reply)
	if err != nil {
		return err
	}

	err = st.Resume(r.conn, r.received)
	if err != nil {
		l.Post(func() { l.session.RemoveWorker(k.worker, disconnectReason(err)) })
		return err
	}

	l.Post(func() { l.session.ResumeWorker(k.worker) })

	stopWatching := k.watchHost(r.conn, r.registration)
	defer stopWatching()
	return l.readWorker(k.worker, st)
}

// awaitReturn reports that c has failed, and waits until the worker resumes its stream or is removed.
func (k *workerConn) awaitReturn(st *wire.Stream, c *wire.Conn, cause error) (r resumption, returned bool) {
	l := k.l
	w := k.worker
	reason := disconnectReason(cause)
	l.LogDisconnect(c.NetConn(), cause)
	_ = c.Close()

	var lastSign time.Time
	if isSignOfLife(c.NetConn().RemoteAddr(), cause) {
		lastSign = time.Now()
	}

	absent := false
	_ = l.Do(k.ctx, func() { // if it fails, k.ctx ends the wait below
		switch {
		case k.conn != c:
		case isProtocolError(cause): // the worker would send the same message again
			l.session.RemoveWorker(w, reason)
		default:
			l.session.DisconnectWorker(w, lastSign, reason)
			absent = w.Absent()
		}
	})

	var probe sync.WaitGroup
	defer probe.Wait()
	ctx, cancel := context.WithCancel(k.ctx)
	defer cancel()

	// After a timeout, a refusal is more likely to come from a firewall than from the worker's host.
	if absent && isClosedByPeer(cause) {
		probe.Go(func() { k.removeOnExit(ctx, st, c, cause) })
	}

	select {
	case r = <-k.resumptions:
		return r, true
	case <-ctx.Done():
		return r, false
	}
}

// maxDismissed is the number of closed workers that are remembered.
const maxDismissed = 10_000

// dismiss remembers that a worker was asked to close, in case it misses the request and reconnects.
func (l *Loop) dismiss(w *session.Worker) {
	if l.isResumable(w.Registration) {
		l.dismissed = append(l.dismissed, w.Registration.Stream)
		l.dismissed = l.dismissed[max(len(l.dismissed)-maxDismissed, 0):]
	}
}
