package loop

import (
	"cmp"
	"context"
	"math"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/admitter"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// ServeWorker registers a worker and reads its stream until the stream closes. If the connection
// breaks, it continues on those that ResumeWorker receives.
func (l *Loop) ServeWorker(c *wire.Conn, m *wire.RegisterWorker) {
	k := &workerConn{peerConn: peerConn{l: l, conn: c}, byRef: c.ByReference(), closed: make(chan struct{})}
	k.sharesMemory = c.SharesMemory()
	k.resumptions = make(chan resumption)
	k.probes = map[string]bool{}
	defer close(k.closed)
	k.ctx, k.cancel = context.WithCancelCause(l.ctx)
	defer k.cancel(nil)

	w := session.NewWorker(time.Now(), m, originOf(c), k)
	w.Principal = admitter.PrincipalOf(c) // even without admission plugins, which may be added later
	k.worker = w

	refusal := cmp.Or(l.rejectRelease("worker", m.Versions), rejectLongNames(w))
	if refusal == "" {
		var isDecided bool
		refusal, isDecided = l.admitWorker(c, w)
		if !isDecided { // without a reply, the worker connects again
			return
		}
	}

	var reply *wire.RegisterWorkerReply
	var isRepeated bool
	admitted := l.admit(func() {
		mayJoin := refusal == ""
		if mayJoin {
			l.forgetClosed(w.Address)
			refusal = l.session.AddWorker(w)
		} else {
			l.Apply(state.WorkerNotAdmitted{Nanny: w.Nanny})
		}
		reply = l.registrationReply(w)
		if mayJoin && refusal != "" {
			isRepeated = l.describeHolder(w, reply)
		}

		// A plugin that is registered after this turn is sent separately, and must not be in the reply too.
		l.requests.AssignPlugins(&session.Worker{Capabilities: w.Capabilities, Registration: m}, reply)
	})
	if !admitted {
		return
	}

	if refusal != "" {
		reply.Status = "error"
		reply.Message = refusal
		if !isRepeated {
			l.log.Warn("worker rejected", "address", loggedName(w.Address), "name", loggedName(w.Name), "reason", refusal)
		}
	} else {
		// The next scheduler waits only for the workers in the journal, and would repeat what any other has started.
		_ = l.Sync() // it fails after a panic, which closes the connection too
	}

	err := l.sendRegistrationReply(c, reply)
	if refusal != "" {
		return
	}

	newStream := wire.NewStream
	if l.isResumable(m) {
		newStream = wire.NewResumableStream
	}
	st := newStream(c)
	st.OnTooLarge(func(m wire.Msg, err error) { l.tooLarge(w, m, err) })
	defer st.Abort()
	l.Post(func() { l.workerJoined(w, st) })

	if err == nil {
		stopWatching := k.watchHost(c, m)
		err = l.readWorker(w, st)
		stopWatching()
	}
	for err != nil {
		r, returned := k.awaitReturn(st, c, err)
		if !returned {
			return
		}

		c = r.conn
		err = k.serveResumed(st, r)
	}
	l.Post(func() { l.session.RemoveWorker(w, disconnectReason(nil)) })
}

// holderProbe begins the stimulus ID of a steal request that only asks for a sign of life. Every worker answers it.
const holderProbe = "probe-holder-"

// describeHolder lets a rejected worker wait until the one with its name or address is known to be alive. Only the answer
// to a probe shows that: if a host reboots, its last messages can be handled after its next worker has been rejected.
// describeHolder reports whether the worker has asked before.
func (l *Loop) describeHolder(rejected *session.Worker, reply *wire.RegisterWorkerReply) (isRepeated bool) {
	holder := l.session.Holder(rejected)
	if holder == nil || !rejected.GDask {
		return false
	}

	probes := workerConnOf(holder).probes
	id := holderProbe + rejected.Registration.ServerID
	isAnswered, isRepeated := probes[id]
	if isAnswered {
		delete(probes, id)
		return true
	}

	if !isRepeated {
		probes[id] = false
		l.session.SendToWorker(holder, &wire.StealRequest{Key: wire.StrKey(id), StimulusID: id})
	}
	reply.HolderLastSeen = 1 // a worker gives up if this changes
	return isRepeated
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
	if w.Removed() {
		return
	}

	k := workerConnOf(w)
	k.out.attach(st)
	l.peersChanged.Notify()
	if k.joined != nil {
		k.joined()
	}
}

func (l *Loop) registrationReply(w *session.Worker) *wire.RegisterWorkerReply {
	reply := &wire.RegisterWorkerReply{
		Status:            "OK",
		Time:              message.UnixNow(),
		HeartbeatInterval: session.WorkerHeartbeat(l.session.NumWorkers()),
		Epoch:             l.session.Epoch(),
	}
	if w.GDask {
		reply.Generations = true
		reply.AbandonedRuns = true
		reply.ReplacesInterrupted = l.options.State.ReplaceAfterInterrupt
		reply.Grace = max(l.options.WorkerGrace, 0).Seconds()
	}
	return reply
}

// sendRegistrationReply sends the registration reply, which Dask expects as a plain map
// before the first batch, and prepares the connection for the stream.
func (l *Loop) sendRegistrationReply(c *wire.Conn, reply *wire.RegisterWorkerReply) error {
	err := c.SendValue(reply)

	c.SetWriteTimeout(l.readTimeout())
	return err
}

// readWorker reads a worker's stream until the connection fails. It returns nil if the worker closes the stream.
func (l *Loop) readWorker(w *session.Worker, st *wire.Stream) error {
	var items []item
	for {
		messages, err := st.Recv()
		if err != nil {
			return err
		}

		w.SetLastSeen(time.Now())

		closed := false
		for _, m := range messages {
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
			return nil
		}
	}
}

// workerItem converts a worker message into a loop item. The item is empty if no action
// is needed.
func (l *Loop) workerItem(w *session.Worker, m wire.Msg) item {
	if r, ok := m.(*wire.StealResponse); ok && strings.HasPrefix(r.StimulusID, holderProbe) {
		return item{from: w, fn: func() { workerConnOf(w).probes[r.StimulusID] = true }}
	}

	it := item{from: w, ev: session.WorkerEvent(w.Address, m)}
	if it.ev != nil {
		return it
	}

	switch m := m.(type) {
	case *wire.KeepAlive:
	case *wire.LogEvent:
		msg := message.Clone(m.Msg)
		if message.Text(m.Topic) == importsTopic {
			it.fn = func() { storeImports(w, msg) }
			break
		}

		if !w.GDask && message.Text(m.Topic) != w.Address { // as in Dask; Go programs expect to decode the type they logged
			msg = message.WithText(msg, "worker", w.Address)
		}
		it.fn = func() { l.RecordEventIn(m.Topic, msg) }
	default:
		it.fn = func() {
			if erred, ok := m.(*wire.TaskErred); ok {
				l.reportImports(w, erred.Key)
			}

			known := l.session.HandleWorkerMessage(w, m)
			if !known {
				l.log.Warn("ignoring unknown message from worker", "worker", w.Address, "op", m.Op())
			}
		}
	}
	return it
}
