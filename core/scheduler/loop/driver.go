package loop

import (
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// driver implements session.Driver, without adding to the methods of Loop.
type driver struct{ l *Loop }

func (d driver) Flush(out state.Output) {
	if out.CheckBacklogsIn > 0 {
		d.l.backlogCheck.Reset(out.CheckBacklogsIn)
	}
	d.l.deliver(&out)
}

func (d driver) Notify(n session.Notice) {
	l := d.l

	switch n := n.(type) {
	case session.WorkerAdded:
		l.requests.SyncPlugins(n.Worker, true)
		l.workerAdded(n.Worker)
	case session.WorkerStatusChanged:
		l.workerChanged("worker-status-change", n.Worker, message.Entry{"status", n.Worker.Status})
	case session.RuntimeWithdrawn:
		l.workerChanged("withdraw-runtime", n.Worker, message.Entry{"runtime", n.Runtime},
			message.Entry{"reason", n.Reason})
	case session.WorkerAbsent:
		l.peersChanged.Notify()
	case session.WorkerReturned:
		l.requests.SyncPlugins(n.Worker, false)
		l.peersChanged.Notify()
	case session.WorkerRemoved:
		l.workerRemoved(n.Worker, n.Reason)
	case session.WorkerExpired:
		l.requests.ReplaceWorker(n.Worker)
	case session.NanniesChanged:
		l.peersChanged.Notify()

	case session.ClientAdded:
		l.clientAdded(n.Client.ID)
	case session.ClientRemoved:
		l.clientRemoved(n.Client.ID)
	case session.ClientWarning:
		l.warnClient(n.Client, wire.StringOpaque(textutil.LayOut(n.Text)))
	case session.RerunWarning:
		fields := message.OrderedMap{{"message", pickle.Text(n.Text).Bytes()}, {"gdask_problem", n.Problem}, {"gdask_running", n.Running}}
		if raw, err := fields.MarshalMsg(nil); err == nil { // all three types are supported
			l.warnClient(n.Client, wire.Opaque{Raw: raw})
		}

	case session.AdmissionChanged:
		l.workerGate.setClosed(n.HoldWorkers)
		l.programGate.setClosed(n.HoldPrograms)
	case session.BatchSettled:
		l.batchSettled.Notify()
	case session.IdleTimeout:
		go l.closeScheduler()
	case session.LogLine:
		l.log.Log(n.Level, n.Text, n.Fields...)
	}
}

// warnClient sends one client an event in the format of distributed.warn.
func (l *Loop) warnClient(c *session.Client, warning wire.Opaque) {
	event := Event{l.session.Now(), warning}
	l.session.SendToClient(c.ID, &wire.Event{Topic: "warn", Event: event.Encode()})
}

// deliver writes the queued messages, and passes the rest of the state machine's output to
// plugins, waiting requests and the log.
func (l *Loop) deliver(out *state.Output) {
	// These come first, so that they precede anything that a peer does in response.
	if len(l.pluginRunners) > 0 {
		l.notifyTransitions()
	}
	for _, k := range out.ForgottenKeys {
		l.requests.TaskForgotten(k)
	}

	l.sendQueued()

	for _, result := range out.OperationResults {
		l.operations.finish(result)
	}
	if out.OperationsDeferred {
		l.operations.continueLater(l)
	}
	l.shufflesChanged(out)
	l.notifyRecoveryProgress(out)

	for i := range out.Alarms {
		l.reportAlarm(&out.Alarms[i])
	}
	for i := range out.Errors {
		l.reportDefect(&out.Errors[i])
	}
	for _, w := range out.Warnings {
		l.log.Warn("problem in submitted graph", "problem", w)
	}
	for _, link := range out.BrokenLinks {
		l.log.Warn("broken link between workers", "problem", link)
	}
	for _, t := range out.FailedTasks {
		l.logFailure(l.failures.Add(t))
	}
	if l.traces != nil && len(out.GraphSpans)+len(out.RunSpans) > 0 {
		l.traces.Add(out.GraphSpans, out.RunSpans)
	}
}

func (l *Loop) workerChanged(action string, w *session.Worker, fields ...message.Entry) {
	l.topics.workers = l.session.NumWorkers()
	l.recordPeerEvent(action, "worker", w.Address, fields...)
	l.peersChanged.Notify()
	l.recovery.progressed.Notify()
}

func (l *Loop) workerAdded(w *session.Worker) {
	l.workerChanged("add-worker", w)

	NotifyPlugins(l, "add_worker", func(p hook.WorkerAdder) { p.AddWorker(w.Address) })
	for watcher := range l.statusWatchers {
		watcher.workerAdded(w)
	}
}

func (l *Loop) workerRemoved(w *session.Worker, reason string) {
	l.workerChanged("remove-worker", w, message.Entry{"reason", reason})
	l.topics.peerLeft(w.Address, l.session.Now())

	NotifyPlugins(l, "remove_worker", func(p hook.WorkerRemover) { p.RemoveWorker(w.Address) })
	for watcher := range l.statusWatchers {
		watcher.workerRemoved(w.Address)
	}
}

func (l *Loop) clientAdded(id string) {
	l.recordPeerEvent("add-client", "client", id)
	NotifyPlugins(l, "add_client", func(p hook.ClientAdder) { p.AddClient(id) })
}

func (l *Loop) clientRemoved(id string) {
	delete(l.clientReaders, id)
	l.topics.unsubscribeAll(id)

	l.recordPeerEvent("remove-client", "client", id)
	l.topics.peerLeft(id, l.session.Now())
	NotifyPlugins(l, "remove_client", func(p hook.ClientRemover) { p.RemoveClient(id) })
}
