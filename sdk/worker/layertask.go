package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/layer"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// A layerTask is the layer's side of one task; see [layerCall]. To its run, the engine is
// the other process that calls the function.
type layerTask struct {
	// start sets these.
	server   *layerServer
	first    *layer.Message // the "execute" or "call" message
	run      *exec.Run      // the task as the layer's class sees it
	deadline time.Time      // enforced by the engine; zero if there is none

	// events has room for "seceded" and "rejoined", which alternate, and for "ran".
	events  chan *layer.Message
	calling sync.Mutex // held during Invoke, since the engine accepts one "run" at a time
}

var (
	_ exec.RemoteCall = (*layerTask)(nil)
	_ exec.SlotHolder = (*layerTask)(nil)
)

// start starts the task in an "execute" or "call" message.
func (s *layerServer) start(m *layer.Message) {
	msg := &wire.ComputeTask{
		Key:             m.Task.Key,
		Runtime:         m.Task.Runtime,
		Priority:        m.Task.Priority,
		Client:          m.Task.Client,
		EarlierAttempts: m.Task.Attempt - 1,

		ResourceRestrictions: m.Task.Resources,
	}
	if m.Task.Annotations != nil {
		msg.Annotations = m.Task.Annotations.Opaque()
	}
	if b := m.Task.Batch; b != nil {
		msg.Item = &wire.BatchItem{Task: wire.BatchTask{Batch: b.Number, Index: b.Index}, BatchName: b.Name, Attempt: m.Task.Attempt}
	}

	t := &layerTask{server: s, first: m, run: s.executor.NewRunFromMessage(msg, 0), events: make(chan *layer.Message, 3)}
	t.run.SetRemote(t)
	t.run.SetAssigned(m.Assigned)
	t.applyCancellation(m)
	if m.Timeout > 0 {
		t.deadline = time.Now().Add(durationOf(m.Timeout))
	}

	s.mu.Lock()
	s.tasks[m.ID] = t
	s.mu.Unlock()

	select {
	case s.idle <- t:
	default:
		s.wg.Go(func() { s.work(t) })
	}
}

// work executes t and then further tasks.
func (s *layerServer) work(t *layerTask) {
	defer func() {
		if t != nil { // Execute called runtime.Goexit
			t.run.FinishGoexit()
		}
	}()

	for {
		t.run.Execute()
		t = nil

		select {
		case t = <-s.idle:
		case <-s.ctx.Done():
			return
		}
	}
}

// execute passes a task to the class's Execute, or to the function of its runtime.
func (s *layerServer) execute(ctx context.Context, run *exec.Run) (any, error) {
	t := run.Remote().(*layerTask)
	ctx = withReportedDeadline(ctx, t.deadline)

	if t.first.Op == layer.OpCall {
		return s.runtimes.Find(run.Runtime()).Call(ctx, run)
	}

	r, err := Task{run: run, next: s.stack.middlewares[0]}.Run(ctx)
	return r.forEngine(), err
}

// reportedDeadline is a context with a deadline that the engine enforces.
type reportedDeadline struct {
	context.Context
	deadline time.Time
}

// withReportedDeadline returns ctx with the deadline, unless that is zero.
func withReportedDeadline(ctx context.Context, deadline time.Time) context.Context {
	if deadline.IsZero() {
		return ctx
	}
	return reportedDeadline{Context: ctx, deadline: deadline}
}

// Deadline implements context.Context.
func (c reportedDeadline) Deadline() (time.Time, bool) { return c.deadline, true }

// deliver passes a message from the engine to its task, which may have returned.
func (s *layerServer) deliver(m *layer.Message) {
	s.mu.Lock()
	t := s.tasks[m.ID]
	s.mu.Unlock()

	if t == nil {
		if m.Request != 0 {
			s.conn.Reply(m, nil, nil)
		}
		return
	}

	t.applyCancellation(m)
	if m.Op != layer.OpCancel {
		t.events <- m
	}
}

// applyCancellation cancels the task if m says that the engine has.
func (t *layerTask) applyCancellation(m *layer.Message) {
	switch m.Cancelled {
	case "":
	case layer.TimedOut:
		t.run.Cancel(context.DeadlineExceeded)
	default:
		t.run.Cancel(context.Canceled)
	}
}

