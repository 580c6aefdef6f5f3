package engine

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/state"
)

// pythonProgram is the program ID of the worker's Python process. It is used for Dask
// tasks, which do not name a program. All other program IDs are hashes.
const pythonProgram = "python"

// Subdirectories of the worker's local directory.
const (
	pythonDirectory  = "python"         // source code of the Python process
	runningDirectory = "python/running" // one progress file per Python thread
)

// pythonPrefetch is the number of seconds of work sent to a Python thread in one message.
// A message costs more than a short task, and tasks that end up waiting longer are
// returned.
const pythonPrefetch = 2e-3

// exitReportTimeout limits the call that reports the Python process's exit to the scheduler.
const exitReportTimeout = 5 * time.Second

// pythonTasks holds the worker's state for running Python tasks.
type pythonTasks struct {
	executable program.Executable
	args       []string
	started    pythonStart
	follows    atomic.Bool                      // a Python plugin observes task transitions
	exit       atomic.Pointer[parent.ExitError] // nil until the process dies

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

// splitPreloads separates preloads into registered Go functions and the rest, which are
// left to Python.
func splitPreloads(names []string, registry *task.Registry) (inGo, inPython []string) {
	for _, name := range names {
		if registry.Lookup(name) != nil {
			inGo = append(inGo, name)
		} else {
			inPython = append(inPython, name)
		}
	}
	return inGo, inPython
}

// startPython starts the Python process and runs its preloads. It is called before
// registration so that a broken interpreter fails worker startup instead of every task.
func (w *Worker) startPython(ctx context.Context) error {
	if w.settings.Python == nil {
		return nil
	}
	path, args, err := w.settings.Python(ctx, filepath.Join(w.directory.Path(), pythonDirectory), os.Environ())
	if err != nil {
		return fmt.Errorf("worker: failed to prepare Python process: %w", err)
	}
	w.pythonTasks.executable = program.Executable{ID: pythonProgram, Name: "python", Path: path}
	w.pythonTasks.args = args
	if err := w.preparePython(ctx); err != nil {
		return fmt.Errorf("worker: failed to start Python process: %w", err)
	}
	return nil
}

// preparePython sends the initial request to the Python process.
func (w *Worker) preparePython(ctx context.Context) error {
	m, err := wire.NewRequest("gdask-start", "preload", w.settings.pythonPreloads, "preload_argv", w.settings.Preload.Args)
	if err != nil {
		return err
	}
	answer, err := w.forward(ctx, m)
	if err == nil {
		err = pluginError(answer)
	}
	if err != nil {
		return err
	}
	started := &w.pythonTasks.started
	started.versions, _ = answer.Field("versions")
	started.config, _ = answer.Field("config")
	started.name, _ = answer.Field("name")
	if started.extra, err = mapField(answer, "extra"); err != nil {
		return err
	}
	return w.setResources(answer)
}

// mapField decodes the named field as a map. It returns nil if the field is missing.
func mapField(body wire.Opaque, name string) (map[string]any, error) {
	field, ok := body.Field(name)
	if !ok || field.IsNil() {
		return nil, nil
	}
	m, _, err := msgp.ReadMapStrIntfBytes(field.Raw, nil)
	if err != nil {
		return nil, fmt.Errorf("invalid %s field: %w", name, err)
	}
	return m, nil
}

// openAnyProgram returns the executable of a client program or of the Python process.
func (w *Worker) openAnyProgram(ctx context.Context, id string) (*program.Executable, error) {
	if id != pythonProgram || w.settings.Python == nil {
		return w.settings.OpenProgram(ctx, id)
	}
	if w.pythonTasks.exit.Load() != nil { // a new process would be missing the preloads and values
		return nil, parent.ErrClosed
	}
	python := w.pythonTasks.executable
	return &python, nil
}

// changeForPython handles programhost.OpChangeWorker.
func (w *Worker) changeForPython(body wire.Opaque) error {
	if status, _ := body.Field("status"); status.Text() == "running" || status.Text() == "paused" {
		w.setStatus(status.Text())
	}
	if field, ok := body.Field("transitions"); ok {
		follows, _, _ := msgp.ReadBoolBytes(field.Raw)
		w.pythonTasks.follows.Store(follows)
		w.updateTransitionPlugins()
	}
	metrics, err := mapField(body, "metrics")
	if err != nil {
		return err
	}
	if metrics != nil {
		w.pythonTasks.mu.Lock()
		w.pythonTasks.metrics = metrics
		w.pythonTasks.mu.Unlock()
	}
	return w.setResources(body)
}

// setResources applies the resources field of body, if present.
func (w *Worker) setResources(body wire.Opaque) error {
	field, ok := body.Field("resources")
	if !ok {
		return nil
	}
	var amounts wire.Resources
	if _, err := amounts.UnmarshalMsg(field.Raw); err != nil {
		return fmt.Errorf("worker resources must be a dict mapping names to numbers: %w", err)
	}
	w.inbox.Do(func(s *taskState) { w.apply(s, state.SetResources(amounts)) })
	return nil
}

// addMetrics adds the metrics reported by Python code to a heartbeat.
func (p *pythonTasks) addMetrics(m *wire.Metrics) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.metrics) > 0 {
		extra := maps.Clone(p.metrics)
		maps.Copy(extra, m.Extra)
		m.Extra = extra
	}
}

