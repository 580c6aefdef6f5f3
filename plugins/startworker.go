package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/plugins/workerplugin"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// joinTimeout is how long a worker process may be idle before it registers with the
// scheduler. It matches Dask's worker-ttl, since preloads may block. It does not limit
// the setup of plugins received from the scheduler.
const joinTimeout = 5 * time.Minute

// StartWorker starts a worker of the given class or list of classes, and waits until it has joined
// the scheduler. ctx applies only to startup. If inProcess is set, the worker runs in this
// process, which only built-in classes support. Otherwise it runs in a separate process
// that is restarted if it exits unexpectedly. StartWorker sets o.Index, and adds to
// o.Environment the variables that the worker's own process does not get.
func (c *WorkerClasses) StartWorker(
	ctx context.Context, class string, inProcess bool, o worker.StartOptions,
) (worker.Handle, error) {
	list, err := c.resolveList(class)
	if err != nil {
		return nil, err
	}

	plugin := list.combinedEntry()
	if inProcess && (c.builtins[plugin.Name] == nil || plugin.Name == worker.Subprocess || c.hasPythonProcess(plugin)) {
		return nil, fmt.Errorf("worker class %q requires a separate process; enable processes, or use %s",
			plugin.Name, worker.Threadpool)
	}

	if o, err = o.WithReadAddresses(); err != nil {
		return nil, err
	}

	if err := c.activateProtocols(ctx, o); err != nil {
		return nil, err
	}

	if c.needsProgramID(plugin) {
		program.PrepareSelf()
	}

	if err := c.beginStart(); err != nil {
		return nil, err
	}
	defer c.starts.Done()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.closing, cancel)() //nolint:contextcheck // Close also aborts startup

	if len(list) > 1 { // report conflicts before waiting for the scheduler
		if _, err := c.planList(ctx, list); err != nil {
			return nil, err
		}
	}

	start := c.startProcess
	if inProcess {
		start = c.startInProcess
	}

	index, err := c.indexes.take(ctx, c.settings.Group, plugin.Name, o)
	if err != nil {
		if !inProcess {
			return nil, err
		}

		// An in-process worker needs no other sockets or files, so it can run where the lock fails.
		c.settings.Logger.Warn("starting worker with index 0", "error", err)
		index = &workerIndex{release: func() {}}
	}
	o.Index = index.number
	o.Environment = c.withOrigin(plugin, inProcess, o.Environment)

	end := c.newWorkerDeadline(o.Lifetime)
	w, err := start(ctx, list, o, end)
	if err != nil {
		index.release()
		if c.closing.Err() != nil {
			err = fmt.Errorf("%w: %w", ErrClosed, err)
		}
		return nil, err
	}

	c.indexes.holdFor(w, index, &c.background)

	c.mu.Lock()
	defer c.mu.Unlock()

	c.workers = slices.DeleteFunc(c.workers, hasExited)
	c.workers = append(c.workers, w)
	c.enforceLifetime(w, end) //nolint:contextcheck // bound to the worker's lifetime
	return w, nil
}

// needsProgramID reports whether a plugin's workers wait for the hash of this executable. Workers
// for Python rarely need it, and hashing can take half as long as the rest of their startup.
func (c *WorkerClasses) needsProgramID(plugin catalog.Entry) bool {
	return plugin.Builtin && !c.hasPythonProcess(plugin)
}

func hasExited(w worker.Handle) bool {
	select {
	case <-w.Done():
		return true
	default:
		return false
	}
}

// beginStart registers a startup in progress, so that Close waits for it.
func (c *WorkerClasses) beginStart() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return ErrClosed
	}
	c.starts.Add(1)
	return nil
}

func (c *WorkerClasses) startInProcess(
	ctx context.Context, list classList, o worker.StartOptions, end *workerDeadline,
) (worker.Handle, error) {
	plugin := list.combinedEntry()
	class := c.builtins[plugin.Name]
	hosting.SetDefaultLogger(class, c.settings.Logger.Named(plugin.Name))

	o.Environment = withEntries(o.Environment, c.withPython(withHashSeed(nil), true))

	w, err := class.Start(ctx, end.addTo(o))
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return w, nil
}

