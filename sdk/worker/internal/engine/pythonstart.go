package engine

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
)

// PythonHost is the program ID of the worker's Python process. All other program IDs are
// hashes.
const PythonHost = "python"

// Subdirectories of the worker's local directory.
const (
	pythonDirectory  = "python"         // source code of the Python process
	runningDirectory = "python/running" // one progress file per Python thread
)

// pythonPrefetch is the number of seconds of work sent to a Python thread in one message.
// A message costs more than a short task, and tasks that end up waiting longer are
// returned.
const pythonPrefetch = 2e-3

// reportTimeout limits the calls that report the state of the Python process to the scheduler.
const reportTimeout = 5 * time.Second

// PythonSettings configures the process that runs Python tasks.
type PythonSettings struct {
	// Command writes the source of the process under dir and returns the command that
	// starts it in the environment env.
	Command func(ctx context.Context, dir string, env []string) (path string, args []string, err error)

	// Required makes the process start before the worker registers, so that a broken
	// interpreter fails startup. Otherwise it starts when a task or request needs it.
	Required bool

	// Dedicated is set if the worker class requires the process, whatever the options are.
	Dedicated bool

	// Class, if non-nil, wraps the tasks of every runtime. It requires the process even if
	// the worker does not offer the "python" runtime.
	Class *PythonClass

	preloads []string
}

// pythonProcess is a worker's Python process. It starts at most once: a second process
// would be missing the preloads, plugins and values of the first. Its methods may be
// called in any state, and on workers without the Python runtime.
type pythonProcess struct {
	w *Worker

	once       sync.Once
	launched   atomic.Bool
	attempted  chan struct{} // closed when the start has succeeded or failed
	err        error         // why the start failed; valid once attempted is closed
	executable program.Executable
	args       []string
	started    atomic.Pointer[pythonStart]      // nil until the process is ready for tasks
	exit       atomic.Pointer[parent.ExitError] // nil until the process dies
	follows    atomic.Bool                      // a Python plugin observes task transitions

	allowedOnDemand atomic.Bool // by the most recent scheduler

	lastExecution atomic.Int64 // identifies calls to the execute method of a PythonClass

	mu      sync.Mutex
	plugins wire.Opaque    // Python plugins assigned at the last registration
	metrics map[string]any // latest metrics reported by Python code
	pinged  time.Time      // when the outstanding ping was sent, or zero
}

// pythonStart holds the registration data that the Python process reports after running
// its preloads.
type pythonStart struct {
	versions wire.Opaque    // Python and package versions
	name     wire.Opaque    // worker name; Dask allows a number
	config   wire.Opaque    // Dask configuration, for state dumps
	extra    map[string]any // Dask's startup information
}

// takePreloads removes the preloads that are meant for Python from p. Executables stay in
// p unless Python is required, because the same name may denote a module.
func (s *PythonSettings) takePreloads(p *hook.Preload, registry *task.Registry) {
	var routeToGo []string
	for _, name := range p.Names {
		single := hook.Preload{Names: []string{name}}
		if registry.Lookup(name) != nil || (!s.Required && single.Check(registry) == nil) {
			routeToGo = append(routeToGo, name)
		} else {
			s.preloads = append(s.preloads, name)
		}
	}
	p.Names = routeToGo
}

// isEnabled reports whether the worker has the Python runtime, even if it is broken.
func (p *pythonProcess) isEnabled() bool {
	return p.w.settings.Runtimes.Find(exec.RuntimePython) != nil
}

// isRunning reports whether the process has started.
func (p *pythonProcess) isRunning() bool { return p.started.Load() != nil }

// isStarting reports whether the process is being started.
func (p *pythonProcess) isStarting() bool {
	return p.launched.Load() && !p.isRunning() && !p.hasFailed()
}

// hasFailed reports whether the process failed to start.
func (p *pythonProcess) hasFailed() bool {
	select {
	case <-p.attempted:
		return p.err != nil
	default:
		return false
	}
}

// startReason returns the value of [wire.WorkerPythonStart].
func (p *pythonProcess) startReason() string {
	s := &p.w.settings.Python
	switch {
	case s.Class != nil:
		return wire.PythonConfigured
	case s.Dedicated:
		return wire.PythonDedicated
	case s.Required || len(s.preloads) > 0:
		return wire.PythonConfigured
	}
	return wire.PythonOnDemand
}

var errPythonRefused = errors.New("worker: this worker runs no Python code, " +
	"because the scheduler has programs.senders: nobody or is of an earlier release; " +
	"to allow it, start the worker with --runtimes=go,python")

// checkAllowed returns an error if clients may not use the process. They can connect to the worker
// directly, so the scheduler cannot enforce its ban on their code alone.
func (p *pythonProcess) checkAllowed() error {
	if p.startReason() != wire.PythonOnDemand {
		return nil
	}
	if !p.isEnabled() {
		return errors.New("worker: this worker runs no Python code; add python to its runtimes")
	}
	if !p.allowedOnDemand.Load() {
		return errPythonRefused
	}
	return nil
}

