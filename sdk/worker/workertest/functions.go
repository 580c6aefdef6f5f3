package workertest

import (
	"context"
	"reflect"
	"sync"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/calls"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// programHost simulates a program host by calling functions in this process.
type programHost struct {
	worker *Worker

	mu      sync.Mutex
	lastID  uint64
	running map[uint64]*exec.Run
}

var _ calls.Connection = (*programHost)(nil)

// NewID implements calls.Connection.
func (h *programHost) NewID() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastID++
	return h.lastID
}

// Input implements calls.Connection.
func (h *programHost) Input(key wire.Key, value any) (programhost.Input, error) {
	o, err := values.Encode(value)
	return programhost.Input{Key: key, Value: o}, err
}

// Run implements calls.Connection.
func (h *programHost) Run(runs []programhost.Run, report func([]programhost.Result)) error {
	for i := 0; i < len(runs); i++ {
		seceded := func() {
			var results []programhost.Result
			for _, unstarted := range runs[i+1:] {
				results = append(results, programhost.Result{Run: unstarted.ID, Outcome: programhost.NotBegun})
			}

			runs = runs[:i+1]
			report(append(results, programhost.Result{Run: runs[i].ID, Outcome: programhost.Seceded}))
		}

		report([]programhost.Result{h.call(&runs[i], seceded)})
	}
	return nil
}

// call runs one task's function.
func (h *programHost) call(sent *programhost.Run, seceded func()) programhost.Result {
	t := h.worker.find(sent.Key)
	if t == nil { // the task has already timed out
		return programhost.Result{
			Run:     sent.ID,
			Outcome: programhost.Failed,
			Failure: &programhost.Failure{Text: context.DeadlineExceeded.Error()},
		}
	}

	done := make(chan *state.Done, 1)
	var run *exec.Run
	executor := exec.New(exec.Settings{
		Registry:       t.functions,
		Spiller:        spill.New(spill.Settings{}),
		Worker:         h.worker.host,
		AwaitFunctions: true,
		Post: func(event state.Event) {
			switch e := event.(type) {
			case func():
				e()
			case *state.Secede:
				seceded()
			case *state.Rejoin:
				run.FinishRejoin(h.worker.sender.Rejoin(run.Context(), sent.ID))
			case *state.Done:
				done <- e
			}
		},
	})

	msg := &wire.ComputeTask{
		Key:         sent.Key,
		RunSpec:     sent.Call,
		Runtime:     exec.RuntimeGo,
		Timeout:     sent.Timeout,
		Priority:    sent.Priority,
		Annotations: sent.Annotations,
	}
	run = executor.NewRunFromMessage(msg, len(sent.Inputs))
	for _, in := range sent.Inputs {
		run.AddInput(in.Key, values.NewEncoded(in.Value))
	}
	run.SetAssigned(sent.Assigned)

	h.mu.Lock()
	h.running[sent.ID] = run
	h.mu.Unlock()

	runs := []*exec.Run{run}
	executor.RunFrom(func() (next []*exec.Run, ok bool) {
		next = runs
		runs = nil
		return next, len(next) > 0
	})

	d := <-done
	<-executor.Close(errClosed)

	h.mu.Lock()
	delete(h.running, sent.ID)
	h.mu.Unlock()

	return resultOf(sent.ID, d)
}

// resultOf builds the result message for a finished function, including the value itself.
func resultOf(id uint64, d *state.Done) programhost.Result {
	r := programhost.Result{Run: id, Start: int64(d.Start * 1e9), Stop: int64(d.Stop * 1e9)}
	switch {
	case d.Reschedule:
		r.Outcome = programhost.Reschedule
	case d.Failure != nil:
		r.Outcome = programhost.Failed
		r.Failure = &programhost.Failure{
			Text:      d.Failure.Text,
			Traceback: d.Failure.TracebackText,
			Exception: d.Failure.Exception,
			Errors:    d.Failure.KnownErrors,
		}
	default:
		r.Type = d.Type
		r.Nbytes = d.Nbytes
		r.Kept = true
		r.Value = wire.Opaque{Ref: d.Data}
	}

	return r
}

// Cancel implements calls.Connection.
func (h *programHost) Cancel(id uint64, cause string) {
	h.mu.Lock()
	run := h.running[id]
	h.mu.Unlock()

	if run == nil {
		return
	}
	if cause == programhost.CauseTimeout {
		run.Cancel(context.DeadlineExceeded)
		return
	}
	run.Cancel(context.Canceled)
}

// Kill implements calls.Connection. It never kills the test process.
func (h *programHost) Kill(error) bool { return false }

// IsStarting implements calls.Connection.
func (h *programHost) IsStarting() bool { return false }

// Stored implements calls.Connection.
func (h *programHost) Stored(r *programhost.Result) any {
	v, err := valueOf(r.Value.Ref)
	return &hostedValue{value: v, err: err}
}

// Return implements calls.Connection.
func (h *programHost) Return() {}

// hostedValue simulates a result held by a program host.
type hostedValue struct {
	value any
	err   error
}

var _ values.Hosted = (*hostedValue)(nil)

// As implements values.Convertible.
func (v *hostedValue) As(t reflect.Type) (any, error) {
	o, err := v.Encode()
	if err != nil {
		return nil, err
	}
	return task.DecodeValue(o, t)
}

// Encode implements values.Convertible.
func (v *hostedValue) Encode() (wire.Opaque, error) {
	if v.err != nil {
		return wire.Opaque{}, v.err
	}
	return task.EncodeValue(v.value)
}

// Export is like Encode, but keeps the Go types. Encode omits them because a real worker
// class does not know the types of the user's program.
func (v *hostedValue) Export() (wire.Opaque, error) {
	if v.err != nil {
		return wire.Opaque{}, v.err
	}
	return task.EncodeLarge(v.value)
}

// EncodeExact implements values.Hosted.
func (v *hostedValue) EncodeExact() (wire.Opaque, error) { return v.Encode() }

// Lost implements values.Hosted.
func (v *hostedValue) Lost() error { return nil }

// Retain implements values.Retained. It is a no-op because the value is garbage collected.
func (v *hostedValue) Retain() {}

// Release implements values.Retained.
func (v *hostedValue) Release() {}
