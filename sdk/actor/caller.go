package actor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
	"github.com/gdask/gdask/sdk/wire/route"
)

// DefaultWatchInterval is the default value of Caller.WatchInterval.
const DefaultWatchInterval = 2 * time.Second

// lossReportTimeout is how long to wait, after a worker's connection breaks, for the
// scheduler to detect that the worker is gone.
const lossReportTimeout = 5 * time.Second

// A Caller calls actor methods. It caches which workers are reachable, so a process
// should use one Caller for all calls.
type Caller struct {
	// Pool holds the connections to the workers and the scheduler.
	Pool *wire.Pool

	// Scheduler is the scheduler's contact address. The scheduler reports lost workers
	// and proxies calls to workers that this process cannot reach.
	Scheduler string

	// WatchInterval is how often a pending call checks with the scheduler that its worker
	// is still alive. If zero, DefaultWatchInterval is used.
	WatchInterval time.Duration

	// Router chooses between the worker and the scheduler. If nil, calls are direct until that fails.
	Router Router

	setup  sync.Once
	sender actorcall.Sender
}

// A Router knows whether workers can be reached directly.
type Router interface {
	// Direct reports whether to send a request of nbytes directly to a worker.
	Direct(ctx context.Context, address string, nbytes int64) bool

	// Watch runs a direct request, and cancels it if its route breaks.
	Watch(ctx context.Context, address string, request func(context.Context) error) error
}

// A Call describes a method call or, if Attribute is set, a field read.
type Call struct {
	Ref       Ref
	Method    string
	Attribute bool
	Args      []wire.Opaque

	// Sig is the method's signature as seen by the caller. If zero, the worker does not
	// check it.
	Sig uint64

	// Chain lists the actors whose methods are blocked on this call, outermost first.
	Chain []wire.Key
}

// Do performs a call and returns its encoded result. The method runs at most once: after a
// broken connection, the call is repeated only if the worker recognizes duplicates.
//
// The error is a *CallError if the method failed, or a *LostError if the actor is gone.
// After any other error, including a context error, the method may or may not have run.
func (c *Caller) Do(ctx context.Context, call *Call) (wire.Opaque, error) {
	c.setup.Do(c.setDefaults)

	callCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	stop := c.watch(callCtx, cancel, &call.Ref)
	defer stop()

	attempt := func(m *wire.UnknownMsg, repeatable bool) (wire.Opaque, error) {
		return c.send(callCtx, call.Ref.Address, m, repeatable)
	}

	reply, err := c.sender.Do(callCtx, call.Ref.Address, call.message(), attempt)
	if err != nil {
		if lost, ok := errors.AsType[*LostError](context.Cause(callCtx)); ok {
			return reply, lost
		}
		return reply, c.explainFailure(ctx, call, err)
	}

	reply, err = call.result(reply)
	// A worker that the scheduler has given up on drops its actors, which cancels their methods.
	if errors.Is(err, context.Canceled) && !c.isAlive(ctx, &call.Ref) {
		return reply, &LostError{Key: call.Ref.Key, Address: call.Ref.Address, Err: err}
	}
	return reply, err
}

func (c *Caller) setDefaults() {
	if c.Router != nil {
		return
	}

	inBackground := func(probe func()) bool {
		go probe() // ends when the pool closes, at the latest
		return true
	}
	c.Router = &route.Chooser{Pool: c.Pool, Scheduler: c.Scheduler, InCluster: true, Go: inBackground}
}

// send makes one attempt, on the route that currently works.
func (c *Caller) send(ctx context.Context, address string, m *wire.UnknownMsg, repeatable bool) (reply wire.Opaque, err error) {
	if !c.Router.Direct(ctx, address, m.Map.Nbytes()) {
		reply, err = c.Pool.CallOnce(ctx, c.Scheduler, route.Proxy(address, m))

		// The scheduler may block the operation.
		_, refused := errors.AsType[*wire.RemoteError](err)
		if !refused || !repeatable || !c.Router.Direct(ctx, address, route.Patient) {
			return reply, err
		}
	}

	err = c.Router.Watch(ctx, address, func(watched context.Context) (err error) {
		if repeatable {
			reply, err = c.Pool.CallRaw(watched, address, m)
		} else {
			reply, err = c.Pool.CallOnce(ctx, address, m) // its only chance is that the link recovers
		}
		return err
	})
	return reply, err
}

// watch cancels a long-running call if the scheduler no longer knows the actor's worker,
// since a frozen worker would never respond. Call stop to stop watching.
func (c *Caller) watch(ctx context.Context, cancel context.CancelCauseFunc, r *Ref) (stop func() bool) {
	interval := c.WatchInterval
	if interval <= 0 {
		interval = DefaultWatchInterval
	}

	done := make(chan struct{})
	timer := time.AfterFunc(interval, func() {
		defer close(done)

		for ctx.Err() == nil {
			if !c.isAlive(ctx, r) && ctx.Err() == nil {
				cancel(&LostError{Key: r.Key, Address: r.Address})
				return
			}
			_ = wait.Sleep(ctx, interval)
		}
	})

	return func() bool {
		if timer.Stop() {
			return true
		}
		cancel(nil)
		<-done
		return false
	}
}

// isAlive asks the scheduler whether the actor is still on the worker named by r. It
// returns true if the scheduler does not respond.
func (c *Caller) isAlive(ctx context.Context, r *Ref) bool {
	m, err := wire.NewRequest("who_has", "keys", []wire.Key{r.Key})
	if err != nil {
		return true
	}

	reply, err := c.Pool.CallRaw(ctx, c.Scheduler, m)
	if err != nil {
		return true
	}
	reply, err = encodeReply(reply)
	if err != nil {
		return true
	}

	var holders wire.KeyAddresses
	if _, err := holders.UnmarshalMsg(reply.Raw); err != nil {
		return true
	}
	return slices.ContainsFunc(holders, func(h wire.KeyAddress) bool {
		return slices.Contains(h.Addresses, r.Address)
	})
}

// explainFailure determines whether a call failed because the actor is gone, and returns
// the error to report.
func (c *Caller) explainFailure(ctx context.Context, call *Call, err error) error {
	remote, isRemote := errors.AsType[*wire.RemoteError](err)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, wire.ErrPoolClosed):
		return err
	case isRemote && !errors.Is(remote, knownerrors.ErrWorkerStopping):
		return c.explainRefusal(ctx, call, remote)
	}

	ctx, cancel := context.WithTimeout(ctx, lossReportTimeout)
	defer cancel()

	for ctx.Err() == nil {
		if !c.isAlive(ctx, &call.Ref) && ctx.Err() == nil {
			return &LostError{Key: call.Ref.Key, Address: call.Ref.Address, Err: err}
		}
		_ = wait.Sleep(ctx, 50*time.Millisecond)
	}

	return fmt.Errorf("actor: connection to %s closed during call to %s on %s, which may or may not have run: %w",
		call.Ref.Address, call.Method, call.Ref.Key, err)
}

// explainRefusal handles errors that come from the worker or scheduler, not from the
// method. A worker that does not have the actor is probably a new one that reused the
// address.
func (c *Caller) explainRefusal(ctx context.Context, call *Call, err *wire.RemoteError) error {
	if !c.isAlive(ctx, &call.Ref) {
		return &LostError{Key: call.Ref.Key, Address: call.Ref.Address, Err: err}
	}
	return err
}
