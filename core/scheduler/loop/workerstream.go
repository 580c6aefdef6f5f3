package loop

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

// ServeWorker registers a worker and reads its stream until the stream closes.
func (l *Loop) ServeWorker(c *wire.Conn, m *wire.RegisterWorker) {
	if c.Peer().GDask > 0 { // it forwards arguments to programs, which may be newer
		c.ReadNotes()
	}

	k := &workerLink{link: link{l: l, conn: c}, byRef: c.ByReference(), closed: make(chan struct{})}
	defer close(k.closed)
	k.ctx, k.cancel = context.WithCancelCause(l.ctx)
	defer k.cancel(nil)

	w := session.NewWorker(time.Now(), m, originOf(c), k)
	k.worker = w

	refusal := cmp.Or(l.rejectRelease("worker", m.Versions), rejectLongNames(w))
	var interval float64
	err := l.Do(l.ctx, func() {
		if refusal == "" {
			refusal = l.session.AddWorker(w)
		}
		interval = session.WorkerHeartbeat(l.session.NumWorkers())
	})
	if err != nil {
		return
	}

	accepted := l.sendRegistrationReply(w, m, refusal, interval)
	if !accepted {
		return
	}

	c.SetWriteTimeout(l.readTimeout())
	st := wire.NewStream(c)
	st.OnTooLarge(func(m wire.Msg, err error) { l.tooLarge(w, m, err) })
	defer st.Abort()
	l.Post(func() { l.workerJoined(w, st) })

	reason := l.readWorker(w, c)
	l.Post(func() { l.session.RemoveWorker(w, reason) })
}

// readTimeout returns how long a worker may leave a message unread. It matches the
// worker's TTL, because a worker does not read during a long C call.
func (l *Loop) readTimeout() time.Duration {
	if l.options.State.WorkerTTL <= 0 {
		return math.MaxInt64
	}
	return max(l.options.Wire.WriteTimeout, l.options.State.WorkerTTL)
}

// workerJoined is called once messages can be sent to a worker.
func (l *Loop) workerJoined(w *session.Worker, st *wire.Stream) {
	if w.Removed {
		return
	}

	k := workerLinkOf(w)
	k.out.attach(st)
	l.peersChanged.Notify()
	if k.joined != nil {
		k.joined()
	}
}

// sendRegistrationReply sends the registration reply, which Dask expects as a plain map
// before the first batch. It reports whether the worker was accepted and the reply was
// sent.
func (l *Loop) sendRegistrationReply(w *session.Worker, m *wire.RegisterWorker, refusal string, interval float64) bool {
	reply := &wire.RegisterWorkerReply{
		Status:            "OK",
		Time:              message.UnixNow(),
		HeartbeatInterval: interval,
		Epoch:             l.session.Epoch(),
	}
	if refusal != "" {
		reply.Status = "error"
		reply.Message = refusal
		l.log.Warn("worker rejected", "address", loggedName(w.Address), "name", loggedName(w.Name), "reason", refusal)
	}

	// Pass a copy, because the loop may already be changing w.
	l.requests.AssignPlugins(&session.Worker{GDask: w.GDask, Registration: m}, reply)
	if err := workerLinkOf(w).conn.SendValue(reply); err != nil {
		if refusal == "" {
			l.Post(func() { l.session.RemoveWorker(w, "disconnected during registration") })
		}
		return false
	}
	return refusal == ""
}

// readWorker reads a worker's stream until it closes, and returns the reason.
func (l *Loop) readWorker(w *session.Worker, c *wire.Conn) (reason string) {
	var items []item
	for {
		in, err := c.Recv()
		if err != nil {
			l.LogDisconnect(c.NetConn(), err)
			return disconnectReason(err)
		}

		w.SetLastSeen(time.Now())

		closed := false
		for _, m := range in.Msgs {
			if _, ok := m.(*wire.CloseStream); ok {
				closed = true
			} else if u, ok := m.(*wire.UnknownMsg); ok && l.requests.HandlesOnStream(u.Name) {
				l.inbox.push(items...) // the handler must see the effects of earlier messages
				clear(items)
				items = items[:0]
				l.requests.HandleOnStream("worker", w.Address, u)
			} else if it := l.workerItem(w, m); it.ev != nil || it.fn != nil {
				items = append(items, it)
			}
		}

		l.inbox.push(items...)
		clear(items)
		items = items[:0]

		if closed {
			return disconnectReason(nil)
		}
	}
}

// workerItem converts a worker message into a loop item. The item is empty if no action
// is needed.
func (l *Loop) workerItem(w *session.Worker, m wire.Msg) item {
	it := item{from: w, ev: session.WorkerEvent(w.Address, m)}
	if it.ev != nil {
		return it
	}

	switch m := m.(type) {
	case *wire.KeepAlive:
	case *wire.LogEvent:
		msg := message.Clone(m.Msg)
		if !w.GDask && message.Text(m.Topic) != w.Address { // as in Dask; Go programs expect to decode the type they logged
			msg = message.WithText(msg, "worker", w.Address)
		}
		it.fn = func() { l.RecordEventIn(m.Topic, msg) }
	default:
		it.fn = func() {
			known := l.session.HandleWorkerMessage(w, m)
			if !known {
				l.log.Warn("ignoring unknown message from worker", "worker", w.Address, "op", m.Op())
			}
		}
	}
	return it
}
