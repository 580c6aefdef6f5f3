package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// slowStartThreshold is how long to wait before logging that workers have not started yet.
const slowStartThreshold = 10 * time.Second

// maxReasons is the maximum number of reasons in that log message.
const maxReasons = 3

// startLocal starts a cluster in this process. Unless groups is nil, they replace the pools in o.
func startLocal(ctx context.Context, o LocalOptions, groups *Groups, python workersPython) (*LocalCluster, error) {
	releaseStartLock := o.acquireStartLock(ctx)
	defer releaseStartLock()

	if groups != nil {
		o.Send = "" // each group reports it
	}

	p, err := newEncryptedPlan(o, machine.LocalCapacity(), groups != nil)
	if err := cmp.Or(err, p.checkProgram()); err != nil {
		return nil, err
	}
	if err := p.options.chooseStateDirectory(ctx); err != nil {
		return nil, err
	}
	if err := p.continuePrevious(o); err != nil {
		return nil, err
	}

	if groups != nil {
		p.pools = nil
	}
	p.warnOfUnusedNodes()

	history, stored, err := p.continueVersions(ctx, python, p.options.hasJournal() && groups == nil)
	if err != nil {
		return nil, err
	}

	var a *agent
	set, err := newPluginSet(p, nil, p.options.newLog(), func(e worker.ExitReport) { a.workerExited(e) })
	if err != nil {
		return nil, err
	}
	if groups == nil {
		set.useVersions(history.store, stored)
	}
	server, err := set.newScheduler() //nolint:contextcheck // requests carry their own contexts
	if err != nil {
		return nil, err
	}

	a = newAgent(set, server)
	a.versions = history
	*set.python = python
	set.applyPython()
	if groups != nil {
		a.groups = newPoolGroups(a, groups, server)
	}
	if mainCalled.Load() { // Main cancels the program's context on hangup
		a.releaseOutput = process.HangUpWithoutReader()
	}

	if err := a.start(ctx, releaseStartLock); err != nil {
		return nil, err
	}

	c := &LocalCluster{a}
	acceptedwork.Own(c, acceptedwork.AskerOf(c))
	return c, nil
}

// start applies the first plan, and waits until its workers are ready. If anything fails, it shuts everything down.
func (a *agent) start(ctx context.Context, releaseStartLock func()) error {
	if a.options.Worker.Tuning.NoSharedMemory {
		sharedmemory.Disable()
	}

	a.mu.Lock()
	a.status = starting
	a.wg.Add(1) // make Close wait for startup
	a.mu.Unlock()

	err := a.startInOrder(ctx, releaseStartLock)
	a.wg.Done()
	if err == nil {
		return nil
	}

	if causes := a.base.checkMachine(ctx); len(causes) > 0 && ctx.Err() == nil {
		err = causes[0] // unlike the component's error, this one names the option
	} else {
		err = a.explainStart(ctx, err)
	}

	err = fmt.Errorf("cluster %s failed to start: %w", a.options.Name, err)
	if a.beginClosing() {
		// Keep what an earlier process left for the next attempt, and report the original error.
		suspend := a.journal != nil && a.journal.resumed
		_ = a.shutDown(context.WithoutCancel(ctx), failed, suspend)
	}
	return err
}

// startInOrder checks the plugins, and then starts the policies, the scheduler and the pools. It fails if the cluster is
// closed in the meantime.
func (a *agent) startInOrder(ctx context.Context, releaseStartLock func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.ctx, cancel)() //nolint:contextcheck // closing the cluster also aborts startup

	set := a.base
	if err := errors.Join(set.resolveClasses(ctx)...); err != nil {
		return err
	}

	pools := set.poolsWithKnownPython(ctx)
	if err := set.checkInstalled(pools); err != nil {
		return err
	}
	if err := set.checkClassConfigs(ctx); err != nil {
		return err
	}
	if err := set.applySuggestedWorkers(ctx); err != nil {
		return err
	}

	// Set the pools first: the scheduler recovers them as it starts, and jobs may connect immediately.
	a.scheduler.SetPools(clientPools{a})
	if err := a.startScheduler(ctx, releaseStartLock); err != nil {
		return err
	}

	if err := a.declarePools(ctx); err != nil {
		return err
	}

	a.publish(ctx)
	a.journal.abandonLostWorkers(a.groups != nil)

	a.wg.Go(a.watchWorkers)
	a.wg.Go(a.runAutoscaler)
	if err := a.startWorkers(ctx, pools, nil); err != nil {
		return err
	}
	if a.groups != nil {
		if err := a.groups.restore(ctx); err != nil {
			return err
		}
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	if a.status != starting {
		return errors.New("cluster was closed during startup")
	}

	a.status = running
	a.isUp.Store(true)
	a.removePreviousPools() //nolint:contextcheck // it outlives startup
	if a.groups != nil {
		a.wg.Go(a.groups.run)
	} else if a.reloader != nil {
		a.wg.Go(a.reloader.watchVersions)
	}
	return nil
}

// startProtocols reports a comm plugin that fails to start. The scheduler would first ask it questions that cannot
// fail, and so start it several times.
func (a *agent) startProtocols(ctx context.Context) error {
	o := &a.base.options.Scheduler
	if o.Transports == nil { // the scheduler's default has no plugins
		return nil
	}

	for _, address := range o.Listen {
		transport, _, _ := o.Transports.Lookup(address) // the scheduler reports an unknown protocol
		if plugin, ok := transport.(*pluginsocket.Transport); ok {
			if _, err := plugin.Info(ctx); errors.As(err, new(*comm.FatalError)) { // a slow plugin gets more time
				return field.Errorf("scheduler: %s: %w", field.Name("Scheduler.Listen"), err)
			}
		}
	}
	return nil
}

