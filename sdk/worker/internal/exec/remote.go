package exec

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// ErrCalledLater is what Execute gets for a function that is not called, because those before it
// take long. Whatever it returns then is ignored, and it is called again for the task.
var ErrCalledLater = errors.New("worker: the program calls this function later; Execute is called again for the task")

// Remote has functions called that are in other programs than this process. Workers have one, see
// package calls; program hosts have none.
type Remote interface {
	// NewRun returns an empty run of a task, with the part of it that calls the function. Both are
	// nil if the function is in this process.
	NewRun(msg *wire.ComputeTask) (*Run, RemoteCall)
	// RunInSlot runs a task in the slot of the caller, together with others if it takes them by
	// [Executor.TakeWaiting].
	RunInSlot(r *Run)
	// Close is called when the executor closes, and does not wait.
	Close()
}

// RemoteCall is what a run has in addition when its function is in another program.
type RemoteCall interface {
	// Invoke calls the function, and returns when that has returned.
	Invoke(ctx context.Context) (*Result, error)
	// Cancel ends the context of the function. It does not wait.
	Cancel(err error)
	// Kill ends the process of the function if that is the only one that can run there, and returns
	// whether it does.
	Kill() bool
	// Finish gets what the Execute of the worker class has returned, and tells the machine.
	Finish(start, stop float64, value any, err error)
}

// Result is the result of a function in another program.
type Result struct {
	Data   any // what the worker keeps
	Type   string
	Nbytes int64
	Run    *Run // that has called the function

	// For clients in Python, see programhost.Result:
	Python  *state.PythonReport
	Pickled wire.Opaque
}

// isNil reports whether the function has no result, or nil, in Go or Python.
func (v *Result) isNil() bool { return v.Type == "nil" || v.Type == "NoneType" }

// SetRemote has functions of other programs called by remote. It must come before the first run.
func (e *Executor) SetRemote(remote Remote) { e.remote = remote }

// TakeWaiting returns r, which has a slot, and takes waiting runs of the same program into that
// slot: at most its share of the queue. Runs only wait there while tasks are short, see
// [PrefetchTuner].
func (e *Executor) TakeWaiting(r *Run) []*Run {
	e.mu.Lock()
	defer e.mu.Unlock()
	share := (len(e.queue) - e.head + e.slots - 1) / e.slots
	taken, goroutine := append(make([]*Run, 0, share+1), r), e.running[r]
	for ; share > 0; share-- {
		next := e.queue[e.head]
		if next.remote == nil || next.msg.Program != r.msg.Program {
			break
		}
		e.queue[e.head] = nil
		e.head++
		e.running[next] = goroutine
		taken = append(taken, next)
	}
	if e.head == len(e.queue) {
		e.queue, e.head = e.queue[:0], 0
	}
	return taken
}

// GoFromSlot runs f in a goroutine that Close waits for. Only code that runs in a slot may call it.
func (e *Executor) GoFromSlot(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.goLocked(f)
}

// HasExecute reports whether the worker class has an Execute of its own.
func (e *Executor) HasExecute() bool { return e.settings.Execute != nil }

// Post hands the worker's machine events in one piece.
func (e *Executor) Post(events []state.Event) {
	switch len(events) {
	case 0:
	case 1:
		e.settings.Post(events[0])
	default:
		e.settings.Post(events)
	}
}

// Message is what the scheduler has sent.
func (r *Run) Message() *wire.ComputeTask { return r.msg }

// Remote is the part of the run that calls its function; nil if that is in this process.
func (r *Run) Remote() RemoteCall { return r.remote }

// SetStart says when the function began, in nanoseconds since 1970.
func (r *Run) SetStart(at int64) { r.startedAt.Store(at) }

// setRemoteResult stores the result of a function in another program.
func (r *Run) setRemoteResult(v *Result) {
	d := &r.result
	if v.Run != r {
		d.Failure = failureOf(fmt.Errorf("worker: Execute has returned the result of the function of %s for %s; return that of the task's own call of Run", v.Run.key, r.key))
		return
	}
	d.Data, d.Type, d.Nbytes, d.Python = v.Data, v.Type, v.Nbytes, v.Python
	if !v.Pickled.IsZero() && r.executor.sendsResults() {
		pickled := v.Pickled // the memory of v is used again
		d.Encoded = &pickled
	}
	hosted, ok := v.Data.(values.Hosted)
	d.Hosted = ok
	if !ok || r.msg.Actor {
		return
	}
	if r.spillLarge(); !d.Hosted { // it is on disk, or too large for the disk as well
		hosted.Release()
	}
}

// dropResult has a program host forget the result of the run. After an error the caller does that.
func (r *Run) dropResult(value any, err error) {
	if v, ok := value.(*Result); ok && v != nil && v.Run == r && err == nil {
		if hosted, ok := v.Data.(values.Hosted); ok {
			hosted.Release()
		}
	}
}

// DeathOf returns how a program host has ended, if that is why a run failed. The scheduler then
// has the task run again, unless that happens too often.
func DeathOf(err error) *wire.WorkerDeath {
	if ended, ok := errors.AsType[interface {
		error
		Death() *wire.WorkerDeath
	}](err); ok {
		return ended.Death()
	}
	return nil
}
