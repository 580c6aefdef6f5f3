package worker

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm/transports"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker/internal/engine"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// teardownTimeout limits how long an executor's Teardown may take.
const teardownTimeout = 10 * time.Second

// Running is a worker started in this process. It implements [Handle].
type Running struct {
	worker   *engine.Worker
	executor Executor
	commands *commands
	done     chan struct{}
	err      error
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
	logger := c.logger()
	info := Info{
		Name:        o.Name,
		Pool:        o.Pool,
		Index:       o.Index,
		Threads:     max(o.NThreads, 1),
		Logger:      logger,
		Environment: o.Environment,
	}
	ex, err := c.executor(WithInfo(ctx, info))
	if err != nil {
		return nil, err
	}

	settings := c.settings(o, ex)
	commands := newCommands(ex, o.Environment)
	commands.environments.Origin = origin
	commands.declaredGPUs = settings.Resources[gpus.Resource]

	if err := c.chooseRuntimes(&settings, ex, commands); err != nil {
		return nil, errors.Join(fmt.Errorf("worker class %s: %w", c.Name(), err), teardown(ex))
	}

	settings.Transports = set
	settings.Logger = logger

	r := &Running{executor: ex, commands: commands, done: make(chan struct{})}
	r.worker, err = engine.Start(ctx, settings)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("worker class %s: %w", c.Name(), err), teardown(ex))
	}

	go r.followStatus() // returns when the worker exits
	return r, nil
}

func (c *Class) logger() hclog.Logger {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.opts.logger
}

func (c *Class) settings(o StartOptions, ex Executor) engine.Settings {
	ownProcess := os.Getenv(process.PluginEnv) == Kind // a plugin process runs exactly one worker
	if ownProcess {
		program.SetSelf(o.Program)
	}

	s := engine.Settings{
		StartOptions: o,
		Registry:     c.opts.registry,
		Class:        c.Name(),
		ClassVersion: c.core.Version(),
		OwnProcess:   ownProcess,
		Process:      c.process,
	}
	s.Resources = resources(o, ex)
	s.OneCallPerThread = c.opts.oneCall

	if p, ok := ex.(ProgramCommand); ok {
		s.ProgramCommand = p.ProgramCommand
	}
	if p, ok := ex.(Page); ok {
		s.Page = p.Page
	}
	if m, ok := ex.(Metrics); ok {
		s.Metrics = func(ctx context.Context) []usermetrics.Metric { return metricsOf(ctx, m) }
	}
	if ex != nil {
		s.Execute = func(ctx context.Context, run *exec.Run) (any, error) { return c.execute(ctx, ex, run) }
	}

	return s
}

// execute runs a task through the executor. It rejects a result that Execute forgot to
// set, which the client would otherwise mistake for the zero value of its type.
func (c *Class) execute(ctx context.Context, ex Executor, run *exec.Run) (any, error) {
	r, err := ex.Execute(ctx, Task{run})
	if err == nil && run.Runtime() == exec.RuntimePython {
		r, err = c.lossy.check(run, r)
	}

	if hosted, ok := r.Value.(*HostedValue); ok && hosted != nil {
		return hosted.result, err
	}

	if err == nil && r.Value == nil && !run.ReturnedNothing() && run.CallsFunction() {
		kind := fmt.Sprintf("runtime %q", run.Runtime())
		if run.Runtime() == exec.RuntimeGo {
			kind = fmt.Sprintf("function %q", Task{run}.Function())
		}
		return nil, fmt.Errorf("worker class %s: Execute returned an empty Result for task %s (%s); return the result of "+
			"Task.Run or Result.UnmarshalBinary, or set Result.Value", c.Name(), run.Key(), kind)
	}

	return r.Value, err
}

func metricsOf(ctx context.Context, ex Metrics) []usermetrics.Metric {
	var all []usermetrics.Metric
	for _, m := range ex.Metrics(ctx) {
		all = append(all, usermetrics.Metric(m))
	}
	return all
}

func resources(o StartOptions, ex Executor) map[string]float64 {
	r, ok := ex.(Resources)
	if !ok {
		return o.Resources
	}

	all := maps.Clone(r.Resources())
	if all == nil {
		all = make(map[string]float64)
	}

	maps.Copy(all, o.Resources)
	return all
}

// followStatus notifies the executor when the worker pauses or resumes, and calls
// Teardown when the worker exits.
func (r *Running) followStatus() {
	defer close(r.done)

	listener, _ := r.executor.(Pause)
	wasPaused := false
	for {
		status, changed := r.worker.StatusChange()
		paused := status == "paused"
		if listener != nil && paused != wasPaused {
			wasPaused = paused
			r.notifyPause(listener, paused)
		}

		select {
		case <-changed:
		case <-r.worker.Done():
			r.commands.runner.Close()
			r.err = errors.Join(r.worker.Err(), teardown(r.executor))
			return
		}
	}
}

// notifyPause calls Pause, recovering from any panic so that it cannot crash the process.
func (r *Running) notifyPause(p Pause, paused bool) {
	defer func() {
		if v := recover(); v != nil {
			r.worker.Logger().Error("executor panicked in Pause",
				"worker", r.Name(), "paused", paused, "error", task.NewPanicError(v))
		}
	}()
	p.Pause(paused)
}

func teardown(ex Executor) (err error) {
	t, ok := ex.(Teardown)
	if !ok {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), teardownTimeout)
	defer cancel()
	defer func() {
		if p := recover(); p != nil {
			err = task.NewPanicError(p)
		}
	}()

	if err := t.Teardown(ctx); err != nil {
		return fmt.Errorf("worker: teardown: %w", err)
	}
	return nil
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
	r.commands.runner.BeginShutdown()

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
