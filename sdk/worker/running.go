package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm/transports"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/worker/internal/engine"
)

// Running is a worker started in this process. It implements [Handle].
type Running struct {
	worker *engine.Worker
	stack  *stack
	done   chan struct{}
	err    error
}

var _ Handle = (*Running)(nil)

// Start starts a worker and waits for it to register with the scheduler. It fails if ctx
// is done first. Once Start has returned, ctx has no effect on the worker.
func (c *Class) Start(ctx context.Context, o StartOptions) (*Running, error) {
	set := c.opts.transports
	if set == nil {
		var err error
		if set, err = transports.Default(); err != nil {
			return nil, fmt.Errorf("worker class %s: %w", c.Name(), err)
		}
	}

	origin := takeOrigin(&o)
	o.Environment = maps.Clone(o.Environment) // a layer can remove variables

	logger := c.logger()
	ctx = WithInfo(ctx, Info{
		Name:        o.Name,
		Pool:        o.Pool,
		Index:       o.Index,
		Threads:     max(o.NThreads, 1),
		Logger:      logger,
		Environment: o.Environment,
	})

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	s := newStack(o.Environment)
	s.commands.environments.Origin = origin
	s.failure.cancelStart = cancel
	if err := s.setUp(ctx, c, o.Layers); err != nil {
		return nil, errors.Join(err, s.teardown())
	}

	w, err := c.startEngine(ctx, s, engine.Settings{StartOptions: o, Transports: set, Logger: logger})
	lost := s.failure.started(w) //nolint:contextcheck // the shutdown uses its own timeouts
	if err != nil {
		err = cmp.Or(lost, err)
		if s.name != Threadpool { // which also serves the class that users know as subprocess
			err = fmt.Errorf("worker class %s: %w", s.name, err)
		}
		return nil, errors.Join(err, s.teardown())
	}

	r := &Running{worker: w, stack: s, done: make(chan struct{})}
	go r.followStatus() // returns when the worker exits
	return r, nil
}

func (c *Class) logger() hclog.Logger {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.opts.logger
}

// startEngine completes the settings from the worker's classes, and starts its engine.
func (c *Class) startEngine(ctx context.Context, classes *stack, s engine.Settings) (*engine.Worker, error) {
	s.OwnProcess = os.Getenv(process.PluginEnv) == Kind // a plugin process runs exactly one worker
	if s.OwnProcess {
		program.SetSelf(s.Program)
	}

	s.Process = c.process
	s.Class = classes.name
	s.ClassVersion = classes.version

	// The executable of a built-in engine may be the user's program, whose functions must not
	// escape the layers' variables and sandboxes.
	s.HostsAllFunctions = len(s.Layers) > 0 && !slices.ContainsFunc(s.Layers, func(l Layer) bool { return l.HasEngine })
	if classes.any(func(m *middleware) bool { return m.isLayer && m.programCommand != nil }) { // nor must a plugin's functions
		s.HostsAllFunctions = true
	}
	if c.opts.registry == nil && classes.commands.wrapper != nil { // the wrap class is served by the user's program too
		s.HostsAllFunctions = true
	}
	if !s.HostsAllFunctions {
		s.Registry = c.opts.registry
	}

	s.Execute = classes.executeFunc()
	s.DefinesRuntimes = classes.any(func(m *middleware) bool { return len(m.defines) > 0 })
	s.ExecuteLatency = classes.latency()
	s.OneCallPerThread = classes.oneCallPerThread()
	s.StartProgramsFirst = classes.startsProgramsFirst()
	s.ProgramCommand = classes.commands.wrapper
	s.Page = classes.pageFunc()
	s.Metrics = classes.metricsFunc()

	s.ResourceProviders = classes.resourceProviders(s.Resources)

	var err error
	if s.Resources, err = classes.resources(s.Resources); err != nil {
		return nil, err
	}
	classes.commands.declaredGPUs = s.Resources[gpus.Resource]

	runtimes, err := combineRuntimes(classes.middlewares)
	if err != nil {
		return nil, err
	}
	if err := c.chooseRuntimes(&s, runtimes); err != nil {
		return nil, err
	}

	return engine.Start(ctx, s)
}

// followStatus notifies the classes when the worker pauses or resumes, and calls
// Teardown when the worker exits.
func (r *Running) followStatus() {
	defer close(r.done)

	wasPaused := false
	for {
		status, changed := r.worker.StatusChange()
		paused := status == "paused"
		if paused != wasPaused {
			wasPaused = paused
			r.stack.pause(paused, r.worker.Logger().With("worker", r.Name()))
		}

		select {
		case <-changed:
		case <-r.worker.Done():
			r.err = errors.Join(r.worker.Err(), r.stack.teardown())
			return
		}
	}
}

// Name returns the worker's name.
func (r *Running) Name() string { return r.worker.Name() }

// Address returns the worker's contact address.
func (r *Running) Address() string { return r.worker.Address() }

// Pid returns the ID of the current process.
func (r *Running) Pid() int { return os.Getpid() }

// Status returns the worker's status, using Dask's names: "running", "paused",
// "closing_gracefully", "closing" or "closed".
func (r *Running) Status() string { return r.worker.Status() }

// Watch returns an iterator that yields the current status and then each change, until
// the worker exits or ctx is done. A slow caller may miss intermediate changes but always
// sees the last one.
func (r *Running) Watch(ctx context.Context) iter.Seq[string] {
	return func(yield func(string) bool) {
		for {
			status, changed := r.worker.StatusChange()
			if !yield(status) || status == "closed" {
				return
			}

			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}

// Drain hands off the worker's data and tasks to other workers and then shuts it down. If
// ctx is done before the handoff completes, the worker still shuts down and Drain returns
// an error.
func (r *Running) Drain(ctx context.Context) error {
	drainErr := r.worker.Drain(ctx)
	waitErr := r.wait(ctx)
	return errors.Join(drainErr, waitErr)
}

// Stop shuts the worker down within the deadline of ctx. It spends at most half of that
// time handing off data that no other worker holds. Stop may be called more than once.
func (r *Running) Stop(ctx context.Context, reason string) error {
	r.stack.commands.runner.BeginShutdown()

	stopErr := r.worker.Stop(ctx, reason)
	waitErr := r.wait(ctx)
	return errors.Join(stopErr, waitErr)
}

func (r *Running) wait(ctx context.Context) error {
	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
	}

	select { // if both are ready, prefer r.done
	case <-r.done:
		return nil
	default:
		return fmt.Errorf("worker %s is still running: %w", r.Name(), context.Cause(ctx))
	}
}

// Done returns a channel that is closed once the worker has exited and its executor has
// been torn down.
func (r *Running) Done() <-chan struct{} { return r.done }

// Err returns the error that caused the worker to exit. It returns nil if the worker is
// still running or was asked to stop.
func (r *Running) Err() error {
	select {
	case <-r.done:
		return r.err
	default:
		return nil
	}
}