// silentAfter is how long Python can be unresponsive before its lock leases are at risk.
const silentAfter = time.Second

// pythonSilence returns how long the Python process has been unresponsive, or "" if it
// responded recently. It sends the next ping asynchronously.
func (w *Worker) pythonSilence(now time.Time) string {
	p := &w.pythonTasks
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.pinged.IsZero():
		p.pinged = now
		w.wg.Go(func() {
			_, _ = w.forward(w.ctx, &wire.UnknownMsg{Name: "gdask-ping"}) // fails only during shutdown
			p.mu.Lock()
			defer p.mu.Unlock()
			p.pinged = time.Time{}
		})
	case now.Sub(p.pinged) >= silentAfter:
		return now.Sub(p.pinged).Round(time.Second).String()
	}
	return ""
}

// endWithPython shuts the worker down after its Python process dies, taking results,
// actors and shuffle partitions with it. Schedulers treat all of these as lost only when
// the worker itself dies; otherwise a shuffle would continue without its partitions.
func (w *Worker) endWithPython(exit *parent.ExitError) {
	if w.pythonTasks.exit.Store(exit); w.Status() == "init" { // Start either fails or calls this again
		return
	}
	if !w.leaving.Load() {
		w.logs.Warn("Python process exited; shutting down worker", "error", exit)
	}
	stream := w.session.stream.Swap(nil) // make it look like a crash and suppress per-task errors
	if stream != nil && w.schedulerIsGDask() && !w.leaving.Load() {
		if err := w.reportPythonExit(exit); err != nil {
			w.logs.Debug("failed to report Python process exit to scheduler", "error", err)
		}
	}
	w.startLeaving(exit)
	if stream != nil {
		stream.Abort()
	}
}

// reportPythonExit sends the scheduler the exit report that a nanny would send for a Dask
// worker, plus the tasks that were running.
func (w *Worker) reportPythonExit(exit *parent.ExitError) error {
	d := exit.Death()
	m, err := wire.NewRequest("worker_exited", "address", w.address, "pid", exit.Pid, "code", d.ExitCode, "signal", d.Signal,
		"out_of_memory", d.OutOfMemory, "last_log", d.LastLog, "cause", d.Cause, "reason", string(exit.Reason),
		"running", parent.RunningKeys(filepath.Join(w.directory.Path(), runningDirectory)))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(w.ctx, exitReportTimeout)
	defer cancel()
	return w.pool.Call(ctx, w.settings.Scheduler, m, nil)
}
