package loop

import (
	"fmt"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/sharedspec"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// deliver dispatches the state machine's output: messages to workers and clients, results
// to requests, and reports to the log.
func (l *Loop) deliver(out *state.Output) {
	for _, k := range out.ForgottenKeys { // before any peer is notified
		l.Requests.TaskForgotten(k)
	}
	for i := range out.WorkerMessages {
		l.toWorker(out.WorkerMessages[i].Address, out.WorkerMessages[i].Msg)
	}
	for i := range out.ClientMessages {
		l.toClient(out.ClientMessages[i].Client, out.ClientMessages[i].Msg)
	}
	if out.StandbyChanged {
		l.updateStandby()
	}
	for _, u := range out.UnsupportedTasks {
		l.warnOfUnsupported(u)
	}
	for _, b := range l.unsent {
		b.send()
	}
	clear(l.unsent)
	l.unsent = l.unsent[:0]
	l.rejected = append(l.rejected, out.RejectedWorkers...)
	for i := range out.Alarms {
		l.reportAlarm(&out.Alarms[i])
	}
	for _, st := range out.StatusChanges {
		if w := l.Workers[st.Address]; w != nil {
			l.statusChanged(w, st.Status)
		}
	}
	for _, d := range out.OperationResults {
		l.operations.finish(d)
	}
	if len(out.EndedShuffles)+len(out.FailedShuffles) > 0 {
		l.shufflesChanged(out)
	}
	if r := out.Recovery; r != nil {
		l.Post(func() { l.reportRecovery(r) })
	}
	for _, e := range out.Errors {
		l.reportDefect(&e)
	}
	for _, w := range out.Warnings {
		l.Log.Warn("problem in submitted graph", "problem", w)
	}
	for _, t := range out.FailedTasks {
		l.logFailure(l.failures.Add(t))
	}
	if l.Traces != nil && len(out.GraphSpans)+len(out.RunSpans) > 0 {
		l.Traces.Add(out.GraphSpans, out.RunSpans)
	}
	for _, c := range out.CloseWorkers {
		if w := l.Workers[c.Address]; w != nil {
			l.RemoveWorker(w, c.Reason)
		}
	}
	if len(out.CloseWorkers) > 0 {
		l.Flush() // the removals produced more messages
	}
}

// toWorker queues a state machine message for a worker.
func (l *Loop) toWorker(address string, m wire.Msg) {
	w := l.lastWorker
	if w == nil || w.Address != address || w.Removed {
		if w = l.Workers[address]; w == nil {
			return
		}
		l.lastWorker = w
	}
	if ct, ok := m.(*wire.ComputeTask); ok {
		ct.RunSpec = sharedspec.Expand(ct.RunSpec)
	}
	if !w.byRef && !l.encodeRunSpec(w, m) {
		return
	}
	if !w.GDask {
		dropWorkerExtensions(m)
	}
	if w.out.add(m) {
		l.unsent = append(l.unsent, &w.out)
	}
}

// encodeRunSpec serializes a run spec that an in-process client passed by reference, so
// that it can be sent to a worker in another process. If that is not possible, it fails
// the task and returns false.
func (l *Loop) encodeRunSpec(w *Worker, m wire.Msg) bool {
	ct, ok := m.(*wire.ComputeTask)
	if !ok || ct.RunSpec.Ref == nil || len(ct.RunSpec.Raw) > 0 {
		return true
	}
	spec, ok := ct.RunSpec.Ref.(interface{ Encode() (wire.Opaque, error) })
	err := fmt.Errorf("run spec of type %T cannot be serialized", ct.RunSpec.Ref)
	if ok {
		if ct.RunSpec, err = spec.Encode(); err == nil {
			return true
		}
	}
	l.failUnsent(w, ct, err)
	return false
}

// failUnsent fails a task that cannot be sent to its worker.
func (l *Loop) failUnsent(w *Worker, ct *wire.ComputeTask, err error) {
	text := fmt.Sprintf("cannot send task %s to worker %s: %v", ct.Key, w.Address, err)
	l.inbox.push(item{from: w, ev: state.TaskErred{Worker: w.Address, TaskErred: &wire.TaskErred{
		Key: ct.Key, RunID: ct.RunID, Status: "error", Exception: wire.StringOpaque(text), ExceptionText: text,
	}}})
}

// tooLarge handles a message that a worker running an older release would reject for its size.
func (l *Loop) tooLarge(w *Worker, m wire.Msg, err error) {
	if ct, ok := m.(*wire.ComputeTask); ok {
		l.failUnsent(w, ct, err)
		return
	}
	l.Log.Error("dropping message that is too large for worker", "worker", w.Address, "op", m.Op(), "error", err)
}

// toClient queues a message for a client.
func (l *Loop) toClient(id string, m wire.Msg) {
	c := l.lastClient
	if c == nil || c.id != id || c.removed {
		if c = l.Clients[id]; c == nil {
			if l.Batches != nil && batch.IsClient(id) {
				l.batchMessages = append(l.batchMessages, m)
			}
			return
		}
		l.lastClient = c
	}
	c.dropExtensions(m)
	if c.out.add(m) {
		l.unsent = append(l.unsent, &c.out)
	}
}

// SendToWorker queues a message that did not originate in the state machine.
func (l *Loop) SendToWorker(w *Worker, m wire.Msg) {
	if !w.Removed && w.out.add(m) {
		l.unsent = append(l.unsent, &w.out)
	}
}

// batchedSend collects the messages for one worker or client while the loop processes a
// batch, then sends them together, like Dask's BatchedSend. It is owned by the loop.
type batchedSend struct {
	// stream is nil until the peer has received its registration reply. Messages are
	// buffered until then.
	stream *wire.Stream
	batch  []wire.Msg
	listed bool // already in Loop.unsent
	closed bool // messages are discarded
}

// add queues a message. It reports whether the caller must append b to Loop.unsent.
func (b *batchedSend) add(m wire.Msg) bool {
	if b.closed {
		return false
	}
	b.batch = append(b.batch, m)
	if b.listed {
		return false
	}
	b.listed = true
	return true
}

// waiting returns the number of messages not yet written.
func (b *batchedSend) waiting() int {
	n := len(b.batch)
	if b.stream != nil {
		n += b.stream.Queued()
	}
	return n
}

// send passes the messages to the stream, if there is one.
func (b *batchedSend) send() {
	b.listed = false
	if b.stream == nil || len(b.batch) == 0 {
		return
	}
	b.stream.Send(b.batch...)
	clear(b.batch)
	b.batch = b.batch[:0]
	if cap(b.batch) > maxKeptBatch {
		b.batch = nil
	}
}

// maxKeptBatch is the capacity, in messages, above which a buffer is not reused.
const maxKeptBatch = 1 << 14

// attach sets the stream and sends any buffered messages.
func (b *batchedSend) attach(st *wire.Stream) {
	b.stream = st
	b.send()
}

// drop discards unsent messages and rejects new ones.
func (b *batchedSend) drop() {
	b.closed = true
	b.stream, b.batch = nil, nil
}

// dropExtensions strips gdask-only fields from a message, because Dask clients and
// workers reject unknown fields.

func (c *Client) dropExtensions(m wire.Msg) {
	if k, ok := m.(*wire.KeyInMemory); ok && k.Value != nil {
		pickled := !k.Type.IsNil() // only Python workers report the class
		if pickled && !c.smallResults || !pickled && !c.GDask {
			k.Value = nil
		}
	}
	if c.GDask {
		return
	}
	switch m := m.(type) {
	case *wire.KeyInMemory:
		m.Typename, m.Nbytes = "", 0
	case *wire.TaskErred:
		if m.Exception.IsNil() && m.ExceptionText != "" {
			m.Exception = wire.StringOpaque(m.ExceptionText)
		}
		*m = wire.TaskErred{Key: m.Key, Exception: m.Exception, Traceback: m.Traceback}
	}
}

func dropWorkerExtensions(m wire.Msg) {
	if m, ok := m.(*wire.ComputeTask); ok {
		m.Runtime, m.Program, m.Timeout = "", "", 0
		if m.Annotations.IsNil() { // Dask requires a map
			m.Annotations = wire.Opaque{Raw: []byte{0x80}}
		}
	}
}
