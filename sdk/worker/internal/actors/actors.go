// Package actors manages a worker's actors, which are objects whose methods are called
// from other processes.
package actors

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// ErrStopping is returned for calls that cannot complete because the worker is shutting down.
var ErrStopping = knownerrors.Mark(errors.New(actor.StoppingText), knownerrors.ErrWorkerStopping)

var errActorReleased = errors.New("worker: actor was released: no future refers to it anymore")

// Settings configures the actors of a worker.
type Settings struct {
	Address  string // worker's contact address
	Executor *exec.Executor
	Logger   hclog.Logger
}

// Actors is the set of actors on one worker. It is safe for concurrent use.
type Actors struct {
	// Replies also covers the actors in the worker's child processes.
	Replies actorcall.Replies

	settings Settings
	ctx      context.Context // cancelled when the worker stops

	mu    sync.Mutex
	byKey map[wire.Key]*Actor
}

// New returns an empty set of actors. Their calls are cancelled when ctx is done.
func New(ctx context.Context, s Settings) *Actors {
	return &Actors{settings: s, ctx: ctx}
}

// An Actor is an object hosted by this worker. Its calls run one at a time, in arrival
// order, on a goroutine that exits when the queue is empty.
type Actor struct {
	actors *Actors
	key    wire.Key
	object any

	mu        sync.Mutex
	queue     []*call
	running   bool // a goroutine is processing the queue
	stopped   bool
	current   *exec.Run // call in progress
	closeOnce sync.Once
}

var _ values.Convertible = (*Actor)(nil)

// A call is a single method call or field read.
type call struct {
	name  string     // method or field name
	chain []wire.Key // actors waiting on this call, outermost first
	do    func(ctx context.Context) any
	done  chan struct{}
	reply any // valid once done is closed
}

// Create wraps the object returned by a task in an Actor. The actor cannot be called
// until it is passed to Add.
func (as *Actors) Create(key wire.Key, object any) (any, error) {
	if object == nil {
		return nil, errors.New("worker: actor constructor returned nil; return an object or an error")
	}
	return &Actor{actors: as, key: key, object: object}, nil
}

// Add makes an actor callable once its task has finished. If the actor is no longer
// needed, Add stops it instead, or leaves that to Close if the worker is shutting down.
func (as *Actors) Add(a *Actor, needed bool) {
	if !needed {
		if stopped := a.stop(); stopped {
			return
		}
	}

	as.mu.Lock()
	defer as.mu.Unlock()

	if as.byKey == nil {
		as.byKey = make(map[wire.Key]*Actor)
	}
	as.byKey[a.key] = a
}

// Remove stops an actor that is no longer needed by any client. If the worker is shutting
// down, it leaves that to Close.
func (as *Actors) Remove(a *Actor) {
	if stopped := a.stop(); !stopped {
		return
	}

	as.mu.Lock()
	defer as.mu.Unlock()

	if as.byKey[a.key] == a {
		delete(as.byKey, a.key)
	}
}

// Close stops all actors. The executor must be closed first, so that no calls are running.
func (as *Actors) Close() {
	as.mu.Lock()
	all := as.byKey
	as.byKey = nil
	as.mu.Unlock()

	for _, a := range all {
		a.stop()
		a.closeObject()
	}
}

func (as *Actors) find(k wire.Key) *Actor {
	as.mu.Lock()
	defer as.mu.Unlock()
	return as.byKey[k]
}

// Key returns the key of the task that created the actor.
func (a *Actor) Key() wire.Key { return a.key }

func (a *Actor) ref() actor.Ref {
	return actor.Ref{Key: a.key, Address: a.actors.settings.Address, Type: values.TypeName(a.object)}
}

// Encode implements values.Convertible by encoding a handle to the actor.
func (a *Actor) Encode() (wire.Opaque, error) { return a.ref().Opaque(), nil }

