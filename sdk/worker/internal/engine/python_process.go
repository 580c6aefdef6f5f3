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
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/python/interpreter"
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
const pythonPrefetch = 8e-3

// reportTimeout limits most of the calls that report a change in the Python process, or forget it.
const reportTimeout = 5 * time.Second

// pluginsTimeout limits the report of a sent environment's start, during which the scheduler installs
// that environment's plugins.
const pluginsTimeout = 10 * time.Minute

// A PythonCommand writes the source of the Python process under dir, and returns the command that
// starts it with the environment variables env.
type PythonCommand = func(ctx context.Context, dir string, env []string) (path string, args []string, err error)

// PythonSettings configures the process that runs Python tasks.
type PythonSettings struct {
	// Command starts the process in the worker's own environment.
	Command PythonCommand

	// OpenEnvironment fetches an environment that a client sent. It is nil if the process cannot serve one.
	OpenEnvironment func(ctx context.Context, fetcher *delivery.Fetcher, id string, env []string) (*SentEnvironment, error)

	// Required makes the process start before the worker registers, so that a broken
	// interpreter fails startup. Otherwise it starts when a task or request needs it.
	Required bool

	// Dedicated is set if the worker class requires the process, whatever the options are.
	Dedicated bool

	// Classes wrap the tasks of every runtime, outermost first. They require the process even
	// if the worker does not offer the "python" runtime.
	Classes []PythonClass

	// preloads names the preloads that Python runs. takePreloads moves them here.
	preloads []string
}

// pythonProcess is a worker's Python process. Once it has run, it never starts again: a second
// process would be missing the preloads, plugins and values of the first. Its methods may be
// called in any state, and on workers without the Python runtime.
type pythonProcess struct {
	w *Worker // set by newWorker

	// A start sets these in this order. If it fails, unbind clears the first three.
	attempt           atomic.Pointer[pythonAttempt]     // the start that is in progress or has succeeded
	clientEnvironment atomic.Pointer[SentEnvironment]   // nil in the worker's own environment
	command           atomic.Pointer[pythonCommandLine] // nil until the process's files are on disk
	started           atomic.Pointer[pythonInfo]        // nil until the process is ready for requests
	ready             atomic.Pointer[pythonInfo]        // nil until it is ready for tasks too

	exit                atomic.Pointer[parent.ExitError] // set by recordExit when the process dies
	observesTransitions atomic.Bool                      // the process has reported that a plugin observes task transitions
	switching           atomic.Bool                      // beginSwitch is asking the nanny for a successor in another environment
	rebinding           atomic.Pointer[pythonAttempt]    // set by beginRebind until the process has responded
	downloads           sync.Map                         // IDs of the environments that beginDownload is fetching

	// allowedOnDemand says whether the most recent scheduler lets clients start the process. Each registration sets it.
	allowedOnDemand atomic.Bool

	lastExecution atomic.Int64 // identifies calls to the execute method of a PythonClass

	// startupModules is the report of the code that setStartupVariables has run. Once it is set, later starts skip that.
	startupModules atomic.Pointer[string]

	mu sync.Mutex // guards the fields below

	// bound is the environment that the process serves or will serve, or "" if that is open. The nanny or the first
	// start sets it, rebind changes it, and a failed start clears it.
	bound string

	// rebound holds the environments that rebind has moved the process to, by ID. Like clientEnvironment, they stay open
	// until it exits, since modules may remember their paths.
	rebound map[string]*SentEnvironment

	// unbind sets one of these after a failed start.
	ownEnvironmentErr error         // why the process cannot start in the worker's own environment
	refusal           *refusalError // the last client's environment that failed

	// assignPlugins sets these at each registration.
	plugins        wire.Opaque       // the Python plugins to install
	pluginPrograms map[string]string // the program that each needs, by pythonPluginPrefix plus its name

	metrics    map[string]any // latest metrics reported by Python code
	pingSentAt time.Time      // when the outstanding ping was sent, or zero
}

