package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/plugins/nanny"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// finalDialTimeout is how long a nanny tries to reach a scheduler that its worker has already
// given up on.
const finalDialTimeout = time.Second

// workerNanny is one worker's nanny. It is nil if the settings have no transports or the
// worker has an external nanny, in which case its methods do nothing.
type workerNanny struct {
	*nanny.Nanny
	directory string
	remove    func() error // removes the nanny's directory; nil if there is none
}

// startNanny starts a worker's nanny and stores its address in the worker's options. A
// nanny that may run Python code gets a directory, which contains the worker's directory.
func (c *WorkerClasses) startNanny(
	ctx context.Context, plugin catalog.Entry, spec launch.Spec, output *lastLines, o *worker.StartOptions,
) (*workerNanny, error) {
	if c.settings.Transports == nil || o.Nanny != "" {
		return nil, nil
	}

	started := &workerNanny{}
	var python *nanny.PythonSettings
	runsPython, refusal := c.pythonOnNanny(ctx, plugin, spec, *o)
	switch {
	case refusal != nil: // clients must not be left to assume that their plugins took effect
		python = &nanny.PythonSettings{Launch: func(context.Context) (*launch.Process, error) { return nil, refusal }}
	case runsPython:
		var err error
		if started.directory, started.remove, err = makeNannyDirectory(o); err != nil {
			return nil, err
		}

		spec.Env = started.withDirectory(spec.Env)
		python = &nanny.PythonSettings{
			Worker: *o,
			Launch: started.pythonLauncher(c.nannyProgram(plugin, spec)),
			Start:  c.pythonStart(ctx, plugin, *o),
		}
	}

	var err error
	started.Nanny, err = nanny.Start(ctx, nanny.Settings{
		Scheduler:  o.Scheduler,
		Name:       o.Name,
		Address:    o.NannyListen,
		Transports: c.settings.Transports,
		Registry:   c.settings.Functions,
		Blocked:    c.settings.Nanny.BlockedHandlers,
		Preload:    c.settings.Nanny.Preload,
		Logger:     c.settings.Logger.Named("nanny"),
		Security:   o.Security,
		Python:     python,
		Output:     output.newest,
	})
	if err != nil {
		return nil, errors.Join(err, started.removeDirectory())
	}

	o.Nanny = started.Address()
	return started, nil
}

// pythonOnNanny reports whether a worker's nanny runs Python code. If the worker may run
// Python tasks but its nanny must not, refusal says why.
func (c *WorkerClasses) pythonOnNanny(
	ctx context.Context, plugin catalog.Entry, spec launch.Spec, o worker.StartOptions,
) (runs bool, refusal error) {
	if spec.Script != nil { // Dask's worker
		return true, nil
	}

	allowsPython := len(o.Runtimes) == 0 || slices.Contains(o.Runtimes, pythonRuntime)
	if c.settings.Scripts[worker.Dask] == nil || !allowsPython {
		return false, nil
	}

	d, err := c.DescribeClass(ctx, plugin.Name)
	switch {
	case err != nil: // usually the worker then fails to start, with a better error
		return false, fmt.Errorf("cannot tell whether worker class %q allows Python code on its nannies: %w",
			plugin.Name, err)
	case slices.Contains(d.Capabilities, pluginhandshake.CapabilityPythonNanny):
		return true, nil
	case slices.Contains(d.Runtimes, pythonRuntime):
		return false, fmt.Errorf("worker class %q may isolate its tasks, so its nannies run no Python code; "+
			"use a WorkerPlugin instead, or rebuild the class with the capability %q",
			plugin.Name, pluginhandshake.CapabilityPythonNanny)
	}

	return false, nil
}

// nannyProgram returns the launch spec for a nanny's Python process, given its worker's.
func (c *WorkerClasses) nannyProgram(plugin catalog.Entry, spec launch.Spec) launch.Spec {
	if spec.Script != nil {
		return spec
	}

	if !plugin.Builtin {
		// These are about the plugin's executable.
		spec.Checksum = ""
		spec.MTLS = false
	}

	if !plugin.Builtin || plugin.Name != worker.Python {
		spec.Env = process.WithOverrides(spec.Env, map[string]string{fixedClassEnv: plugin.Name})
	}
	return c.withScript(worker.Dask, spec)
}

const (
	pythonRuntime = "python"

	// scratchSpace is Dask's directory for worker files and nanny plugin uploads.
	scratchSpace = "dask-scratch-space"

	// fixedClassEnv names a class that Dask's worker must not replace; see sdk/python/gdask_worker/nanny.py.
	fixedClassEnv = "GDASK_NANNY_FIXED_CLASS"
)

// makeNannyDirectory creates a nanny's directory, with the worker's directory inside it.
func makeNannyDirectory(o *worker.StartOptions) (path string, remove func() error, err error) {
	path, remove, err = hosting.MakeLocalDirectory(o.LocalDirectory)
	if err != nil {
		return "", nil, err
	}

	o.LocalDirectory = filepath.Join(path, scratchSpace)
	if err := os.Mkdir(o.LocalDirectory, 0o700); err != nil {
		return "", nil, errors.Join(err, remove())
	}
	return path, remove, nil
}

func (n *workerNanny) withDirectory(env []string) []string {
	if n.directory == "" {
		return env
	}
	return process.WithOverrides(env, map[string]string{process.NannyDirectoryEnv: n.directory})
}