// startIfRequired starts the process if the worker must not register without it.
func (p *pythonProcess) startIfRequired(ctx context.Context) error {
	s := &p.w.settings.Python
	required := s.Class != nil || (p.isEnabled() && (s.Required || len(s.preloads) > 0))
	if !required {
		return nil
	}

	err := p.start(ctx)
	if err != nil && !s.Required {
		return fmt.Errorf("preloads %q are neither registered functions nor executables, and Python could not load them: %w",
			s.preloads, err)
	}
	return err
}

// start waits until the process is ready, starting it if necessary. The start continues
// if ctx is done, since other callers may need it.
func (p *pythonProcess) start(ctx context.Context) error {
	if p.isRunning() {
		return nil
	}

	p.once.Do(func() {
		p.launched.Store(true)
		p.w.wg.Go(func() {
			defer close(p.attempted)
			p.err = p.launch(p.w.ctx)
		})
	})

	select {
	case <-p.attempted:
		return p.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// launch starts the process and runs its preloads.
func (p *pythonProcess) launch(ctx context.Context) error {
	w := p.w
	dir := filepath.Join(w.directory.Path(), pythonDirectory)
	path, args, err := w.settings.Python.Command(ctx, dir, w.taskEnvironment())
	if err != nil {
		return fmt.Errorf("worker: failed to prepare Python process: %w", err)
	}

	p.executable = program.Executable{ID: PythonHost, Name: "python", Path: path}
	p.args = args

	started, err := p.prepare(ctx)
	if err != nil {
		return fmt.Errorf("worker: failed to start Python process: %w", err)
	}

	if class := w.settings.Python.Class; class != nil {
		if err := p.loadClass(ctx, class, started); err != nil {
			return err
		}
	}

	w.inbox.Do(func(s *taskState) { s.prefetch.Seconds = pythonPrefetch })
	p.started.Store(started)
	p.notifyStatus()

	if w.schedulerTakesRuntimeUpdates() {
		// The report is only informational, and logs its own failure.
		_ = p.report(ctx, "versions", started.versions, "extra", mapOpaque(started.extra))
	}

	p.stopWorkerIfExited() //nolint:contextcheck // shutdown uses its own timeouts
	return nil
}

// prepare sends the initial request to the process.
func (p *pythonProcess) prepare(ctx context.Context) (*pythonStart, error) {
	s := &p.w.settings
	reply, err := p.request(ctx, "gdask-start", "preload", s.Python.preloads, "preload_argv", s.Preload.Args)
	if err != nil {
		return nil, err
	}
	if err := pluginError(reply); err != nil {
		return nil, err
	}

	started := &pythonStart{}
	started.versions, _ = reply.Field("versions")
	started.config, _ = reply.Field("config")
	started.name, _ = reply.Field("name")
	started.extra, err = mapField(reply, "extra")
	if err != nil {
		return nil, err
	}

	err = p.w.setResources(reply)
	return started, err
}

// open returns the executable of the process.
func (p *pythonProcess) open() (*program.Executable, error) {
	if p.exit.Load() != nil || p.hasFailed() {
		return nil, parent.ErrClosed
	}
	executable := p.executable
	return &executable, nil
}

// startOrWithdraw is like start. If the process cannot start, it also asks the scheduler
// to stop sending Python work here, and then returns an error that reschedules the task.
func (p *pythonProcess) startOrWithdraw(ctx context.Context) error {
	if err := p.checkAllowed(); err != nil {
		return err
	}

	err := p.start(ctx)
	if err == nil || !p.hasFailed() || p.w.leaving.Load() || !p.w.schedulerTakesRuntimeUpdates() {
		return err
	}

	// While the worker is disconnected, a failed report is harmless: the next registration
	// withdraws the runtime.
	reportErr := p.report(ctx, "error", err.Error())
	if reportErr != nil && p.w.session.stream.Load() != nil {
		return err
	}
	return &withdrawnError{err}
}

// withdrawnError is the error for a task whose runtime the worker no longer offers.
type withdrawnError struct{ error }

func (e *withdrawnError) Unwrap() []error { return []error{e.error, task.ErrReschedule} }

// report tells the scheduler the outcome of a start that happened after registration.
func (p *pythonProcess) report(ctx context.Context, fields ...any) error {
	w := p.w
	fields = append([]any{"address", w.address, "runtime", exec.RuntimePython}, fields...)
	m, err := wire.NewRequest("worker_runtime", fields...)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, reportTimeout)
		defer cancel()
		err = w.pool.Call(ctx, w.settings.Scheduler, m, nil)
	}

	if err != nil && !errors.Is(err, context.Canceled) {
		w.logs.Debug("failed to report the state of the Python runtime to the scheduler", "error", err)
	}
	return err
}