// pythonCommandLine is the result of a PythonCommand.
type pythonCommandLine struct {
	path string
	args []string
}

// pythonInfo holds the registration data that the Python process reports after running
// its preloads.
type pythonInfo struct {
	versions wire.Opaque    // Python and package versions
	name     wire.Opaque    // worker name; Dask allows a number
	config   wire.Opaque    // Dask configuration, for state dumps
	extra    map[string]any // Dask's startup information

	version     string // of Python, such as "3.13"
	environment string // ID; empty for the worker's own

	// isolated is set if the client's environment hides the worker's packages.
	isolated bool
	program  string // version and environment as a wire.PythonProgram
}

// reportFields returns the fields that tell the scheduler about the start.
func (s *pythonInfo) reportFields() []any {
	return []any{"versions", s.versions, "extra", mapOpaque(s.extra)}
}

// takePreloads removes the preloads that are meant for Python from p. Executables stay in
// p unless Python is required, because the same name may denote a module.
func (s *PythonSettings) takePreloads(p *hook.Preload, registry *task.Registry) {
	var goPreloads []string
	for _, name := range p.Names {
		single := hook.Preload{Names: []string{name}}
		if registry.Lookup(name) != nil || (!s.Required && single.Check(registry) == nil) {
			goPreloads = append(goPreloads, name)
		} else {
			s.preloads = append(s.preloads, name)
		}
	}
	p.Names = goPreloads
}

// isEnabled reports whether the worker has the Python runtime, even if it is broken.
func (p *pythonProcess) isEnabled() bool {
	return p.w.settings.Runtimes.Find(exec.RuntimePython) != nil
}

// isRunning reports whether the process has started.
func (p *pythonProcess) isRunning() bool { return p.started.Load() != nil }

// isStarting reports whether the process is being started.
func (p *pythonProcess) isStarting() bool {
	return p.attempt.Load() != nil && !p.isRunning()
}

// failure returns why the process cannot start in the worker's own environment, or nil if that is
// not known or it serves another.
func (p *pythonProcess) failure() error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.bound != "" {
		return nil
	}
	return p.ownEnvironmentErr
}

// startReason returns the value of [wire.WorkerPythonStart].
func (p *pythonProcess) startReason() string {
	s := &p.w.settings.Python
	switch {
	case s.Classes != nil:
		return wire.PythonConfigured
	case s.Dedicated:
		return wire.PythonDedicated
	case s.Required || len(s.preloads) > 0:
		return wire.PythonConfigured
	}
	return wire.PythonOnDemand
}

var errPythonRefused = errors.New("worker: this worker runs no Python code, " +
	"because the scheduler has programs.senders: nobody; " +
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
	required := s.Classes != nil || (p.isEnabled() && (s.Required || len(s.preloads) > 0))
	if !required {
		return nil
	}

	err := p.start(ctx)
	if _, refused := errors.AsType[*refusalError](err); refused {
		// The failed start has cleared the binding, so the second one uses the worker's own environment.
		p.w.logs.Warn("starting in the worker's own Python environment instead of a client's", "error", err)
		err = p.start(ctx)
	}
	if err != nil && !s.Required {
		return fmt.Errorf("preloads %q are neither registered functions nor executables, and Python could not load them: %w",
			s.preloads, err)
	}
	return err
}

// start waits until the process is ready, starting it if necessary, in any environment.
func (p *pythonProcess) start(ctx context.Context) error { return p.startIn(ctx, "") }