// startScheduler starts the policies and then the scheduler, which must not accept a request without them.
func (a *agent) startScheduler(ctx context.Context, releaseStartLock func()) error {
	if err := a.base.admission.Start(ctx); err != nil {
		return err
	}
	if err := a.startProtocols(ctx); err != nil {
		return err
	}
	if err := a.scheduler.Start(ctx); err != nil {
		return field.Within("Scheduler", err)
	}

	releaseStartLock()
	a.enableReloads()
	return nil
}

// startWorkers starts the first pools and waits for their workers. See sendEnvironment for spec.
func (a *agent) startWorkers(ctx context.Context, pools []poolSettings, spec []byte) error {
	if len(pools) == 0 {
		return nil
	}

	if err := a.sendEnvironment(ctx, spec); err != nil {
		return err
	}
	if !a.isUp.Load() { // against the version of an earlier process
		a.base.nameVersions(a.versions.accepted(), false)
	}
	if err := a.applyPools(ctx, pools); err != nil {
		return err
	}
	return a.awaitStart(ctx, "")
}

// warnOfUnusedNodes warns if a job with several nodes leaves its workers on the first, without having been told to.
func (p *plan) warnOfUnusedNodes() {
	startsHere := func(s poolSettings) bool { return s.isLocal() && (s.Workers > 0 || s.Adapt != nil) }
	isLocalByDefault := p.options.Manager == "" && len(p.pools) == 1 && startsHere(p.pools[0])
	if warning := slurm.UnusedNodesWarning(os.Getenv); warning != "" && isLocalByDefault {
		p.options.Logger.Warn(warning)
	}
}

// explainStart replaces a component's error with one that names the option at fault, if there is one.
func (a *agent) explainStart(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if causes := a.currentRevision().checkPreloads(ctx); len(causes) > 0 && ctx.Err() == nil {
		return causes[0]
	}
	return cmp.Or(a.refusedConfig(), err)
}

// awaitStart blocks until every worker of a group is either ready or queued in a batch system. A pool
// that adopted jobs only delays the start while their workers reconnect: its problems must
// not take down the work in progress.
func (a *agent) awaitStart(ctx context.Context, group string) error {
	pools := slices.DeleteFunc(slices.Clone(a.allPools()), func(p *workerPool) bool { return p.spec().group != group })
	defer logs.WhenSlow(slowStartThreshold, func() { a.warnOfSlowStart(pools) })()

	for {
		changed := a.changed.Next()
		recovering := slices.ContainsFunc(pools, func(p *workerPool) bool { return p.snapshot().Recovering })
		newPools := slices.DeleteFunc(slices.Clone(pools), func(p *workerPool) bool { return p.spec().hasAdoptedJobs() })

		s, hostProblems := startProgress(newPools)
		switch {
		case s.err != nil:
			return s.err
		case ctx.Err() != nil: // even if the last worker just became ready
			return pool.StartError{Err: fmt.Errorf("%d of %d workers are ready: %w", s.running, s.target, context.Cause(ctx))}
		case s.running+s.queued >= s.target && !recovering:
			for _, problem := range hostProblems {
				a.log.Warn(problem)
			}
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
		case <-a.scheduler.Done():
			return fmt.Errorf("the scheduler was shut down when %d of %d workers were ready", s.running, s.target)
		}
	}
}

// startProgress is like progressOf, but does without the broken nodes of an allocation, which no other node can replace.
func startProgress(pools []*workerPool) (total progress, hostProblems []string) {
	for _, p := range pools {
		s := p.snapshot()
		if p.spec().Manager == slurm.AllocationName && s.StartsElsewhere {
			s.StartProblem = ""
		} else if p.spec().Manager == slurm.AllocationName && s.HostProblem != "" {
			hostProblems = append(hostProblems, s.HostProblem)
			continue
		}
		total.add(p, &s)
	}
	return total, hostProblems
}

func (a *agent) warnOfSlowStart(pools []*workerPool) {
	var classes []string
	for _, p := range pools {
		if p.snapshot().StartProblem != "" {
			return // already logged
		}
		if !slices.Contains(classes, p.spec().WorkerClass) {
			classes = append(classes, p.spec().WorkerClass)
		}
	}

	if reasons := startReasons(pools); len(reasons) > 0 {
		a.log.Warn("waiting for workers to start", "reasons", reasons)
		return
	}
	a.log.Warn("waiting for workers to start; worker class setup may be slow", "class", strings.Join(classes, ", "))
}

// startReasons returns the known reasons why workers have not joined yet, for example
// that the program is being copied to their host.
func startReasons(pools []*workerPool) (reasons []string) {
	for _, w := range remainingWorkers(pools) {
		if w.State != scaling.Running && w.Reason != "" && !slices.Contains(reasons, w.Reason) {
			reasons = append(reasons, w.Reason)
		}
	}
	return reasons[:min(len(reasons), maxReasons)]
}

// publish makes the cluster discoverable by the user's other processes, which would
// otherwise need to be given its token or certificates.
func (a *agent) publish(ctx context.Context) {
	s, ok := a.scheduler.(*scheduler.Scheduler)
	if !ok {
		return // fake scheduler in tests
	}

	withdraw, err := Publish(ctx, s, a.options.Security)
	if err != nil {
		a.log.Debug("failed to publish cluster token and certificates", "error", err)
		return
	}
	a.withdraw = withdraw
}