// Invoke implements exec.RemoteCall. It asks the engine to run the task.
func (t *layerTask) Invoke(ctx context.Context) (*exec.Result, error) {
	t.calling.Lock()
	defer t.calling.Unlock()

	conn := t.server.conn
	run := &layer.Message{Op: layer.OpRun, ID: t.first.ID, Assigned: exec.AssignedFrom(ctx), WatchSecede: t.run.HasSecedeHooks()}
	if deadline, ok := ctx.Deadline(); ok && !deadline.Equal(t.deadline) {
		run.Timeout = timeoutOf(ctx)
	}

	// The engine already knows when the task's own context is done, unless a lock is lost.
	run.Interruptible = ctx != t.run.Context() || t.run.HasLocks()
	conn.Send(run)

	var done <-chan struct{}
	if run.Interruptible {
		done = ctx.Done()
	}

	for {
		select {
		case m := <-t.events:
			if m.Op == layer.OpRan {
				return t.resultOf(m)
			}
			t.notify(m)
		case <-done:
			done = nil
			if errors.Is(ctx.Err(), context.Canceled) { // the engine enforces deadlines
				conn.Send(&layer.Message{Op: layer.OpInterrupt, ID: t.first.ID})
			}
		case <-conn.Done():
			return nil, conn.Err()
		}
	}
}

func (t *layerTask) notify(m *layer.Message) {
	if m.Op == layer.OpSeceded {
		t.run.NotifySeceded()
	} else {
		t.server.conn.Reply(m, nil, t.run.NotifyRejoined())
	}
}

func (t *layerTask) resultOf(ran *layer.Message) (*exec.Result, error) {
	if ran.Error != nil {
		return nil, &runError{error: ran.Error.Decode(nil), task: t, run: ran.Run}
	}
	return &exec.Result{Data: &engineValue{task: t, run: ran.Run}, Type: ran.Type, Nbytes: ran.Nbytes, Run: t.run}, nil
}

// runError is the error of a run. The engine keeps the original, which has more detail.
type runError struct {
	error
	task *layerTask
	run  int
}

func (e *runError) Unwrap() error { return e.error }

// Finish implements exec.RemoteCall. It returns the task to the engine.
func (t *layerTask) Finish(_, _ float64, value any, err error) {
	m := &layer.Message{Op: layer.OpReturn, ID: t.first.ID}
	if err == nil {
		err = t.describeResult(m, value)
	}
	if err != nil {
		t.describeError(m, err)
	}

	s := t.server
	s.mu.Lock()
	delete(s.tasks, m.ID)
	s.mu.Unlock()

	s.conn.Send(m)
}

// describeResult puts the task's result in m: a run's number if the value is still in the engine, or else its bytes.
func (t *layerTask) describeResult(m *layer.Message, value any) (err error) {
	defer recoverInto(&err) // encoding calls the value's methods

	inEngine := engineValueOf(value)
	switch {
	case value == nil:
		return nil
	case inEngine != nil && inEngine.task == t:
		m.Run = inEngine.run
		return nil
	case inEngine != nil:
		return fmt.Errorf("worker: Execute returned the result of task %s for task %s; return the result of "+
			"the task's own Run call, or copy it with Result.MarshalBinary", inEngine.task.run.Key(), t.run.Key())
	}

	data, err := exec.SaveResult(value)
	if err != nil && t.run.Runtime() == exec.RuntimePython {
		data, err = saveWithoutTypes(value)
	}
	if err == nil {
		err = layer.CheckSize(int64(len(data)))
	}
	if err != nil {
		return fmt.Errorf("worker class %s: cannot send the result of task %s to the worker: %w", t.server.class.Name(), t.run.Key(), err)
	}

	m.Data = data
	return nil
}

// saveWithoutTypes saves a value whose Go types have no names, which Python does not need.
func saveWithoutTypes(value any) ([]byte, error) {
	encoded, err := task.EncodeValue(value)
	if err != nil {
		return nil, err
	}
	return exec.SaveResult(&exec.Result{Data: values.NewEncoded(encoded), Type: values.TypeName(value), Nbytes: encoded.Nbytes()})
}

// describeError puts the task's error in m. It refers to the run that failed, if any, whose original error the engine
// has.
func (t *layerTask) describeError(m *layer.Message, err error) {
	defer func() { _ = recover() }() // NewError reports a panic in the error's methods

	m.Error = layer.NewError(err)
	if cause, ok := errors.AsType[*runError](err); ok && cause.task == t {
		m.Run = cause.run
		if err == error(cause) { //nolint:errorlint // the class did not wrap it
			m.Error = nil
		}
	}
}

