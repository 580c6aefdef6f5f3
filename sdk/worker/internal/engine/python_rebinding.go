package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/wire"
)

// opRebind asks the Python process to use another version of the sent code. See sdk/programhost/CONTRACT.md.
const opRebind = "rebind"

// maxRebound limits the versions that one process keeps in the host's cache.
const maxRebound = 256

var errRebindLater = errors.New("a task is starting or importing")

// beginRebind handles [wire.RebindEnvironment]. It must be called in the order of the scheduler's messages: the request
// lists the tasks that came before it, and those that come after it wait for the outcome.
func (p *pythonProcess) beginRebind(m *wire.RebindEnvironment) {
	if p.ready.Load() == nil || p.rebinding.Load() != nil {
		return // the scheduler asks again
	}

	attempt := &pythonAttempt{done: make(chan struct{})}
	p.rebinding.Store(attempt)

	w := p.w
	w.wg.Go(func() {
		err := p.rebind(w.ctx, m)
		p.rebinding.Store(nil)
		close(attempt.done)

		switch {
		case err == nil:
			_ = p.report(w.ctx) // it logs its failure
		case !errors.Is(err, errRebindLater):
			_ = p.report(w.ctx, "declined", m.ID, "reason", err.Error())
		}
	})
}

// rebind makes the running process serve another environment, or returns why it cannot.
func (p *pythonProcess) rebind(ctx context.Context, m *wire.RebindEnvironment) error {
	if p.binding() == m.ID { // the report was lost or is on its way
		return nil
	}

	next, err := p.openEnvironment(ctx, m.ID)
	if err != nil {
		return err
	}
	if err := p.requestRebind(ctx, m, next); err != nil {
		p.release(next)
		return err
	}

	info := *p.ready.Load()
	info.environment = m.ID
	info.program = wire.PythonProgram{Version: info.version, Environment: m.ID}.String()

	p.mu.Lock()
	defer p.mu.Unlock()

	p.bound = m.ID
	p.started.Store(&info)
	p.ready.Store(&info)

	// The process has served this environment before, or has been stopped since it responded.
	if p.rebound[m.ID] != nil || p.clientEnvironment.Load() == nil {
		p.release(next)
		return nil
	}

	if p.rebound == nil {
		p.rebound = map[string]*SentEnvironment{}
	}
	p.rebound[m.ID] = next
	return nil
}

// requestRebind checks what the worker can tell about an environment, and leaves the comparison of files to the process.
func (p *pythonProcess) requestRebind(ctx context.Context, m *wire.RebindEnvironment, next *SentEnvironment) error {
	if first := p.clientEnvironment.Load(); first == nil || first.Setup != next.Setup {
		return errors.New("the packages, sys.path or the working directory have changed")
	}

	p.mu.Lock()
	held := len(p.rebound)
	p.mu.Unlock()
	if held >= maxRebound {
		return fmt.Errorf("it has served %d versions of the code", held)
	}

	body, err := wire.OpaqueOf(map[string]any{"environment": m.ID, "root": next.Root, "running": &m.Running})
	if err != nil {
		return err
	}

	reply, err := p.w.programs.Request(ctx, PythonHost, opRebind, body)
	if err != nil {
		return err
	}
	if reason, ok := reply.Field("declined"); ok {
		return errors.New(reason.Text())
	}
	if _, ok := reply.Field("later"); ok {
		return errRebindLater
	}
	return nil
}