// As implements values.Convertible. A task that takes the actor as an argument receives a
// handle to it.
func (a *Actor) As(t reflect.Type) (any, error) {
	if t.Kind() == reflect.Interface {
		return a.ref(), nil
	}

	v, err := task.DecodeValue(a.ref().Opaque(), t)
	if err != nil {
		return nil, fmt.Errorf("worker: %s is an actor of type %T; "+
			"tasks receive a handle to it, which cannot be converted to %s: %w", a.key, a.object, t, err)
	}
	return v, nil
}

// call queues c and waits until it completes or the worker stops.
func (a *Actor) call(c *call) any {
	c.done = make(chan struct{})
	if err := a.submit(c); err != nil {
		return wire.FailureOf(err)
	}

	select {
	case <-c.done:
		return c.reply
	case <-a.actors.ctx.Done():
		return wire.FailureOf(ErrStopping)
	}
}

func (a *Actor) submit(c *call) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.stopped {
		return errActorReleased
	}

	a.queue = append(a.queue, c)
	if !a.running {
		if !a.actors.settings.Executor.Go(a.runCalls) {
			return ErrStopping
		}
		a.running = true
	}
	return nil
}

// runCalls runs the queued calls in order. If a method calls runtime.Goexit, only that
// call fails, and a new goroutine takes over the queue.
func (a *Actor) runCalls() {
	stopProfiling := a.actors.settings.Executor.ProfileActor(a.key)
	defer stopProfiling()

	var c *call
	returned := false
	defer func() {
		if returned {
			return
		}

		c.respond(wire.FailureOf(exec.ErrGoexit))
		if !a.actors.settings.Executor.Go(a.runCalls) {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.failQueued()
		}
	}()

	for {
		c = a.next()
		if c == nil {
			returned = true
			a.closeObject()
			return
		}
		c.respond(a.run(c))
	}
}

func (c *call) respond(reply any) {
	c.reply = reply
	close(c.done)
}

// next dequeues the next call. It returns nil if the queue is empty, in which case the
// goroutine must exit.
func (a *Actor) next() *call {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.current = nil
	if len(a.queue) == 0 {
		a.running = false
		return nil
	}

	c := a.queue[0]
	a.queue[0] = nil
	a.queue = a.queue[1:]
	a.current = a.actors.settings.Executor.NewActorCall(a.key, c.chain)
	return c
}

// run executes c. The call's context is cancelled when the call returns or the actor or
// worker stops.
func (a *Actor) run(c *call) any {
	a.mu.Lock()
	r := a.current
	a.mu.Unlock()

	stop := context.AfterFunc(a.actors.ctx, func() { r.Cancel(ErrStopping) })
	defer stop()
	defer r.Cancel(context.Canceled) // keep leaked goroutines from calling other actors
	return c.do(r.Context())
}

// stop fails the queued calls, cancels the running one, and closes the object. It returns
// false if the object was left open because the worker is shutting down.
func (a *Actor) stop() bool {
	a.mu.Lock()
	a.stopped = true
	a.failQueued() // first, or the next call could start when the current one returns
	if a.current != nil {
		a.current.Cancel(context.Canceled)
	}
	running := a.running
	a.mu.Unlock()

	if running {
		return true // runCalls closes the object after the current call
	}
	return a.actors.settings.Executor.Go(a.closeObject)
}

// failQueued fails all calls that have not started. The caller must hold a.mu.
func (a *Actor) failQueued() {
	for _, c := range a.queue {
		c.respond(wire.FailureOf(errActorReleased))
	}
	a.queue = nil
}

// closeObject closes the object if the actor has stopped and the object is an io.Closer.
func (a *Actor) closeObject() {
	a.mu.Lock()
	done := a.stopped
	a.mu.Unlock()

	closer, ok := a.object.(io.Closer)
	if !ok || !done {
		return
	}

	a.closeOnce.Do(func() {
		defer func() {
			if p := recover(); p != nil {
				a.actors.settings.Logger.Warn("failed to close actor", "actor", a.key, "panic", p)
			}
		}()

		if err := closer.Close(); err != nil {
			a.actors.settings.Logger.Warn("failed to close actor", "actor", a.key, "error", err)
		}
	})
}