// launch starts the process with the given binding, and runs its preloads.
func (p *pythonProcess) launch(ctx context.Context, binding string) error {
	w := p.w
	if err := p.install(ctx, binding); err != nil {
		return err
	}

	if err := p.setStartupVariables(ctx); err != nil {
		return err
	}

	started, err := p.prepare(ctx)
	if err != nil {
		return fmt.Errorf("failed to start Python process: %w", err)
	}

	if sent := p.clientEnvironment.Load(); sent != nil {
		if err := p.checkVersion(started, sent.Version); err != nil {
			return err
		}
		started.environment = binding
		started.isolated = sent.Isolated
	}
	started.program = wire.PythonProgram{Version: started.version, Environment: started.environment}.String()

	if w.settings.Python.Classes != nil {
		if err := p.loadClasses(ctx, started); err != nil {
			return err
		}
	}

	w.inbox.Do(func(s *taskState) { s.prefetch.Seconds = pythonPrefetch })
	w.leaveMemoryToPython()

	// Requests are allowed from here on, because the scheduler installs plugins while it handles the report below.
	// Tasks wait until that is done.
	p.started.Store(started)
	p.notifyStatus()

	if w.schedulerTakesRuntimeUpdates() {
		timeout := reportTimeout
		if started.environment != "" {
			timeout = pluginsTimeout
		}
		_ = p.reportWithin(ctx, timeout, started.reportFields()...) // it logs its own failure
	}
	p.ready.Store(started)

	// If the process died before started was set, recordExit left the shutdown to this call.
	p.stopWorkerIfExited() //nolint:contextcheck // shutdown uses its own timeouts
	return nil
}

// install puts the files of the process on disk, and records the command that starts it.
func (p *pythonProcess) install(ctx context.Context, binding string) error {
	w := p.w
	command := w.settings.Python.Command
	if binding != wire.OwnEnvironment {
		sent, err := p.openEnvironment(ctx, binding)
		if err != nil {
			return err
		}
		p.clientEnvironment.Store(sent)
		command = sent.Command
	}

	dir := filepath.Join(w.directory.Path(), pythonDirectory)
	path, args, err := command(ctx, dir, p.environ(w.taskEnvironment()))
	if _, ok := errors.AsType[*interpreter.MissingError](err); ok {
		return err // its first words say what is wrong
	}
	if err != nil {
		return fmt.Errorf("failed to prepare Python process: %w", err)
	}

	p.command.Store(&pythonCommandLine{path: path, args: args})
	return nil
}

// prepare sends the initial request to the process.
func (p *pythonProcess) prepare(ctx context.Context) (*pythonInfo, error) {
	s := &p.w.settings
	reply, err := p.request(ctx, "gdask-start", "preload", s.Python.preloads, "preload_argv", s.Preload.Args)
	if err != nil {
		return nil, err
	}
	if err := pluginError(reply); err != nil {
		return nil, err
	}

	started := &pythonInfo{}
	started.versions, _ = reply.Field("versions")
	started.version = minorVersion(started.versions)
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
	command := p.command.Load()

	// A process that has died is not started again.
	if command == nil || p.exit.Load() != nil {
		return nil, parent.ErrClosed
	}
	return &program.Executable{ID: PythonHost, Name: "python", Path: command.path}, nil
}

// args returns the arguments of the process.
func (p *pythonProcess) args(string) []string {
	if command := p.command.Load(); command != nil {
		return command.args
	}
	return nil
}

// report tells the scheduler the binding, and what has happened to the process since registration.
func (p *pythonProcess) report(ctx context.Context, fields ...any) error {
	return p.reportWithin(ctx, heartbeatTimeout, fields...)
}

// reportWithin is like report, with a custom timeout.
func (p *pythonProcess) reportWithin(ctx context.Context, timeout time.Duration, fields ...any) error {
	w := p.w
	fields = append([]any{"address", w.address, "runtime", exec.RuntimePython, "binding", p.binding()}, fields...)
	m, err := wire.NewRequest("worker_runtime", fields...)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err = w.pool.Call(ctx, w.settings.Scheduler, m, nil)
	}

	if err != nil && !errors.Is(err, context.Canceled) {
		w.logs.Debug("failed to report the state of the Python runtime to the scheduler", "error", err)
	}
	return err
}
