package loop

import (
	"cmp"
	"context"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// ServeWorker registers a worker and reads its stream until the stream closes.
func (l *Loop) ServeWorker(c *wire.Conn, m *wire.RegisterWorker) {
	if c.Peer().GDask > 0 { // it forwards arguments to programs, which may be newer
		c.ReadNotes()
	}
	w := &Worker{
		Address: m.Address, Name: workerName(m), Registration: m, GDask: c.Peer().GDask > 0,
		conn: c, byRef: c.ByReference(), Status: m.Status, Metrics: m.Metrics, Nanny: message.Text(m.Nanny), Joined: time.Now(),
		Ended: make(chan struct{}),
	}
	defer close(w.Ended)
	w.Context, w.cancel = context.WithCancelCause(l.ctx)
	defer w.cancel(nil)
	w.SetLastSeen(w.Joined)
	refusal := cmp.Or(l.refuseRelease("worker", m.Versions), w.refuseLongNames())
	var interval float64
	err := l.Do(l.ctx, func() {
		if refusal == "" {
			refusal = l.addWorker(w)
		}
		interval = WorkerHeartbeat(len(l.Workers))
	})
	if err != nil {
		return
	}
	if !l.answerRegistration(w, m, refusal, interval) {
		return
	}
	c.SetWriteTimeout(l.readTimeout())
	st := wire.NewStream(c)
	st.OnTooLarge(func(m wire.Msg, err error) { l.tooLarge(w, m, err) })
	defer st.Abort()
	l.Post(func() { l.workerJoined(w, st) })
	end := l.readWorker(w)
	l.Post(func() { l.RemoveWorker(w, end) })
}

// workerJoined is called once messages can be sent to a worker.
func (l *Loop) workerJoined(w *Worker, st *wire.Stream) {
	if w.Removed {
		return
	}
	w.out.attach(st)
	l.WorkersChanged.Notify()
	if w.joined != nil {
		w.joined()
	}
}

// answerRegistration sends the registration reply, which Dask expects as a plain map
// before the first batch. It reports whether the worker was accepted and the reply was
// sent.
func (l *Loop) answerRegistration(w *Worker, m *wire.RegisterWorker, refusal string, interval float64) bool {
	reply := &wire.RegisterWorkerReply{Status: "OK", Time: message.UnixNow(), HeartbeatInterval: interval, Epoch: l.Epoch}
	if refusal != "" {
		reply.Status, reply.Message = "error", refusal
		l.Log.Warn("worker rejected", "address", loggedName(w.Address), "name", loggedName(w.Name), "reason", refusal)
	}
	l.Requests.AssignPlugins(&Worker{GDask: w.GDask, Registration: m}, reply) // the loop may already be changing w
	if err := w.conn.SendValue(reply); err != nil {
		if refusal == "" {
			l.Post(func() { l.RemoveWorker(w, "disconnected during registration") })
		}
		return false
	}
	return refusal == ""
}

// readWorker reads a worker's stream until it closes, and returns the reason.
func (l *Loop) readWorker(w *Worker) (end string) {
	var items []item
	for {
		in, err := w.conn.Recv()
		if err != nil {
			l.LogDisconnect(w.conn.NetConn(), err)
			return disconnectReason(err)
		}
		w.SetLastSeen(time.Now())
		closed := false
		for _, m := range in.Msgs {
			if _, ok := m.(*wire.CloseStream); ok {
				closed = true
			} else if u, ok := m.(*wire.UnknownMsg); ok && l.Requests.HandlesOnStream(u.Name) {
				l.inbox.push(items...) // the handler must see the effects of earlier messages
				clear(items)
				items = items[:0]
				l.Requests.HandleOnStream("worker", w.Address, u)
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
func (l *Loop) workerItem(w *Worker, m wire.Msg) item {
	it := item{from: w}
	switch m := m.(type) {
	case *wire.TaskFinished:
		if m.Outcome == nil {
			it.ev = state.TaskFinished{Worker: w.Address, TaskFinished: m}
			break
		}
		it.fn = func() {
			l.Apply(state.TaskFinished{Worker: w.Address, TaskFinished: m})
			l.reportOutcome(w, m.Outcome)
		}
	case *wire.Outcome:
		it.fn = func() { l.reportOutcome(w, m) }
	case *wire.TaskErred:
		it.fn = func() {
			l.Apply(state.RestartRecoveredShuffles{Worker: w.Address, TaskErred: m})
			l.Apply(state.TaskErred{Worker: w.Address, TaskErred: m})
			l.reportOutcome(w, m.Outcome)
		}
	case *wire.ReleaseWorkerData:
		it.ev = state.ReleaseWorkerData{Worker: w.Address, ReleaseWorkerData: m}
	case *wire.AddKeys:
		it.ev = state.AddKeys{Worker: w.Address, AddKeys: m}
	case *wire.LongRunning:
		it.ev = state.LongRunning{Worker: w.Address, LongRunning: m}
	case *wire.Reschedule:
		it.ev = state.Reschedule{Worker: w.Address, Reschedule: m}
	case *wire.StealResponse:
		it.ev = state.StealResponse{Worker: w.Address, StealResponse: m}
	case *wire.RequestRefreshWhoHas:
		it.ev = state.RequestRefreshWhoHas{Worker: w.Address, RequestRefreshWhoHas: m}
	case *wire.WorkerStatusChange:
		it.fn = func() {
			w.Reported = m.Status
			l.setWorkerStatus(w, m.Status, m.StimulusID)
		}
	case *wire.LogEvent:
		msg := message.Clone(m.Msg)
		if !w.GDask && message.Text(m.Topic) != w.Address { // as in Dask; Go programs expect to decode the type they logged
			msg = message.WithText(msg, "worker", w.Address)
		}
		it.fn = func() { l.RecordEventIn(m.Topic, msg) }
	case *wire.KeepAlive:
	default:
		if run, ok := startedAlone(m); ok {
			it.ev = state.StartedAlone{Worker: w.Address, RunID: run}
		} else {
			l.Log.Warn("ignoring unknown message from worker", "worker", w.Address, "op", m.Op())
		}
	}
	return it
}

// startedAlone returns the run ID in a gdask-started-alone message.
func startedAlone(m wire.Msg) (run int64, ok bool) {
	u, ok := m.(*wire.UnknownMsg)
	if !ok || u.Name != "gdask-started-alone" {
		return 0, false
	}
	field, _ := u.Map.Field("run_id")
	run, _, err := msgp.ReadInt64Bytes(field.Raw)
	return run, err == nil
}
