package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/plugins/workerplugin"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/worker"
	workeroptions "github.com/gdask/gdask/sdk/worker/options"
)

// joinTimeout is how long a worker process may do nothing before its worker has registered with the scheduler. It is as long
// as Dask's worker-ttl, since preloads may wait for something. The plugins that the worker gets there may take longer.
const joinTimeout = 5 * time.Minute

// StartWorker starts a worker of the class and returns when it has joined the
// scheduler. ctx bounds only the start. With inProcess the worker runs in this
// process, which only builtin classes can. Otherwise it has a process of its own,
// which is started again when it ends unexpectedly.
func (c *WorkerClasses) StartWorker(ctx context.Context, class string, inProcess bool, o worker.StartOptions) (worker.Handle, error) {
	plugin, err := c.catalog.Resolve(class)
	if err != nil {
		return nil, err
	}
	if inProcess && (c.builtins[plugin.Name] == nil || plugin.Name == worker.Subprocess || c.hasPythonProcess(plugin)) {
		return nil, fmt.Errorf("worker class %q runs in processes of its own; leave processes on, or use %s", plugin.Name, worker.Threadpool)
	}
	if o, err = o.WithReadAddresses(); err != nil {
		return nil, err
	}
	if c.settings.Transports != nil { // the process learns which comm plugins are in use
		if _, _, err := c.settings.Transports.Lookup(o.Scheduler); err != nil {
			return nil, err
		}
	}
	if err := c.beginStart(); err != nil {
		return nil, err
	}
	defer c.starts.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.closing, cancel)() //nolint:contextcheck // the start ends with Close, too
	start := c.startProcess
	if inProcess {
		start = c.startInProcess
	}
	w, err := start(ctx, plugin, o)
	if err != nil {
		if c.closing.Err() != nil {
			err = fmt.Errorf("%w: %w", ErrClosed, err)
		}
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.workers = append(slices.DeleteFunc(c.workers, hasEnded), w)
	c.enforceLifetime(w) //nolint:contextcheck // it ends with the worker
	return w, nil
}

func hasEnded(w worker.Handle) bool {
	select {
	case <-w.Done():
		return true
	default:
		return false
	}
}

// beginStart counts a start, so that Close waits for it.
func (c *WorkerClasses) beginStart() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return ErrClosed
	}
	c.starts.Add(1)
	return nil
}

func (c *WorkerClasses) startInProcess(ctx context.Context, plugin catalog.Entry, o worker.StartOptions) (worker.Handle, error) {
	class := c.builtins[plugin.Name]
	class.SetDefaultLogger(c.settings.Logger.Named(plugin.Name))
	w, err := class.Start(ctx, o)
	if err != nil {
		return nil, err // not a nil *Running in an interface
	}
	return w, nil
}

// startProcess starts a supervised process of the plugin with one worker in it.
// The package comment lists the steps.
func (c *WorkerClasses) startProcess(ctx context.Context, plugin catalog.Entry, o worker.StartOptions) (worker.Handle, error) {
	spec, err := c.launchSpec(plugin)
	if err != nil {
		return nil, err
	}
	output := c.workerOutput(plugin.Name, o.Name)
	spec.Print = output.print()
	c.mu.Lock()
	c.localDirectories[o.LocalDirectory] = true // before the start: a process that is killed during it leaves files there
	c.mu.Unlock()
	nanny, err := c.startNanny(ctx, plugin, &spec, &o)
	if err != nil {
		return nil, err
	}
	// When a worker has given its scheduler up, there is only a short last try before the nanny ends, too.
	var schedulerLost atomic.Bool
	report := func(e *supervise.ExitError, ending bool) { c.reportExit(nanny, plugin.Name, e, ending) } //nolint:contextcheck // reports are sent in the background
	supervisor, err := supervise.Start(ctx, supervise.Settings{
		Name: fmt.Sprintf("plugin %q", plugin.Name), Policy: c.classes[plugin.Name].Restart, Logger: nanny.logger(c.settings.Logger),
		FrozenAfter: c.frozenAfter,
		Launch: func(ctx context.Context) (supervise.Instance, error) {
			spec, err := nanny.prepare(ctx, spec, o, schedulerLost.Load())
			if err != nil {
				return nil, err
			}
			spec = c.daskIfNeeded(plugin, spec, nanny)
			w, err := c.launchWorker(ctx, plugin, spec, o, nanny.workerIsRegistered)
			if err == nil && o.Name == "" {
				output.setName(w.Address())
			}
			return w, err
		},
		MemoryLimit: o.MemoryLimit, Memory: c.memoryWatcher(plugin, o),
		OnMemoryExceeded: func(e *supervise.ExitError) { report(e, true) },
		OnExpectedExit:   func(e *supervise.ExitError) { report(e, true) },
		OnExit: func(e *supervise.ExitError) {
			schedulerLost.Store(e.Err != nil && strings.Contains(e.Err.Error(), workeroptions.GaveUp))
			report(e, false)
		},
	})
	if err != nil {
		if failed, ok := errors.AsType[*process.StartError](err); ok && failed.Exit != nil { // its worker may have begun a task
			report(&supervise.ExitError{
				Pid: failed.Pid, Code: failed.Exit.Code, Signal: failed.Exit.Signal, OOM: failed.Exit.OutOfMemory(o.MemoryLimit), Stderr: failed.Stderr,
			}, false)
		}
		nanny.close(c.settings.Logger)
		return nil, err
	}
	w := &supervisedWorker{supervisor: supervisor, name: o.Name}
	c.connectNanny(nanny, w)
	return w, nil
}

