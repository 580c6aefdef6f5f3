package cluster

import (
	"cmp"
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
}

// LocalForProgram is like [Local]. expected is nil if nothing is known about the program's Python.
func LocalForProgram(ctx context.Context, o LocalOptions, expected *interpreter.Program) (*ProgramCluster, error) {
	c, err := startLocal(ctx, o, nil, workersPython{isReported: true, program: expected})
	if err != nil {
		return nil, err
	}
	return &ProgramCluster{LocalCluster: c}, nil
}

// poolsWithKnownPython returns the set's pools, or none if they must wait for a program to report its Python.
func (set *pluginSet) poolsWithKnownPython(ctx context.Context) []poolSettings {
	python := set.python
	if python.isReported && set.options.Send == "" {
		python.problem = set.checkPython(ctx)
	}
	if python.isReported && (set.options.Send != "" || python.problem != nil) {
		return nil
	}
	return set.pools
}

// checkPython returns an error if a pool on this machine cannot start, but might with another Python.
func (set *pluginSet) checkPython(ctx context.Context) error {
	needsPython := false
	for i := range set.pools {
		s := &set.pools[i]
		if !s.onThisMachine() {
			continue
		}

		for _, name := range plugins.SplitClasses(s.WorkerClass) {
			if !catalog.IsDotted(name) {
				continue
			}
			if _, err := s.classes.Resolve(name); err != nil {
				return err
			}
		}

		needsPython = needsPython || s.isForPython() || slices.Contains(s.Runtimes, pythonRuntime)
	}

	o := set.withProgramPython()
	runsPythonHere := func(s poolSettings) bool { return s.onThisMachine() && offersPython(s) }
	if slices.ContainsFunc(set.pools, runsPythonHere) {
		if err := o.checkWorkerPreloads(ctx, true); err != nil {
			return cmp.Or(append(set.checkPreloads(ctx), err)...) // the first names the option
		}
	}

	if !needsPython || set.python.program != nil {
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
		python := p.currentRevision().python
		if p.isWaiting() {
			python.program = program
			p.currentRevision().applyPython()
			return p.stopWaiting(ctx, spec)
		}

		usage, _, err := p.usage(ctx)
		if err != nil || len(usage.Clients) > 0 || usage.Tasks > 0 || p.reloader.running() != nil {
			return err
		}

		sameProgram := reflect.DeepEqual(program, python.program)
		previous := python.sentID
		python.program = program
		p.currentRevision().applyPython()
		if err := p.sendEnvironment(ctx, spec); err != nil {
			return err
		}

		return p.replacePools(ctx, func(s poolSettings) bool {
			return python.sentID != previous || (s.onThisMachine() && !sameProgram)
		})
	})
}

// StartForAnyClient starts the workers with the expected Python if a client connects while they
// wait, since only gdask's Python client reports. It returns when they no longer wait. If ctx is
// done first, it returns the reason why they could not start, or nil if there is none.
func (p *ProgramCluster) StartForAnyClient(ctx context.Context) error {
	for {
		p.changing.Lock()
		waiting := p.isWaiting()
		problem := p.base.python.problem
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
		if !p.isWaiting() {
			return nil
		}
		return p.stopWaiting(ctx, nil)
	})
}

// isWaiting reports whether the pools have yet to start. If that has failed, the next client tries again.
func (p *ProgramCluster) isWaiting() bool { return len(p.allPools()) == 0 }

func (p *ProgramCluster) stopWaiting(ctx context.Context, spec []byte) error {
	p.base.python.problem = nil
	return p.explainStart(ctx, p.startWorkers(ctx, p.currentRevision().pools, spec))
}

// usage returns the scheduler's usage without the observer.
func (p *ProgramCluster) usage(ctx context.Context) (scheduler.Usage, <-chan struct{}, error) {
	u, changed, err := p.scheduler.(*scheduler.Scheduler).Usage(ctx)
	u.Clients = slices.DeleteFunc(u.Clients, func(id string) bool { return id == p.Observer })
	return u, changed, err
}

// replacePools stops the matching pools, and starts them again with the sizes that they have now.
func (p *ProgramCluster) replacePools(ctx context.Context, matches func(poolSettings) bool) error {
	all := p.runningSettings()
	if !slices.ContainsFunc(all, matches) {
		return nil
	}

	for i, pool := range p.allPools() {
		s := &all[i]
		s.previous = &savedPool{}
		s.previous.Size = sizeOf(pool.snapshot().Target, pool.adaptive())
		s.previous.Configured = sizeOf(s.Workers, s.Adapt)
	}

	if err := p.applyPools(ctx, slices.DeleteFunc(slices.Clone(all), matches)); err != nil {
		return err
	}
	if err := p.applyPools(ctx, all); err != nil {
		return err
	}
	return p.explainStart(ctx, p.awaitStart(ctx, ""))
}
