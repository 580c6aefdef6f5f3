package cluster

import (
	"context"
	"reflect"
	"slices"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/python/interpreter"
)

// ProgramCluster is a cluster for a program that is yet to start, such as that of `gdask run`. The
// workers on this machine use the program's Python, which is certain only once the program has
// reported it. They start with the expected Python, and are replaced if that was wrong. If they
// cannot start with it, or the cluster sends it to them, they wait for the report instead.
type ProgramCluster struct {
	*LocalCluster

	// Observer is the ID of a client that runs no tasks, or "". Set it before calling any method.
	Observer string

	// Guarded by changing.
	waiting bool  // no worker has been started
	problem error // why they could not start with the expected Python
}

// LocalForProgram is like [Local]. expected is nil if nothing is known about the program's Python.
func LocalForProgram(ctx context.Context, o LocalOptions, expected *interpreter.Program) (*ProgramCluster, error) {
	p := &ProgramCluster{}
	c, err := startLocal(ctx, o, func(c *LocalCluster) {
		c.useProgram(expected)
		c.delaysWorkers = func(ctx context.Context) bool {
			if c.options.Send == "" {
				p.problem = c.checkPython(ctx)
			}
			p.waiting = c.options.Send != "" || p.problem != nil
			return p.waiting
		}
	})
	if err != nil {
		return nil, err
	}

	p.LocalCluster = c
	return p, nil
}

// checkPython returns an error if a pool on this machine cannot start, but might with another Python.
func (c *LocalCluster) checkPython(ctx context.Context) error {
	needsPython := false
	for i := range c.settings {
		s := &c.settings[i]
		if !s.onThisMachine() {
			continue
		}

		for _, name := range plugins.SplitClasses(s.WorkerClass) {
			if !catalog.IsDotted(name) {
				continue
			}
			if _, err := c.classesOf(s).Resolve(name); err != nil {
				return err
			}
		}

		needsPython = needsPython || s.isForPython() || slices.Contains(s.Runtimes, pythonRuntime)
	}

	o := c.withProgramPython()
	runsPythonHere := func(s poolSettings) bool { return s.onThisMachine() && offersPython(s) }
	if slices.ContainsFunc(c.settings, runsPythonHere) {
		if err := o.checkWorkerPreloads(ctx, true); err != nil {
			return c.explainStart(ctx, err)
		}
	}

	if !needsPython || c.python.program != nil {
		return nil
	}
	_, err := o.runPythonScript(ctx, "")
	return err
}

// UsePython makes the workers use the Python that the program has reported, and waits until they
// are ready. spec describes what [LocalOptions].Send sends of it. UsePython has no effect while
// the workers are in use, because replacing them would lose results.
func (p *ProgramCluster) UsePython(ctx context.Context, program *interpreter.Program, spec []byte) error {
	return p.change(ctx, func(ctx context.Context) error {
		if p.waiting {
			p.useProgram(program)
			return p.stopWaiting(ctx, spec)
		}

		usage, _, err := p.usage(ctx)
		if err != nil || len(usage.Clients) > 0 || usage.Tasks > 0 || p.reloader.running() != nil {
			return err
		}

		sameProgram := reflect.DeepEqual(program, p.python.program)
		previous := p.python.sentID
		p.useProgram(program)
		if err := p.sendEnvironment(ctx, spec); err != nil {
			return err
		}

		return p.replacePools(ctx, func(s *poolSettings) bool {
			return p.python.sentID != previous || (s.onThisMachine() && !sameProgram)
		})
	})
}

// StartForAnyClient starts the workers with the expected Python if a client connects while they
// wait, since only gdask's Python client reports. It returns when they no longer wait. If ctx is
// done first, it returns the reason why they could not start, or nil if there is none.
func (p *ProgramCluster) StartForAnyClient(ctx context.Context) error {
	for {
		p.changing.Lock()
		waiting := p.waiting
		problem := p.problem
		p.changing.Unlock()
		if !waiting {
			return nil
		}

		usage, changed, err := p.usage(ctx)
		if err != nil || ctx.Err() != nil { // the program or the scheduler has stopped
			return problem
		}
		if len(usage.Clients) > 0 {
			break
		}

		select {
		case <-changed:
		case <-ctx.Done():
		}
	}

	return p.change(ctx, func(ctx context.Context) error {
		if !p.waiting {
			return nil
		}
		return p.stopWaiting(ctx, nil)
	})
}

func (p *ProgramCluster) stopWaiting(ctx context.Context, spec []byte) error {
	p.problem = nil
	err := p.startWorkers(ctx, spec)
	p.waiting = len(p.allPools()) == 0 // the next client tries again
	return p.explainStart(ctx, err)
}

// usage returns the scheduler's usage without the observer.
func (p *ProgramCluster) usage(ctx context.Context) (scheduler.Usage, <-chan struct{}, error) {
	u, changed, err := p.scheduler.(*scheduler.Scheduler).Usage(ctx)
	u.Clients = slices.DeleteFunc(u.Clients, func(id string) bool { return id == p.Observer })
	return u, changed, err
}

// replacePools stops the workers of the matching pools, and starts as many again.
func (p *ProgramCluster) replacePools(ctx context.Context, matches func(*poolSettings) bool) error {
	var old []*workerPool
	var settings []poolSettings
	for _, pool := range p.allPools() {
		s := pool.spec().poolSettings
		if !matches(&s) {
			continue
		}

		s.previous = &savedPool{}
		s.previous.Size = sizeOf(pool.snapshot().Target, pool.adaptive())
		s.previous.Configured = sizeOf(s.Workers, s.Adapt)
		old = append(old, pool)
		settings = append(settings, s)
	}

	if len(old) == 0 {
		return nil
	}

	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	if err := p.stopWorkers(stopCtx, old); err != nil {
		return err
	}

	if err := p.startPools(ctx, settings); err != nil {
		return err
	}
	p.poolsReplaced.Notify()
	return p.explainStart(ctx, p.awaitStart(ctx))
}