// Cancel implements exec.RemoteCall. Invoke passes on what the engine does not know.
func (t *layerTask) Cancel(error) {}

// Kill implements exec.RemoteCall.
func (t *layerTask) Kill() bool { return false }

// request sends a request about the task. Like the same call in the engine's process, it is not
// interrupted by a cancellation.
func (t *layerTask) request(m *layer.Message) (*layer.Message, error) {
	m.ID = t.first.ID
	reply, err := t.server.conn.Call(t.server.ctx, m)
	if err != nil {
		return &layer.Message{}, err
	}
	return reply, nil
}

// Secede implements exec.SlotHolder.
func (t *layerTask) Secede() { _, _ = t.request(&layer.Message{Op: layer.OpSecede}) }

// Rejoin implements exec.SlotHolder. If ctx is done first, the task rejoins in the background.
func (t *layerTask) Rejoin(ctx context.Context) error {
	_, err := t.server.conn.Call(ctx, &layer.Message{Op: layer.OpRejoin, ID: t.first.ID})
	return err
}

// The methods of taskSource that cannot report an error fail only if the worker is gone.

func (t *layerTask) Function() string {
	reply, _ := t.request(&layer.Message{Op: layer.OpFunction})
	return reply.Text
}

func (t *layerTask) Program() string {
	reply, _ := t.request(&layer.Message{Op: layer.OpProgram})
	return reply.Text
}

func (t *layerTask) CheckPure() error {
	_, err := t.request(&layer.Message{Op: layer.OpPure})
	return err
}

func (t *layerTask) Fingerprint() (string, error) {
	reply, err := t.request(&layer.Message{Op: layer.OpFingerprint})
	return reply.Text, err
}

func (t *layerTask) PythonSteps() ([]string, error) {
	reply, err := t.request(&layer.Message{Op: layer.OpSteps})
	return reply.Steps, err
}

func (t *layerTask) Spec() wire.Opaque {
	reply, _ := t.request(&layer.Message{Op: layer.OpSpec})
	return reply.Value.Opaque()
}

func (t *layerTask) Args() ([]any, error) {
	reply, err := t.request(&layer.Message{Op: layer.OpArgs})
	if err != nil {
		return nil, err
	}

	decoded, err := task.DecodeValue(reply.Value.Opaque(), reflect.TypeFor[[]any]())
	args, _ := decoded.([]any)
	return args, err
}

func (t *layerTask) Inputs(f func(key wire.Key, decode func(reflect.Type) (any, error))) {
	reply, _ := t.request(&layer.Message{Op: layer.OpInputs})
	for _, input := range reply.Inputs {
		f(input.Key, func(typ reflect.Type) (any, error) {
			if input.Error != nil {
				return nil, input.Error.Decode(nil)
			}
			return values.NewEncoded(input.Value.Opaque()).As(typ)
		})
	}
}

func (t *layerTask) Output() (stdout, stderr io.Writer) {
	if t.run.Item() == nil {
		return nil, nil
	}
	return layerOutput{task: t, op: layer.OpStdout}, layerOutput{task: t, op: layer.OpStderr}
}

// layerOutput is one of the output streams of a batch's task.
type layerOutput struct {
	task *layerTask
	op   string
}

// Write implements io.Writer.
func (o layerOutput) Write(p []byte) (written int, err error) {
	for chunk := range slices.Chunk(p, wire.KeptOutput) {
		if _, err := o.task.request(&layer.Message{Op: o.op, Data: chunk}); err != nil {
			return written, err
		}
		written += len(chunk)
	}
	return written, nil
}

// An engineValue is a layer's handle for the result of a run, which stays in the engine.
type engineValue struct {
	task *layerTask
	run  int
}

// engineValueOf returns the handle in a value from [Result.forEngine], or nil.
func engineValueOf(value any) *engineValue {
	result, ok := value.(*exec.Result)
	if !ok {
		return nil
	}

	handle, _ := result.Data.(*engineValue)
	return handle
}

func (v *engineValue) marshal() ([]byte, error) {
	reply, err := v.task.request(&layer.Message{Op: layer.OpMarshal, Run: v.run})
	return reply.Data, err
}

// load copies the result into this process.
func (v *engineValue) load() (*exec.Result, error) {
	data, err := v.marshal()
	if err != nil {
		return nil, err
	}

	copied, err := exec.RestoreResult(data)
	if err != nil {
		return nil, err
	}

	copied.Run = v.task.run
	return copied, nil
}
