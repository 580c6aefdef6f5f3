// Package request has what the handlers of all requests share: the request itself, the
// connection that it came over, and the scheduler.
package request

import (
	"context"
	"fmt"
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// Call is a request that is being processed.
type Call struct {
	*Scheduler
	message.Fields                 // none for heartbeats, which have a Go struct in Msg
	Ctx            context.Context // ends with the scheduler; see EndWithCaller
	Msg            wire.Msg
	Conn           *Conn  // nil if the scheduler itself asks
	Caller         string // describes who asks when there is no Conn; "" for the scheduler itself
	Undo           func() // releases what the request has acquired; called when the answer cannot be sent
	CallerGone     bool   // nobody waits for the answer
	// Confirm is set when the caller confirms the answer. Without a confirmation Undo
	// is called too.
	Confirm bool
}

// Handler processes a request and returns the answer. An error is sent in the form that
// Dask expects.
type Handler func(c *Call) (any, error)

// Handlers has a handler for each operation, by its name.
type Handlers map[string]Handler

// Join joins the handlers of several files. Two for the same operation are an error.
func Join(all ...Handlers) (Handlers, error) {
	joined := Handlers{}
	for _, handlers := range all {
		for op, h := range handlers {
			if joined[op] != nil {
				return nil, fmt.Errorf("operation %s has two handlers", op)
			}
			joined[op] = h
		}
	}
	return joined, nil
}

// WithKeys returns a handler that reads the field keys.
func WithKeys(h func(c *Call, keys []wire.Key) (any, error)) Handler {
	return func(c *Call) (any, error) {
		keys, err := c.Keys("keys")
		if err != nil {
			return nil, err
		}
		return h(c, keys)
	}
}

// PerWorker returns a handler that answers with a value for each worker that the field workers
// names, or for all. nil leaves a worker out.
func PerWorker(value func(l *loop.Loop, w *loop.Worker) any) Handler {
	return func(c *Call) (any, error) {
		names, err := c.WorkerNames()
		if err != nil {
			return nil, err
		}
		out := message.OrderedMap{}
		err = c.Read(func(l *loop.Loop) {
			for _, w := range l.FindWorkers(names) {
				if v := value(l, w); v != nil {
					out = append(out, message.Entry{w.Address, v})
				}
			}
		})
		return message.NewResponse(out), err
	}
}

// Find returns a handler that answers with what find has found in the scheduler's state.
func Find(find func(l *loop.Loop) any) Handler {
	return func(c *Call) (any, error) {
		found, err := Ask(c, find)
		return message.NewResponse(found), err
	}
}

// Ask returns what find has found in the scheduler's state. find must change nothing.
func Ask[T any](c *Call, find func(l *loop.Loop) T) (found T, err error) {
	err = c.Loop.Read(c.Ctx, func() { found = find(c.Loop) })
	return found, err
}

// Read is Ask for functions that find several things.
func (c *Call) Read(read func(l *loop.Loop)) error {
	return c.Loop.Read(c.Ctx, func() { read(c.Loop) })
}

// Change changes the scheduler's state.
func (c *Call) Change(change func(l *loop.Loop)) error {
	return c.Loop.Do(c.Ctx, func() { change(c.Loop) })
}

// Apply changes the scheduler's state by one event.
func (c *Call) Apply(e state.Event) error {
	return c.Loop.Do(c.Ctx, func() { c.Loop.Apply(e) })
}

// FromDask reports whether a peer of Dask has sent the request, and not one of gdask.
func (c *Call) FromDask() bool { return c.Conn == nil || c.Conn.Peer().GDask == 0 }

// EndWithCaller ends the context of the request when its caller disconnects. Requests use
// it that wait for workers, which may be frozen.
func (c *Call) EndWithCaller() (stop context.CancelFunc) {
	if c.Conn == nil || !c.Conn.ReplyExpected {
		return func() {}
	}
	c.Ctx, stop = c.Conn.CancelOnDisconnect(c.Ctx)
	return stop
}

// WorkerNames reads the field workers. Nil means all workers.
func (c *Call) WorkerNames() ([]string, error) {
	if !c.Has("workers") {
		return nil, nil
	}
	return c.Texts("workers")
}

// Chunk is the number of tasks that a request reads from the loop at a time. Other work
// runs in between.
const Chunk = 1000

// ReadChunks calls read with a few of the keys at a time.
func (c *Call) ReadChunks(keys []wire.Key, read func(l *loop.Loop, chunk []wire.Key)) error {
	for chunk := range slices.Chunk(keys, Chunk) {
		if err := c.Loop.Read(c.Ctx, func() { read(c.Loop, chunk) }); err != nil {
			return err
		}
	}
	return nil
}
