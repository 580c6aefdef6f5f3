// Package actors has the actors that live in a worker: objects whose methods are
// called from other processes.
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
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// ErrStopping is the answer to calls that a worker cannot finish because it ends.
var ErrStopping = errors.New(actor.StoppingText)

var errActorEnded = errors.New("worker: the actor has ended: nobody holds a future of it any more")

// Settings of the actors of one worker.
type Settings struct {
	Address  string // contact address of the worker
	Executor *exec.Executor
	Logger   hclog.Logger
}

// Actors are those of one worker. They are safe for concurrent use.
type Actors struct {
	settings Settings
	ctx      context.Context // ends with the worker

	mu    sync.Mutex
	byKey map[wire.Key]*Actor
}

// New returns an empty set of actors, whose calls end with ctx.
func New(ctx context.Context, s Settings) *Actors {
	return &Actors{settings: s, ctx: ctx}
}

// Actor is an object that lives in this worker. Its calls run one at a time, in the
// order in which they came. The goroutine for them ends when there are none.
type Actor struct {
	actors *Actors
	key    wire.Key
	object any

	mu        sync.Mutex
	queue     []*call
	running   bool // there is a goroutine for the calls
	ended     bool
	current   *exec.Run // of the call that runs
	closeOnce sync.Once
}

var _ values.Convertible = (*Actor)(nil)

// call is one call of a method, or the reading of a field.
type call struct {
	name  string     // of the method or field
	chain []wire.Key // the actors that wait for the call, outermost first
	do    func(ctx context.Context) any
	done  chan struct{}
	reply any // valid after done
}

// Create makes an actor of the object that its task returned. It can be called only after
// Add.
func (as *Actors) Create(key wire.Key, object any) (any, error) {
	if object == nil {
		return nil, errors.New("worker: an actor's constructor returned nil; return the object, or an error")
	}
	return &Actor{actors: as, key: key, object: object}, nil
}

// Add lets calls find an actor whose task has ended. An actor that nobody needs any
// more ends instead; when the worker is ending, Close ends it.
func (as *Actors) Add(a *Actor, needed bool) {
	if !needed && a.end() {
		return
	}
	as.mu.Lock()
	defer as.mu.Unlock()
	if as.byKey == nil {
		as.byKey = make(map[wire.Key]*Actor)
	}
	as.byKey[a.key] = a
}

// Remove ends an actor that no client needs any more. When the worker is ending,
// Close does it instead.
func (as *Actors) Remove(a *Actor) {
	if !a.end() {
		return
	}
	as.mu.Lock()
	defer as.mu.Unlock()
	if as.byKey[a.key] == a {
		delete(as.byKey, a.key)
	}
}

// Close ends all actors. No call may run any more: the executor is closed first.
func (as *Actors) Close() {
	as.mu.Lock()
	all := as.byKey
	as.byKey = nil
	as.mu.Unlock()
	for _, a := range all {
		a.end()
		a.closeObject()
	}
}

func (as *Actors) find(k wire.Key) *Actor {
	as.mu.Lock()
	defer as.mu.Unlock()
	return as.byKey[k]
}

// Key is the key of the task that made the actor.
func (a *Actor) Key() wire.Key { return a.key }

func (a *Actor) ref() actor.Ref {
	return actor.Ref{Key: a.key, Address: a.actors.settings.Address, Type: values.TypeName(a.object)}
}

// Encode implements values.Convertible: peers get a handle of the actor.
func (a *Actor) Encode() (wire.Opaque, error) { return a.ref().Opaque(), nil }

// As implements values.Convertible: a task that has the actor among its arguments
// gets a handle.
func (a *Actor) As(t reflect.Type) (any, error) {
	if t.Kind() == reflect.Interface {
		return a.ref(), nil
	}
	v, err := task.DecodeValue(a.ref().Opaque(), t)
	if err != nil {
		return nil, fmt.Errorf("worker: %s is an actor, a %T; a task gets a handle of it, no %s: %w", a.key, a.object, t, err)
	}
	return v, nil
}

// call queues a call and waits for its reply, or for the worker's end.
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
	if a.ended {
		return errActorEnded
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

// runCalls runs the queued calls one after the other. A method that ends its
// goroutine fails its own call only: another goroutine goes on with the rest.
func (a *Actor) runCalls() {
	defer a.actors.settings.Executor.ProfileActor(a.key)()
	var c *call
	returned := false
	defer func() {
		if returned {
			return
		}
		c.answer(wire.FailureOf(exec.ErrGoexit))
		if !a.actors.settings.Executor.Go(a.runCalls) {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.failQueued()
		}
	}()
	for {
		if c = a.next(); c == nil {
			returned = true
			a.closeObject()
			return
		}
		c.answer(a.run(c))
	}
}

func (c *call) answer(reply any) {
	c.reply = reply
	close(c.done)
}

// next takes the first call from the queue. It returns nil when there is none, and
// the goroutine must end.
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

// run runs one call. Its context ends with the call, the actor or the worker.
func (a *Actor) run(c *call) any {
	a.mu.Lock()
	r := a.current
	a.mu.Unlock()
	stop := context.AfterFunc(a.actors.ctx, func() { r.Cancel(ErrStopping) })
	defer stop()
	defer r.Cancel(context.Canceled) // goroutines that the method left must not call other actors
	return c.do(r.Context())
}

// end fails the queued calls, cancels the one that runs, and closes the object. It
// returns false when the worker is ending and the object is still open.
func (a *Actor) end() bool {
	a.mu.Lock()
	a.ended = true
	a.failQueued() // before the running call can return, or the next one would begin
	if a.current != nil {
		a.current.Cancel(context.Canceled)
	}
	idle := !a.running
	a.mu.Unlock()
	return !idle || a.actors.settings.Executor.Go(a.closeObject)
}

// failQueued fails the calls that have not begun. The caller holds a.mu.
func (a *Actor) failQueued() {
	for _, c := range a.queue {
		c.answer(wire.FailureOf(errActorEnded))
	}
	a.queue = nil
}

// closeObject closes the object of an actor that has ended, if it can be closed.
func (a *Actor) closeObject() {
	a.mu.Lock()
	ended := a.ended
	a.mu.Unlock()
	closer, ok := a.object.(io.Closer)
	if !ok || !ended {
		return
	}
	a.closeOnce.Do(func() {
		defer func() {
			if p := recover(); p != nil {
				a.actors.settings.Logger.Warn("closing an actor failed", "actor", a.key, "panic", p)
			}
		}()
		if err := closer.Close(); err != nil {
			a.actors.settings.Logger.Warn("closing an actor failed", "actor", a.key, "error", err)
		}
	})
}
