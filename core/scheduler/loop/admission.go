package loop

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/admitter"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// This file asks the admission plugins about what arrives on streams. None of it runs on the loop.

// Admitter returns the holder of the admission plugins.
func (l *Loop) Admitter() *admitter.Admitter { return l.admitter }

// admissionTopic tells gdask's Python clients to name the calls in fused tasks from now on.
const admissionTopic = "gdask-admission"

// SetAdmission replaces the admission plugins. It may be called from any goroutine.
func (l *Loop) SetAdmission(stages []admission.Stage) {
	l.admitter.SetStages(stages)
	if len(stages) > 0 {
		l.Post(func() { l.RecordEvent(admissionTopic, wire.StringOpaque("changed")) })
	}
}

// AdmissionPeer returns what asks the admission plugins on behalf of a connection.
func (l *Loop) AdmissionPeer(c *wire.Conn) *admitter.Peer {
	return l.admitter.NewPeer(c, l.options.Wire.Access)
}

// recordDecision may be called from any goroutine.
func (l *Loop) recordDecision(e status.Event) {
	if e.Type != status.AdmissionChanged {
		l.log.Info("admission decision", "by", e.By, "decision", e.Text)
	}
	l.Push(state.RecordEvent(e))
}

// findParent sets r.parent and r.lineage for a graph. It fails only if the scheduler is stopping.
func (r *clientReader) findParent(m *wire.UpdateGraph) error {
	r.parent = nil
	r.lineage = ""
	if !r.l.admitter.IsActive() {
		return nil
	}

	if m.SubmittingTask != "" {
		var task state.ParentTask
		var found bool
		err := r.l.Read(r.l.ctx, func() { task, found = r.l.Machine().ParentTask(m.SubmittingTask, r.principal) })
		if err != nil {
			return err
		}
		if found {
			r.parent = admitter.ParentOf(task)
		}
	}

	r.lineage = r.admission.Lineage(r.claimed, r.parent)
	return nil
}

// admitPickles reports whether the client's graphs may be unpickled. If not, it has failed this one.
func (r *clientReader) admitPickles(m *wire.UpdateGraph) bool {
	if r.lineage == "" || r.admission.MayUnpickle() {
		return true
	}

	r.push() // a plugin can be slow, so apply earlier messages first
	request := &admission.Request{Kind: admission.PickledGraph, Operation: m.Op(), Sender: admission.Sender{Claimed: r.claimed}}
	request.Parent = r.parent
	_, err := r.admission.Admit(r.l.ctx, request)
	if err != nil {
		r.rejectGraph(m, nil, err)
	}
	return err == nil
}

// admitGraph returns a graph's tasks as the plugins have changed them. If they reject it, it has failed the graph.
func (r *clientReader) admitGraph(m *wire.UpdateGraph, tasks []wire.TaskDef) (_ []wire.TaskDef, ok bool) {
	if r.lineage == "" {
		return tasks, true
	}

	claimed := r.claimed
	if m.SubmittingTask != "" {
		claimed.Task = m.SubmittingTask.Short()
	}

	r.push()
	admitted, err := r.admission.AdmitGraph(r.l.ctx, claimed, r.parent, tasks)
	if err != nil {
		r.rejectGraph(m, tasks, err)
	}
	return admitted, err == nil
}

// maxRejectedPrefixes limits what is remembered of a rejected graph.
const maxRejectedPrefixes = 100

func (r *clientReader) rejectGraph(m *wire.UpdateGraph, tasks []wire.TaskDef, err error) {
	rejection, isDecision := errors.AsType[*admission.Error](err)
	if !isDecision {
		// The scheduler is stopping. Neither this message nor a later one may count as handled, so that the client sends them again.
		r.undecided = true
		return
	}

	r.warnOfRejection(rejection)

	var prefixes []string
	for i := 0; i < len(tasks) && len(prefixes) < maxRejectedPrefixes; i++ {
		if prefix := tasks[i].Key.Prefix(); !slices.Contains(prefixes, prefix) {
			prefixes = append(prefixes, strings.Clone(prefix))
		}
	}
	r.apply(state.RejectGraph{Client: r.id, Keys: m.Keys, Prefixes: prefixes, Generation: m.Generation, Error: rejection})
}

// maxWarnedRejections limits what a connection remembers, since a plugin may give each rejection its own reason.
const maxWarnedRejections = 1000

// warnOfRejection tells a Python client about each distinct rejection, since its program may never read the futures.
// A warning also reaches Dask's own client. Go clients log rejections themselves.
func (r *clientReader) warnOfRejection(rejection *admission.Error) {
	if r.conn.Peer().GDask || r.warned[*rejection] {
		return
	}

	if r.warned == nil || len(r.warned) >= maxWarnedRejections {
		r.warned = map[admission.Error]bool{}
	}
	r.warned[*rejection] = true

	text := "a submission was not admitted: " + rejection.Error()
	r.do(func() { driver{r.l}.Notify(session.ClientWarning{Client: r.client, Text: text}) })
}

// admitValues reports whether scattered values may be registered. If not, it has failed their keys.
func (r *clientReader) admitValues(op string, e *state.UpdateData) bool {
	if !r.l.admitter.IsActive() {
		return true
	}

	r.push()
	request := ScatterRequest(op, e)
	request.Sender.Claimed = r.claimed
	_, err := r.admission.Admit(r.l.ctx, request)
	if err == nil {
		return true
	}

	failed := &wire.UpdateGraph{}
	for _, h := range e.WhoHas {
		failed.Keys = append(failed.Keys, h.Key)
	}
	r.rejectGraph(failed, nil, err)
	r.l.AbandonValues(e)
	return false
}

// ScatterRequest describes values that a client has put on workers itself.
func ScatterRequest(op string, e *state.UpdateData) *admission.Request {
	request := &admission.Request{Kind: admission.Scatter, Operation: op, Count: len(e.WhoHas)}
	for _, size := range e.Nbytes {
		request.Bytes += size.Nbytes
	}
	return request
}

// AbandonValues has the workers drop the values of a scatter that was not admitted.
func (l *Loop) AbandonValues(e *state.UpdateData) {
	byWorker := map[string][]wire.Key{}
	for _, h := range e.WhoHas {
		for _, address := range h.Addresses {
			byWorker[address] = append(byWorker[address], h.Key)
		}
	}

	for address, keys := range byWorker {
		l.Push(state.AbandonScatter{Worker: address, Placement: e.Placement, Keys: keys})
	}
}

// admitWorker returns why a worker may not join, or "". If no plugin has decided, the worker must try again.
func (l *Loop) admitWorker(c *wire.Conn, w *session.Worker) (refusal string, isDecided bool) {
	if !l.admitter.IsActive() {
		return "", true
	}

	peer := l.AdmissionPeer(c)
	m := w.Registration
	claimed := &admission.Worker{
		Name:      cmp.Or(w.Name, w.Address),
		Address:   w.Address,
		Runtimes:  m.Runtimes,
		Threads:   m.NThreads,
		Resources: m.Resources,
	}
	if classes, _ := w.Class(); classes != "" {
		claimed.Classes = strings.Split(classes, ",")
	}
	if claimed.Runtimes == nil {
		claimed.Runtimes = []string{runtimes.Python}
	}

	_, err := peer.Admit(l.ctx, &admission.Request{Kind: admission.RegisterWorker, Operation: m.Op(), Worker: claimed})
	if err == nil {
		return "", true
	}

	// A refused worker exits. One that returns after a restart would lose its results to a plugin that is only slow.
	rejection, isDecision := errors.AsType[*admission.Error](err)
	return err.Error(), isDecision && !rejection.Unavailable
}