// launchWorker starts one process of the plugin, configures it, and has it start
// a worker. The supervisor calls it for the first process and for each later one. registered reports whether the worker is
// known to the scheduler, and so may wait for its plugins.
func (c *WorkerClasses) launchWorker(
	ctx context.Context, plugin catalog.Entry, spec launch.Spec, o worker.StartOptions, registered func(context.Context) bool,
) (supervise.Instance, error) {
	p, err := launch.StartConfigured(ctx, spec)
	if err != nil {
		return nil, err
	}
	ctx, cancel := supervise.WithIdleTimeoutUnless(ctx, joinTimeout, p.Pid, registered)
	defer cancel()
	if plugin.Builtin && spec.Script == nil { // it is this program again and need not read its executable
		o.Program, _ = program.Self()
	}
	w, err := workerplugin.StartWorker(ctx, p, o)
	if err != nil {
		p.Close()
		return nil, err
	}
	if version := p.Version(); version != "" {
		c.settings.Logger.Info("a worker of a plugin has started", "class", plugin.Name, "version", version, "worker", cmp.Or(o.Name, w.Address()))
	}
	return w, nil
}

// launchSpec says how to start a process for a worker. Variables of Settings.Nanny replace those of
// a builtin class; those of another class replace them.
func (c *WorkerClasses) launchSpec(plugin catalog.Entry) (launch.Spec, error) {
	spec, err := c.launcher.launchSpec(plugin)
	if err != nil {
		return spec, err
	}
	if spec.Dir, err = c.runDir.get(c.environ); err != nil {
		return spec, err
	}
	class, nanny := c.classes[plugin.Name], c.settings.Nanny
	own := map[string]string{}
	if protocols := c.settings.CommPlugins; protocols != nil {
		own[pluginsocket.SocketsEnv] = protocols.Sockets()
	}
	if plugin.Builtin {
		maps.Copy(own, class.Env)
		maps.Copy(own, nanny.Env)
	} else {
		maps.Copy(own, nanny.Env)
		maps.Copy(own, class.Env)
	}
	spec.Env = process.WithDefaults(c.environment(plugin, own), nanny.PreSpawn, nanny.Environ)
	return c.withInterpreter(plugin, spec), nil
}

// memoryWatcher returns what watches the memory of a worker's processes; nil when
// the worker has no limit.
func (c *WorkerClasses) memoryWatcher(plugin catalog.Entry, o worker.StartOptions) func(ctx context.Context, pid int, terminate func(kill bool)) {
	if c.settings.Memory == nil || o.MemoryLimit <= 0 {
		return nil
	}
	memory := worker.DefaultMemory()
	if o.Memory != nil {
		memory = *o.Memory
	}
	p := WatchedProcess{Worker: cmp.Or(o.Name, plugin.Name), Limit: o.MemoryLimit, Terminate: memory.Terminate, Interval: memory.Interval}
	if c.hasPythonProcess(plugin) {
		p.Interval = max(p.Interval, pythonWatchInterval)
	}
	return func(ctx context.Context, pid int, terminate func(kill bool)) {
		p := p
		p.Pid = pid
		c.settings.Memory(ctx, p, terminate)
	}
}

// reportExit passes the supervisor's report on: to those who have asked for it, or else to the
// scheduler. ending means that the process still runs.
func (c *WorkerClasses) reportExit(n *workerNanny, class string, e *supervise.ExitError, ending bool) {
	report := worker.ExitReport{
		Class: class, Address: e.Address, Pid: e.Pid, Code: e.Code, Signal: e.Signal, OOM: e.OOM, LastLog: e.Stderr,
		Ending: ending, Expected: e.Expected, Reason: string(e.Reason),
	}
	if e.Reason == process.ReasonFrozen {
		report.Cause = e.Err.Error()
	}
	if c.settings.OnExit != nil {
		c.settings.OnExit(report)
	} else if n != nil {
		n.ReportExit(report)
	}
}