// startProcess starts the supervised plugin processes that run one worker. See the package
// comment for the steps.
func (c *WorkerClasses) startProcess(
	ctx context.Context, list classList, o worker.StartOptions, end *workerDeadline,
) (worker.Handle, error) {
	plugin := list.combinedEntry()
	output := c.workerOutput(plugin.Name, o.Name)
	processes, err := c.newWorkerLauncher(list, output.print())
	if err != nil {
		return nil, err
	}

	// Record the directory first: a process killed during startup leaves files behind.
	c.mu.Lock()
	c.localDirectories[o.LocalDirectory] = true
	c.mu.Unlock()

	nanny, err := c.startNanny(ctx, plugin, processes.nannySpec(), output.last, &o)
	if err != nil {
		return nil, err
	}
	processes.nanny = nanny

	// Once a worker has given up on its scheduler, the nanny makes only one short attempt
	// before it exits too.
	var schedulerLost atomic.Bool

	report := func(e *supervise.ExitError, ending bool) { c.reportExit(nanny, plugin.Name, e, ending) } //nolint:contextcheck // reports are sent in the background

	next := newSuccessors(c.joinTimeoutOf(list), func(ctx context.Context, binding string) (supervise.Instance, error) {
		if err := nanny.prepare(ctx, o, schedulerLost.Load()); err != nil {
			return nil, err
		}

		o := end.addTo(o)
		o.Environment = withEntries(o.Environment, nil)

		delete(o.Environment, hosting.BindingEnv)
		if binding != "" {
			o.Environment[hosting.BindingEnv] = binding
		}

		w, err := processes.launch(ctx, o)
		if err == nil && o.Name == "" {
			output.setName(w.Address())
		}
		return w, err
	})

	// The scheduler limits the exits that a task can cause, so they do not indicate a broken worker.
	hasDefaultLimit := processes.restartPolicy().MaxRestarts == 0

	supervisor, err := supervise.Start(ctx, supervise.Settings{
		Name:             fmt.Sprintf("plugin %q", plugin.Name),
		Policy:           processes.restartPolicy(),
		Logger:           nanny.logger(c.settings.Logger),
		FrozenAfter:      c.frozenAfter,
		Launch:           next.take,
		Memory:           c.memoryWatcher(plugin, o),
		WasExcused:       func() bool { return hasDefaultLimit && nanny != nil && nanny.TakeTaskBlamed() },
		OnMemoryExceeded: func(e *supervise.ExitError) { report(e, true) },
		OnExpectedExit:   func(e *supervise.ExitError) { report(e, true) },
		OnExit: func(e *supervise.ExitError) {
			schedulerLost.Store(errors.Is(e, knownerrors.ErrSchedulerLost))
			report(e, false)
		},
	})
	if err != nil {
		// Report an exit during startup too, since the worker may have started a task.
		if startErr, ok := errors.AsType[*process.StartError](err); ok && startErr.Exit != nil {
			report(&supervise.ExitError{
				Pid:    startErr.Pid,
				Code:   startErr.Exit.Code,
				Signal: startErr.Exit.Signal,
				OOM:    startErr.Exit.OutOfMemory(0),
				Stderr: startErr.Stderr,
			}, false)
		}

		nanny.close(c.settings.Logger)
		return nil, err
	}

	w := &supervisedWorker{supervisor: supervisor, name: o.Name}
	c.connectNanny(nanny, w, next)
	return w, nil
}

// launchSpec returns the launch spec for a worker process.
func (c *WorkerClasses) launchSpec(plugin catalog.Entry) (launch.Spec, error) {
	return c.launchSpecWith(plugin, nil)
}

// launchSpecWith is like launchSpec, but also sets the given environment variables.
func (c *WorkerClasses) launchSpecWith(plugin catalog.Entry, variables map[string]string) (launch.Spec, error) {
	spec, err := c.launcher.launchSpec(plugin)
	if err != nil {
		return spec, err
	}
	if spec.Dir, err = c.runDir.get(c.environ); err != nil {
		return spec, err
	}

	spec.Env = process.WithOverrides(c.processEnvironment(plugin), variables)
	return c.withInterpreter(plugin, spec), nil
}

// memoryWatcher returns the function that monitors the memory of a worker's processes, or
// nil if the worker has no limit.
func (c *WorkerClasses) memoryWatcher(
	plugin catalog.Entry, o worker.StartOptions,
) func(ctx context.Context, pid int, terminate func(kill bool)) {
	if c.settings.Memory == nil || o.MemoryLimit <= 0 {
		return nil
	}

	memory := worker.DefaultMemory()
	if o.Memory != nil {
		memory = *o.Memory
	}

	p := WatchedProcess{
		Worker:    cmp.Or(o.Name, plugin.Name),
		Limit:     o.MemoryLimit,
		Terminate: memory.Terminate,
		Interval:  memory.Interval,
	}
	if c.hasPythonProcess(plugin) {
		p.Interval = max(p.Interval, pythonWatchInterval)
	}

	return func(ctx context.Context, pid int, terminate func(kill bool)) {
		p := p
		p.Pid = pid
		c.settings.Memory(ctx, p, terminate)
	}
}

// reportExit forwards the supervisor's report to Settings.OnExit if it is set, and
// otherwise to the scheduler. ending means that the process is still running.
func (c *WorkerClasses) reportExit(n *workerNanny, class string, e *supervise.ExitError, ending bool) {
	report := worker.ExitReport{
		Class:    class,
		Address:  e.Address,
		Pid:      e.Pid,
		Code:     e.Code,
		Signal:   e.Signal,
		OOM:      e.OOM,
		LastLog:  e.Stderr,
		Ending:   ending,
		Expected: e.Expected,
		Reason:   string(e.Reason),
	}

	if e.Reason == process.ReasonFrozen {
		report.Cause = e.Err.Error()
	}

	if failure, ok := errors.AsType[*workerplugin.LayerError](e.Err); ok {
		report.Cause = failure.Error()
		if e.Reason == process.ReasonGaveUp { // the supervisor has killed the engine
			report.Signal = syscall.SIGKILL.String()
		}
		if failure.Frozen {
			report.Reason = string(process.ReasonFrozen)
		}
	}

	if c.settings.OnExit != nil {
		c.settings.OnExit(report)
	} else if n != nil {
		n.ReportExit(report)
	}
}

// activateProtocols prepares the comm plugins of a worker, whose process can only join those that this one runs.
func (c *WorkerClasses) activateProtocols(ctx context.Context, o worker.StartOptions) error {
	if c.settings.Transports == nil {
		return nil
	}

	// The nanny starts the scheduler's plugin by listening with it, but nothing here uses the plugin for the worker's peers.
	_, _, err := c.settings.Transports.Lookup(o.Scheduler)
	if err != nil || !strings.Contains(o.ListenAddress, "://") {
		return err
	}

	transport, _, err := c.settings.Transports.Lookup(o.ListenAddress)
	if plugin, ok := transport.(*pluginsocket.Transport); ok && err == nil {
		_, err = plugin.Info(ctx)
	}
	return err
}
