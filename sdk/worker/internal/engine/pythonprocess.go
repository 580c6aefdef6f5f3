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

// pythonProgram stands for the program of Dask's tasks, which name none: the Python process of this
// worker. The IDs of other programs are hashes.
const pythonProgram = "python"

// Below the worker's local directory:
const (
	pythonDirectory  = "python"         // has the source of that process
	runningDirectory = "python/running" // has a progress file for each of its threads
)

// pythonPrefetch is how many seconds of work a thread of the Python process gets in one message. A
// message costs more than a short task, and what has to wait longer is given back.
const pythonPrefetch = 2e-3

// exitReportTimeout is for telling the scheduler how the Python process has ended.
const exitReportTimeout = 5 * time.Second

// pythonTasks is what the worker needs for tasks of Python.
type pythonTasks struct {
	executable program.Executable // of the process
	args       []string           // of the process
	started    pythonStart
	follows    atomic.Bool                      // a plugin there wants to know the transitions of tasks
	exit       atomic.Pointer[parent.ExitError] // nil until the process has died

	mu      sync.Mutex
	plugins wire.Opaque    // those in Python that the scheduler named at the last registration
	metrics map[string]any // the latest ones of Python code
	pinged  time.Time      // when the process got the ping that it has not answered; zero if there is none
}

// pythonStart is what the Python process has for the registration, after its preloads.
type pythonStart struct {
	versions wire.Opaque    // of Python and its packages
	name     wire.Opaque    // which may be a number in Dask
	config   wire.Opaque    // of Dask, for dumps
	extra    map[string]any // Dask's startup information
}

// splitPreloads returns the preloads that are registered functions, and the others, which are Python's.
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

// startPython starts the Python process and runs its preloads. That comes before the worker joins the scheduler, so that a
// problem with the interpreter ends the start of the worker and not each task.
func (w *Worker) startPython(ctx context.Context) error {
	if w.settings.Python == nil {
		return nil
	}
	path, args, err := w.settings.Python(ctx, filepath.Join(w.directory.Path(), pythonDirectory), os.Environ())
	if err != nil {
		return fmt.Errorf("worker: the process for Python tasks: %w", err)
	}
	w.pythonTasks.executable = program.Executable{ID: pythonProgram, Name: "python", Path: path}
	w.pythonTasks.args = args
	if err := w.preparePython(ctx); err != nil {
		return fmt.Errorf("worker: the process for Python tasks does not start: %w", err)
	}
	return nil
}

// preparePython sends the first request to the Python process.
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

// mapField returns nil if the field is missing.
func mapField(body wire.Opaque, name string) (map[string]any, error) {
	field, ok := body.Field(name)
	if !ok || field.IsNil() {
		return nil, nil
	}
	m, _, err := msgp.ReadMapStrIntfBytes(field.Raw, nil)
	if err != nil {
		return nil, fmt.Errorf("field %s: %w", name, err)
	}
	return m, nil
}

// openAnyProgram returns the executable of a client's program, or that of the Python process.
func (w *Worker) openAnyProgram(ctx context.Context, id string) (*program.Executable, error) {
	if id != pythonProgram || w.settings.Python == nil {
		return w.settings.OpenProgram(ctx, id)
	}
	if w.pythonTasks.exit.Load() != nil { // a second process would have neither the preloads nor the values of the first
		return nil, parent.ErrClosed
	}
	python := w.pythonTasks.executable
	return &python, nil
}

// changeForPython answers programhost.OpChangeWorker.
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

// setResources changes the amounts that are in the field resources, if there is one.
func (w *Worker) setResources(body wire.Opaque) error {
	field, ok := body.Field("resources")
	if !ok {
		return nil
	}
	var amounts wire.Resources
	if _, err := amounts.UnmarshalMsg(field.Raw); err != nil {
		return fmt.Errorf("the resources of a worker are a dict from names to numbers: %w", err)
	}
	w.inbox.Do(func(s *taskState) { w.apply(s, state.SetResources(amounts)) })
	return nil
}

// addMetrics adds the figures of Python code to those of a heartbeat.
func (p *pythonTasks) addMetrics(m *wire.Metrics) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.metrics) > 0 {
		extra := maps.Clone(p.metrics)
		maps.Copy(extra, m.Extra)
		m.Extra = extra
	}
}

// silentAfter is when a Python process that does not answer may miss to refresh the leases of its locks.
const silentAfter = time.Second

// pythonSilence returns for how long the Python process has not answered, or "" if it has lately. It sends the next ping without waiting.
func (w *Worker) pythonSilence(now time.Time) string {
	p := &w.pythonTasks
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.pinged.IsZero():
		p.pinged = now
		w.wg.Go(func() {
			_, _ = w.forward(w.ctx, &wire.UnknownMsg{Name: "gdask-ping"}) // it fails only when the worker ends
			p.mu.Lock()
			defer p.mu.Unlock()
			p.pinged = time.Time{}
		})
	case now.Sub(p.pinged) >= silentAfter:
		return now.Sub(p.pinged).Round(time.Second).String()
	}
	return ""
}

// endWithPython ends the worker after the death of its Python process. Results, actors and the parts of shuffles were there.
// Schedulers know that all of these are gone only when a worker dies: a shuffle would go on without its parts otherwise.
func (w *Worker) endWithPython(exit *parent.ExitError) {
	if w.pythonTasks.exit.Store(exit); w.Status() == "init" { // Start fails, or calls this again
		return
	}
	if !w.leaving.Load() {
		w.logs.Warn("the worker ends with its Python process", "error", exit)
	}
	stream := w.session.stream.Swap(nil) // so that the end looks like a death, and tasks report no errors of their own
	if stream != nil && w.schedulerIsGDask() && !w.leaving.Load() {
		if err := w.reportPythonExit(exit); err != nil {
			w.logs.Debug("the scheduler does not know how the Python process has ended", "error", err)
		}
	}
	w.startLeaving(exit)
	if stream != nil {
		stream.Abort()
	}
}

// reportPythonExit tells the scheduler what nannies would tell it of a worker of Dask, and which tasks were running.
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
