package worker

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// A Scope gives a running task access to its own metadata and to its worker.
type Scope struct {
	run      *exec.Run
	worker   scopeWorker
	assigned *map[string]string // nil if none; a pointer keeps Scope comparable
}

// scopeWorker is either the worker in this process or, in a program host, a proxy for it.
type scopeWorker interface {
	hook.Worker
	Transports() *comm.Set
	Actors() *actor.Caller
	Go(f func()) bool
	PublishEvent(msg wire.Opaque, topics ...string) error
}

// FromContext returns the scope of the task associated with ctx, or nil if there is none.
func FromContext(ctx context.Context) *Scope {
	run := exec.FromContext(ctx)
	if run == nil {
		return nil
	}

	w, ok := run.Worker().(scopeWorker)
	if !ok {
		return nil
	}

	s := &Scope{run: run, worker: w}
	if values := exec.AssignedFrom(ctx); values != nil {
		s.assigned = new(values) // &values would be allocated for every task
	}
	return s
}

// Key returns the key of the running task.
func (s *Scope) Key() wire.Key { return s.run.Key() }

// Worker returns the worker's contact address.
func (s *Scope) Worker() string { return s.worker.Address() }

// Name returns the worker's name.
func (s *Scope) Name() string { return s.worker.Name() }

// Scheduler returns the scheduler's contact address. A task can connect a client to it to
// submit more tasks.
func (s *Scope) Scheduler() string { return s.worker.Scheduler() }

// Transports returns the comm protocols that the worker can dial.
func (s *Scope) Transports() *comm.Set { return s.worker.Transports() }

// LocalDirectory returns the worker's private scratch directory, which is removed when
// the worker exits.
func (s *Scope) LocalDirectory() string { return s.worker.LocalDirectory() }

// Actors returns the Caller used to invoke actor methods from this worker.
func (s *Scope) Actors() *actor.Caller { return s.worker.Actors() }

// Go runs f in a goroutine that the worker waits for during shutdown. If the worker is
// already shutting down, Go returns false without running f.
func (s *Scope) Go(f func()) bool { return s.worker.Go(f) }

// CallChain returns the keys of the actors whose methods are waiting on the caller, from
// the outermost to the currently running actor. It returns nil outside an actor.
func (s *Scope) CallChain() []wire.Key { return s.run.CallChain() }

// Annotations returns the annotations that the client attached to the task.
func (s *Scope) Annotations() wire.Opaque { return s.run.Annotations() }

// Assigned returns the values that the worker class passed to [Task.RunWith], such as a
// GPU index. The caller must not modify the map.
func (s *Scope) Assigned() map[string]string {
	if s.assigned == nil {
		return nil
	}
	return *s.assigned
}

// Priority returns the task's scheduling priority. Lower values run first.
func (s *Scope) Priority() []float64 { return s.run.Priority() }

// Secede releases the task's slot for use by another task while this one keeps running. A
// task that waits for tasks it submitted must secede, or it may deadlock.
func (s *Scope) Secede() { s.run.Secede() }

// Rejoin waits to reacquire a slot after Secede. If ctx or the task is cancelled first,
// Rejoin returns an error and the task continues without a slot.
func (s *Scope) Rejoin(ctx context.Context) error { return s.run.Rejoin(ctx) }

// LogEvent publishes msg to the given topics. The scheduler delivers it to clients
// subscribed to any of them.
func (s *Scope) LogEvent(msg wire.Opaque, topics ...string) error {
	return s.worker.PublishEvent(msg, topics...)
}

// Logger returns the worker's logger. Clients can read its output or have it forwarded to them.
func (s *Scope) Logger() hclog.Logger { return s.worker.Logger() }
