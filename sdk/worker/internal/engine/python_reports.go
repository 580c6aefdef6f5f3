package engine

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	gdaskcompat "github.com/gdask/gdask/sdk/python/gdask_compat"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/state"
)

// completeRegistration adds the process's name and versions to m, or removes the Python
// runtime if the scheduler must not rely on it. A scheduler that cannot be told about a
// failed start is offered only a process that started with the worker.
func (p *pythonProcess) completeRegistration(m *wire.RegisterWorker, scheduler *wire.Conn) {
	p.allowedOnDemand.Store(scheduler.TakesRuntimeUpdates() || !scheduler.Peer().GDask)

	if started := p.started.Load(); started != nil && p.checkAllowed() == nil {
		m.Versions = started.versions
		m.Name = started.name
	} else if p.failure() != nil || !scheduler.TakesRuntimeUpdates() {
		m.Runtimes = slices.DeleteFunc(m.Runtimes, func(name string) bool { return name == exec.RuntimePython })
	}
	m.Python = slices.Contains(m.Runtimes, exec.RuntimePython)

	if !p.isEnabled() || !scheduler.Peer().GDask {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	m.Environments = true
	m.Binding = p.bound
	if p.refusal != nil && time.Since(p.refusal.at) < time.Minute {
		m.Refused = p.refusal.environment
		m.Refusal = p.refusal.Error()
	}
}

// startupInformation returns the results of the Python startup functions.
func (p *pythonProcess) startupInformation() map[string]any {
	if started := p.started.Load(); started != nil {
		return started.extra
	}
	return nil
}

// addToDump adds the process's versions and configuration to a state dump.
func (p *pythonProcess) addToDump(dump map[string]any) {
	if started := p.started.Load(); started != nil {
		dump["versions"] = started.versions
		dump["config"] = started.config
	}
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

// changeWorker handles programhost.OpChangeWorker.
func (p *pythonProcess) changeWorker(body wire.Opaque) error {
	if status, _ := body.Field("status"); status.Text() == statusRunning || status.Text() == statusPaused {
		p.w.setPaused(status.Text() == statusPaused)
	}

	if field, ok := body.Field("transitions"); ok {
		observesTransitions, _, _ := msgp.ReadBoolBytes(field.Raw)
		p.observesTransitions.Store(observesTransitions)
		p.w.updateTransitionPlugins()
	}

	metrics, err := mapField(body, "metrics")
	if err != nil {
		return err
	}

	if metrics != nil {
		p.mu.Lock()
		p.metrics = metrics
		p.mu.Unlock()
	}
	return p.w.setResources(body)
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

// addMetrics adds the metrics reported by Python code to a heartbeat, and how long the
// process has been unresponsive.
func (p *pythonProcess) addMetrics(m *wire.Metrics) {
	if !p.isRunning() {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if len(p.metrics) > 0 {
		extra := maps.Clone(p.metrics)
		maps.Copy(extra, m.Extra)
		m.Extra = extra
	}

	silence := p.unresponsiveForLocked(time.Now())
	addText(m, wire.SilentPython, silence)
	if silence == "" {
		return
	}

	var busy strings.Builder
	for _, k := range p.w.programs.BusyKeys(PythonHost, filepath.Join(p.w.directory.Path(), runningDirectory)) {
		busy.WriteString(k.Short() + "\n")
	}
	addText(m, wire.BusyPythonTasks, busy.String())
}

// isUnresponsive reports whether a task has been holding the GIL.
func (p *pythonProcess) isUnresponsive() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.pingSentAt.IsZero() && time.Since(p.pingSentAt) >= unresponsiveAfter
}

// unresponsiveAfter is how long Python can be unresponsive before its lock leases are at risk.
const unresponsiveAfter = time.Second

// unresponsiveForLocked returns how long the process has been unresponsive, or "" if it responded
// recently. It sends the next ping asynchronously.
func (p *pythonProcess) unresponsiveForLocked(now time.Time) string {
	switch {
	case p.pingSentAt.IsZero():
		p.pingSentAt = now
		p.w.wg.Go(func() {
			_, _ = p.send(p.w.ctx, &wire.UnknownMsg{Name: "gdask-ping"}) // fails only during shutdown
			p.mu.Lock()
			defer p.mu.Unlock()
			p.pingSentAt = time.Time{}
		})
	case now.Sub(p.pingSentAt) >= unresponsiveAfter:
		return now.Sub(p.pingSentAt).Round(time.Second).String()
	}
	return ""
}

// recordExit records that the process exited unexpectedly.
func (p *pythonProcess) recordExit(exit *parent.ExitError) {
	p.exit.Store(exit)
	p.stopWorkerIfExited()
}

// stopWorkerIfExited shuts the worker down if its Python process has died, taking results,
// actors and shuffle partitions with it. Schedulers treat all of these as lost only when
// the worker itself dies; otherwise a shuffle would continue without its partitions.
// While the process or the worker is starting, the start fails or calls this again.
func (p *pythonProcess) stopWorkerIfExited() {
	w := p.w
	exit := p.exit.Load()
	if exit == nil || !p.isRunning() || !w.duty().started {
		return
	}
	if !w.leaving.Load() {
		w.logs.Warn("Python process exited; shutting down worker", "error", exit)
	}

	w.crash(exit, func() error { return p.reportExit(exit) })
}

// reportExit sends the scheduler the exit report that a nanny would send for a Dask
// worker, plus the tasks that were running.
func (p *pythonProcess) reportExit(exit *parent.ExitError) error {
	w := p.w
	death := exit.Death()
	running := parent.RunningKeys(filepath.Join(w.directory.Path(), runningDirectory))
	m, err := wire.NewRequest("worker_exited",
		"address", w.address,
		"pid", exit.Pid,
		"code", death.ExitCode,
		"signal", death.Signal,
		"out_of_memory", death.OutOfMemory,
		"last_log", death.LastLog,
		"cause", death.Cause,
		"reason", string(exit.Reason),
		"running", running,
	)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(w.ctx, reportTimeout)
	defer cancel()
	return w.pool.Call(ctx, w.settings.Scheduler, m, nil)
}

// opImports reports what the Python process has imported. See sdk/programhost/CONTRACT.md.
const opImports = "imports"

// reportImports handles opImports. The report is kept for later registrations.
func (w *Worker) reportImports(report wire.Opaque) {
	w.inbox.Do(func(s *taskState) {
		s.imports = &wire.LogEvent{
			Topic: wire.StringOpaque(gdaskcompat.ImportsTopic),
			Msg:   wire.Opaque{Raw: bytes.Clone(report.Raw)},
		}

		if stream := w.outgoingStream(); stream != nil && w.isGDaskScheduler() {
			stream.Send(s.imports)
		}
	})
}
