package request

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/dashboard"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
)

// Scheduler is the view of the scheduler that request handlers use.
type Scheduler struct {
	ID      string
	Started time.Time
	Address func() string
	Close   func() // closes the scheduler and blocks until it is done

	Options    options.Options
	Log        *logs.Logger
	Loop       *loop.Loop
	Peers      *wire.Pool      // connections to workers and nannies
	Lifetime   context.Context // cancelled when the scheduler closes
	Background *sync.WaitGroup // goroutines that the scheduler waits for on close
	Dashboard  *dashboard.Dashboard

	// AddedServices maps the services in the Python subprocess to their ports. Each report of that process replaces it.
	AddedServices atomic.Pointer[wire.Opaque]

	pools      atomic.Pointer[options.Pools]
	reloader   atomic.Pointer[options.Reloader]
	actorCalls actorcall.Sender
	lastConnID atomic.Uint64 // number of connections so far
	keptOpen   atomic.Int64  // number of connections; see KeepOpen

	lastReservation atomic.Int64
}

// NewCall returns an internal request made by the scheduler itself.
func (s *Scheduler) NewCall(ctx context.Context) *Call { return &Call{Scheduler: s, Ctx: ctx} }

// SetPools lets clients list and scale the worker pools of the scheduler's cluster.
func (s *Scheduler) SetPools(p options.Pools) { s.pools.Store(&p) }

// CoordinateAsync queues an event for the coordination state machine and returns immediately.
func (s *Scheduler) CoordinateAsync(e coord.Event) {
	s.Loop.Post(func() { s.Loop.Session().Coordinate(e) })
}

// SetReloader lets clients reload the configuration.
func (s *Scheduler) SetReloader(r options.Reloader) { s.reloader.Store(&r) }

// Reloader returns the argument of SetReloader, or nil.
func (s *Scheduler) Reloader() options.Reloader {
	if r := s.reloader.Load(); r != nil {
		return *r
	}
	return nil
}

// Pools returns the cluster's worker pools, or nil for a standalone scheduler.
func (s *Scheduler) Pools() options.Pools {
	if p := s.pools.Load(); p != nil {
		return *p
	}
	return nil
}

// ClusterName returns the cluster's name, or "" for a standalone scheduler.
func (s *Scheduler) ClusterName() string {
	if p := s.Pools(); p != nil {
		return p.Name()
	}
	return ""
}

// PythonProcess is a GraphReader whose process also executes the Python code that Dask
// clients run on the scheduler.
type PythonProcess interface {
	// SetScheduler sets the function that handles the code's requests to the scheduler.
	SetScheduler(response func(ctx context.Context, call wire.Opaque) any)

	// Call runs code and returns the response. Exceptions are returned as a *wire.RemoteError.
	Call(ctx context.Context, m wire.Msg) (wire.Opaque, error)

	// StartPlugin registers a plugin in the current process and in any that replace it.
	StartPlugin(ctx context.Context, name string, m wire.Msg) error

	// ForgetPlugin records that a plugin was removed.
	ForgetPlugin(name string)
}

// CallPython sends a request to p and returns the response.
func CallPython(ctx context.Context, p PythonProcess, op string, fields ...any) (wire.Opaque, error) {
	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return wire.Opaque{}, err
	}
	return p.Call(ctx, m)
}

// Python returns the process that runs Python code. If there is none, the error suggests
// instead as an alternative.
func (s *Scheduler) Python(instead string) (PythonProcess, error) {
	if p, ok := s.Options.GraphReader.(PythonProcess); ok {
		return p, nil
	}
	return nil, message.PythonError("NotImplementedError", "cannot run Python code: the scheduler has no graph reader; "+
		"install Python 3 with dask and distributed on the scheduler's host and set `graph: python`, or %s", instead)
}
