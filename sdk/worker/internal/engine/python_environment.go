package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/wire"
)

// Environment variables of the Python process; see sdk/python/CONTRACT.md.
const (
	environmentEnv = "GDASK_PYTHON_WORKER_ENVIRONMENT"
	sentEnv        = "GDASK_PYTHON_WORKER_SENT"
	firstClassEnv  = "GDASK_PYTHON_WORKER_FIRST_CLASS"
)

// BindingEnv is the entry in a worker's start options with which a nanny binds a successor.
const BindingEnv = "GDASK_PYTHON_WORKER_BINDING"

// A SentEnvironment is an environment that a client sent, unpacked on this host.
type SentEnvironment struct {
	Version   string   // of the client's Python, such as "3.13"
	Path      []string // directories of the client's code
	Isolated  bool     // the worker's packages are hidden
	Root      string   // the directory that has all the code
	Setup     string   // equal for environments that differ only in the files under Root
	Command   PythonCommand
	Variables func(env []string) []string // adapts the process's environment variables
	Close     func() error
}

// openEnvironment fetches an environment. The caller must close it.
func (p *pythonProcess) openEnvironment(ctx context.Context, id string) (*SentEnvironment, error) {
	open := p.w.settings.Python.OpenEnvironment
	if open == nil {
		return nil, errors.New("its worker class starts Python in its own way; use another class, or do not pass send")
	}
	return open(ctx, p.w.newFetcher(), id, p.w.taskEnvironment())
}

// closeEnvironment lets the host's cache evict the environments of a process that has exited.
func (p *pythonProcess) closeEnvironment() {
	sent := p.clientEnvironment.Swap(nil)
	if sent != nil {
		p.release(sent)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	for _, later := range p.rebound {
		p.release(later)
	}
	p.rebound = nil
}

// release closes a client's environment, and logs any error.
func (p *pythonProcess) release(sent *SentEnvironment) {
	if err := sent.Close(); err != nil {
		p.w.logs.Warn("failed to release Python environment", "error", err)
	}
}

// environmentID returns the ID of the environment that the running process serves, or "" for its own.
func (p *pythonProcess) environmentID() string {
	if started := p.started.Load(); started != nil {
		return started.environment
	}
	return ""
}

// environ adapts the environment variables of tasks to the Python process.
func (p *pythonProcess) environ(env []string) []string {
	// A worker that a task started must not inherit that task's environment.
	env = slices.DeleteFunc(slices.Clone(env), func(entry string) bool {
		return strings.HasPrefix(entry, environmentEnv+"=") || strings.HasPrefix(entry, sentEnv+"=")
	})

	if classes := p.w.settings.Python.Classes; classes != nil {
		env = process.WithOverrides(env, map[string]string{firstClassEnv: classes[0].Name})
	}

	sent := p.clientEnvironment.Load()
	if sent == nil {
		return env
	}

	ownPath := []string{}
	for _, entry := range env {
		if list, ok := strings.CutPrefix(entry, "PYTHONPATH="); ok && list != "" {
			ownPath = filepath.SplitList(list)
		}
	}

	described, _ := json.Marshal(map[string]any{ // always representable as JSON
		"path":     append([]string{}, sent.Path...),
		"isolated": sent.Isolated,
		"own_path": ownPath,
	})
	return process.WithOverrides(sent.Variables(env), map[string]string{
		environmentEnv: p.binding(),
		sentEnv:        string(described),
	})
}

// beginDownload handles [wire.DownloadEnvironment]. The scheduler repeats that until a report arrives.
func (p *pythonProcess) beginDownload(id string) {
	_, isRunning := p.downloads.LoadOrStore(id, true)
	if isRunning {
		return
	}

	w := p.w
	w.wg.Go(func() {
		defer p.downloads.Delete(id)

		sent, err := p.openForSuccessor(w.ctx, id)
		switch {
		case err == nil:
			p.release(sent) // it stays in the host's cache
			_ = p.report(w.ctx, "downloaded", id)
		case !w.leaving.Load():
			w.logs.Warn("failed to download Python environment", "environment", id, "error", err)
			_ = p.report(w.ctx, p.errorReportFields(err)...)
		}
	})
}

// openForSuccessor is like openEnvironment, but returns a refusalError if a successor could not use the environment.
func (p *pythonProcess) openForSuccessor(ctx context.Context, id string) (*SentEnvironment, error) {
	sent, err := p.openEnvironment(ctx, id)
	if err != nil {
		return nil, &refusalError{environment: id, err: err}
	}

	if started := p.started.Load(); started != nil && !started.isolated && !sent.Isolated {
		if err := p.checkVersion(started, sent.Version); err != nil {
			p.release(sent)
			return nil, &refusalError{environment: id, err: err}
		}
	}
	return sent, nil
}

// beginSwitch handles [wire.SwitchEnvironment].
func (p *pythonProcess) beginSwitch(binding string) {
	wasSwitching := p.switching.Swap(true)
	if wasSwitching {
		return
	}

	w := p.w
	w.wg.Go(func() {
		err := p.switchTo(w.ctx, binding)
		p.switching.Store(false)
		if err == nil || w.leaving.Load() {
			return
		}

		w.logs.Warn("failed to switch Python environment", "environment", binding, "error", err)
		if refusal, ok := errors.AsType[*refusalError](err); ok {
			_ = p.report(w.ctx, p.errorReportFields(refusal)...) // it logs its failure
		}
		_ = p.report(w.ctx, "switch_failed", err.Error())
	})
}

// switchTo has the nanny replace this worker. It returns once the nanny has refused or the worker stops.
func (p *pythonProcess) switchTo(ctx context.Context, binding string) error {
	w := p.w
	if w.settings.Nanny == "" {
		return errNoNanny
	}

	// It has usually been downloaded. Opening it keeps the cache from evicting it before the successor starts.
	if binding != wire.OwnEnvironment {
		sent, err := p.openForSuccessor(ctx, binding)
		if err != nil {
			return err
		}
		defer p.release(sent)
	}

	request, err := wire.NewRequest("switch_environment", "binding", binding, "worker", w.address)
	if err != nil {
		return err
	}
	if _, err := w.pool.CallRaw(ctx, w.settings.Nanny, request); err != nil {
		return fmt.Errorf("its nanny did not replace it: %w", err)
	}
	return nil
}