// environ adds the variables of the nanny and its plugins to the environment of a worker's process.
func (n *workerNanny) environ(ctx context.Context, env []string) []string {
	if n == nil {
		return env
	}
	return n.Environ(ctx, n.withDirectory(env))
}

func (n *workerNanny) removeDirectory() error {
	if n.remove == nil {
		return nil
	}
	return n.remove()
}

// pythonLauncher returns a function that starts the nanny's Python process, which is the
// program of Dask's workers with an extra argument.
func (n *workerNanny) pythonLauncher(spec launch.Spec) func(ctx context.Context) (*launch.Process, error) {
	script := spec.Script
	spec.Script = func(ctx context.Context, dir string, env []string) (path string, args []string, err error) {
		path, args, err = script(ctx, dir, env)
		return path, append(args, "nanny"), err
	}

	return func(ctx context.Context) (*launch.Process, error) {
		spec := spec
		spec.Logger = n.Logger()
		return launch.Start(ctx, spec)
	}
}

// prepare registers the nanny with the scheduler before a process starts, and installs
// the scheduler's nanny plugins, whose environment variables the process inherits. If the
// scheduler does not respond within the death timeout, it returns a
// *supervise.PermanentError, which prevents further restarts. schedulerLost is true if
// the previous worker exited for that same reason.
func (n *workerNanny) prepare(ctx context.Context, o worker.StartOptions, schedulerLost bool) error {
	if n == nil {
		return nil
	}

	if n.remove != nil {
		hosting.PurgeLeftovers(o.LocalDirectory) // in case the previous process was killed
	}

	deathTimeout := cmp.Or(o.DeathTimeout, worker.DefaultDeathTimeout)
	registerTimeout := deathTimeout
	if schedulerLost {
		registerTimeout = min(registerTimeout, finalDialTimeout)
	}

	err := n.installPlugins(ctx, registerTimeout)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return err
	case wire.IsFinal(err):
		return &supervise.PermanentError{Err: err}
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("scheduler %s did not respond within the death timeout of %v: %w; "+
			"start the scheduler and then restart its workers, or increase their death timeout",
			o.Scheduler, deathTimeout, err)
		return &supervise.PermanentError{Err: err}
	default:
		n.Logger().Warn("starting worker without the scheduler's nanny plugins", "error", err)
	}

	return nil
}

// isWorkerRegistered reports whether the worker has registered with the scheduler. It may
// still be setting up its plugins.
func (n *workerNanny) isWorkerRegistered(ctx context.Context) bool {
	if n == nil {
		return false
	}

	registered, err := n.IsWorkerRegistered(ctx)
	if err != nil {
		n.Logger().Warn("failed to check whether worker has joined", "scheduler", n.Scheduler(), "error", err)
	}
	return registered
}

// slowInstallThreshold is the install time after which the nanny registers again. By then the
// scheduler may have received more plugins, and may have forgotten the nanny because it
// has no worker yet.
const slowInstallThreshold = 20 * time.Second

// installPlugins registers the nanny and installs the scheduler's nanny plugins. The
// timeout applies only to registration.
func (n *workerNanny) installPlugins(ctx context.Context, timeout time.Duration) error {
	for {
		registerCtx, cancel := context.WithTimeout(ctx, timeout)
		plugins, err := n.Register(registerCtx)
		cancel()
		if err != nil {
			return err
		}

		start := time.Now()
		n.Install(ctx, plugins)
		if time.Since(start) < slowInstallThreshold {
			return nil
		}
	}
}

// logger returns the nanny's logger, which get_logs reads, or fallback if there is no nanny.
func (n *workerNanny) logger(fallback hclog.Logger) hclog.Logger {
	if n == nil {
		return fallback
	}
	return n.Logger()
}

// connectNanny puts the nanny in control of the worker, and closes the nanny once the
// worker has permanently exited.
func (c *WorkerClasses) connectNanny(n *workerNanny, w *supervisedWorker, next *successors) {
	if n == nil {
		return
	}

	n.Supervise(nannyControl{Supervisor: w.supervisor, nanny: n.Nanny, replacementLock: c.replacementLock, successors: next})
	c.background.Go(func() {
		<-w.Done()
		next.close()
		n.close(c.settings.Logger)
	})
}

func (n *workerNanny) close(l hclog.Logger) {
	if n == nil {
		return
	}

	if err := n.Close(); err != nil {
		l.Warn("failed to close nanny", "worker", n.Name(), "error", err)
	}
	if err := n.removeDirectory(); err != nil {
		l.Warn("failed to remove nanny directory", "worker", n.Name(), "error", err)
	}
}

// nannyControl adapts a supervisor to nanny.Control.
type nannyControl struct {
	*supervise.Supervisor
	nanny           *nanny.Nanny
	replacementLock replacementLock
	successors      *successors
}

var _ nanny.Control = nannyControl{}

// Kill stops the process, or replaces it if it has leaked memory.
func (c nannyControl) Kill(ctx context.Context, reason string) error {
	if reason == nanny.MemoryReason || reason == nanny.MemoryWithDataReason {
		return c.replace(ctx, reason == nanny.MemoryWithDataReason)
	}
	return c.Supervisor.Kill(ctx, reason)
}

// Worker returns the current worker's contact address.
func (c nannyControl) Worker() string { return c.Snapshot().Address }

// Pid returns the current process ID.
func (c nannyControl) Pid() int { return c.Snapshot().Pid }
