package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// jobDeathTimeout is the default time that a job's worker keeps trying to reach its
// scheduler. If the cluster is killed, nothing else cancels its batch jobs, and they
// would hold on to resources that others need. A cluster with a journal can come back, so
// its workers wait for worker.DefaultDeathTimeout.
const jobDeathTimeout = time.Minute

// slowStartThreshold is how long to wait before logging that workers have not started yet.
const slowStartThreshold = 10 * time.Second

// maxReasons is the maximum number of reasons in that log message.
const maxReasons = 3

// start starts the scheduler and then all workers concurrently, and waits until they are
// ready. If anything fails, it shuts everything down and returns the first error.
func (c *LocalCluster) start(ctx context.Context) error {
	if c.options.Worker.Tuning.NoSharedMemory {
		sharedmemory.Disable()
	}

	c.mu.Lock()
	c.status = starting
	c.wg.Add(1) // make Close wait for startup
	c.mu.Unlock()

	err := c.startSchedulerAndWorkers(ctx)
	c.wg.Done()
	if err == nil {
		return nil
	}

	if causes := c.checkMachine(ctx); len(causes) > 0 && ctx.Err() == nil {
		err = causes[0] // unlike the component's error, this one names the option
	} else {
		err = c.explainStart(ctx, err)
	}

	err = fmt.Errorf("cluster %s failed to start: %w", c.options.Name, err)
	if c.beginClosing() {
		// Keep what an earlier process left for the next attempt, and report the original error.
		suspend := c.journal != nil && c.journal.resumed
		_ = c.shutDown(context.WithoutCancel(ctx), failed, suspend)
	}
	return err
}

// explainStart replaces a component's error with one that names the option at fault, if there is one.
func (c *LocalCluster) explainStart(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if causes := c.checkPreloads(ctx); len(causes) > 0 && ctx.Err() == nil {
		return causes[0]
	}
	return cmp.Or(c.refusedConfig(), err)
}

// startSchedulerAndWorkers implements start. It fails if the cluster is closed in the meantime.
func (c *LocalCluster) startSchedulerAndWorkers(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)() //nolint:contextcheck // closing the cluster also aborts startup

	if err := errors.Join(c.resolveClasses(ctx)...); err != nil {
		return err
	}

	// Workers that wait for a program's Python may find their class there.
	delaysWorkers := c.delaysWorkers != nil && c.delaysWorkers(ctx)
	if !delaysWorkers {
		if err := c.checkInstalled(); err != nil {
			return err
		}
	}

	if err := c.checkClassConfigs(ctx); err != nil {
		return err
	}
	if err := c.applySuggestedWorkers(ctx); err != nil {
		return err
	}

	if c.admission != nil {
		if err := c.admission.Start(ctx); err != nil {
			return err
		}
	}

	// Set the pools first: the scheduler recovers them as it starts, and jobs may connect immediately.
	c.scheduler.SetPools(clientPools{c})
	if err := c.scheduler.Start(ctx); err != nil {
		return field.Within("Scheduler", err)
	}
	c.releaseStartLock()
	c.enableReloads()

	if err := c.declarePools(ctx); err != nil {
		return err
	}

	c.publish(ctx)
	c.journal.abandonLostWorkers(c.groups != nil)

	if !delaysWorkers {
		if err := c.startWorkers(ctx, nil); err != nil {
			return err
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.status != starting {
		return errors.New("cluster was closed during startup")
	}

	c.status = running
	c.removePreviousPools() //nolint:contextcheck // it outlives startup
	if c.groups != nil {
		c.wg.Go(c.groups.run)
	}
	return nil
}

// startWorkers starts the pools and waits for their workers. See sendEnvironment for spec.
func (c *LocalCluster) startWorkers(ctx context.Context, spec []byte) error {
	if err := c.sendEnvironment(ctx, spec); err != nil {
		return err
	}
	if err := c.startPools(ctx, c.settings); err != nil {
		return err
	}

	c.wg.Go(c.watchWorkers)
	c.wg.Go(c.runAutoscaler)

	cancelWarning := logs.WhenSlow(slowStartThreshold, func() {
		if slices.ContainsFunc(c.allPools(), func(p *workerPool) bool { return p.snapshot().StartProblem != "" }) {
			return // already logged
		}
		if reasons := c.startReasons(); len(reasons) > 0 {
			c.log.Warn("waiting for workers to start", "reasons", reasons)
			return
		}

		c.log.Warn("waiting for workers to start; worker class setup may be slow", "class", c.classNames())
	})
	defer cancelWarning()

	if c.groups != nil {
		return c.groups.restore(ctx)
	}
	return c.awaitStart(ctx)
}

// awaitStart blocks until every worker is either ready or queued in a batch system. A pool
// that adopted jobs only delays the start while their workers reconnect: its problems must
// not take down the work in progress.
func (c *LocalCluster) awaitStart(ctx context.Context) error {
	for {
		changed := c.changed.Next()
		pools := c.allPools()
		recovering := slices.ContainsFunc(pools, func(p *workerPool) bool { return p.snapshot().Recovering })
		newPools := slices.DeleteFunc(slices.Clone(pools), func(p *workerPool) bool { return p.spec().hasAdoptedJobs() })

		s, hostProblems := startProgress(newPools)
		switch {
		case s.err != nil:
			return s.err
		case ctx.Err() != nil: // even if the last worker just became ready
			return fmt.Errorf("%d of %d workers are ready: %w", s.running, s.target, context.Cause(ctx))
		case s.running+s.queued >= s.target && !recovering:
			for _, problem := range hostProblems {
				c.log.Warn(problem)
			}
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
		case <-c.scheduler.Done():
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

// startReasons returns the known reasons why workers have not joined yet, for example
// that the program is being copied to their host.
func (c *LocalCluster) startReasons() (reasons []string) {
	for _, p := range c.allPools() {
		for _, w := range p.snapshot().Workers {
			if w.State != scaling.Running && w.Reason != "" && !slices.Contains(reasons, w.Reason) {
				reasons = append(reasons, w.Reason)
			}
		}
	}
	return reasons[:min(len(reasons), maxReasons)]
}

// classNames lists the worker classes of all pools.
func (c *LocalCluster) classNames() string {
	var names []string
	for _, s := range c.settings {
		if !slices.Contains(names, s.WorkerClass) {
			names = append(names, s.WorkerClass)
		}
	}
	return strings.Join(names, ", ")
}

// publish makes the cluster discoverable by the user's other processes, which would
// otherwise need to be given its token or certificates.
func (c *LocalCluster) publish(ctx context.Context) {
	s, ok := c.scheduler.(*scheduler.Scheduler)
	if !ok {
		return // fake scheduler in tests
	}

	withdraw, err := Publish(ctx, s, c.options.Security)
	if err != nil {
		c.log.Debug("failed to publish cluster token and certificates", "error", err)
		return
	}
	c.withdraw = withdraw
}

// startPools requests the initial workers for pools. They replace stopped pools of the same names.
func (c *LocalCluster) startPools(ctx context.Context, settings []poolSettings) error {
	var pools []*workerPool
	for _, s := range settings {
		c.connectPool(&s)
		c.journal.takeOver(&s)
		m, describe, err := c.managerOf(ctx, &s)
		if err != nil {
			return err
		}

		jobs, err := describe(s.worker.MemoryLimit)
		if err != nil {
			return err
		}
		pools = append(pools, c.newWorkerPool(s, m, jobs, describe))
	}

	c.mu.Lock()
	defer c.mu.Unlock() // no request may reach a pool before its first event

	c.pools = slices.Clone(c.pools) // callers of allPools may still have the slice
	for _, p := range pools {
		i := slices.IndexFunc(c.pools, func(old *workerPool) bool { return old.spec().Name == p.spec().Name })
		if i < 0 {
			c.pools = append(c.pools, p)
		} else {
			c.pools[i] = p
		}
	}

	for _, p := range pools {
		if err := p.start(); err != nil { //nolint:contextcheck // the pool outlives startup
			return err
		}
	}

	return nil
}

// connectPool tells a pool's workers where the scheduler is, and what they receive from it.
func (c *LocalCluster) connectPool(s *poolSettings) {
	if s.mayRunPython() {
		s.environment = c.python.sentID
	}

	s.worker.Scheduler = c.scheduler.Address()
	if !s.onThisMachine() {
		s.worker.Scheduler = c.contactAddress()
	}
}

// contactAddress returns the address that jobs on other machines connect to.
func (c *LocalCluster) contactAddress() string {
	return cmp.Or(c.options.ContactAddress, c.scheduler.Address())
}

// managerOf returns a pool's cluster manager and a function that describes the pool's jobs.
func (c *LocalCluster) managerOf(ctx context.Context, s *poolSettings) (clustermanager.Manager, describeJobs, error) {
	if s.isLocal() {
		describe := func(memoryLimit int64) (clustermanager.Pool, error) {
			return clustermanager.Pool{Name: s.Name, Memory: memoryLimit}, nil
		}
		return newLocalManager(s.owner.classesOf(s), s.WorkerClass, s.worker), describe, nil
	}

	m, err := c.managers.Manager(ctx, s.Manager)
	if err != nil {
		return nil, nil, field.Errorf("%s: %w", s.field("Manager"), err)
	}

	if !s.onThisMachine() {
		if err := c.addTokenToJobs(s); err != nil {
			return nil, nil, err
		}
	}

	id := s.id
	o := jobOptionsOf(s, s.forJobs(s.owner.options))
	if s.onThisMachine() {
		o.Program = c.python.program
	}
	if c.journal != nil {
		o.Worker.DeathTimeout = cmp.Or(o.Worker.DeathTimeout, worker.DefaultDeathTimeout)
	}
	if o.Worker.DeathTimeout == 0 {
		o.Worker.DeathTimeout = jobDeathTimeout
		o.Worker.PauseTimeout = worker.DefaultDeathTimeout // a paused cluster can come back too
	}

	describe := func(memoryLimit int64) (clustermanager.Pool, error) {
		o := o
		o.Worker.MemoryLimit = memoryLimit
		return o.pool(id, s.configuredName(), s.TimeLimit)
	}
	return m, describe, nil
}

// addTokenToJobs adds the token to a pool's jobs, because remote machines may not
// have the user's token file. It logs a warning if the scheduler listens on loopback, the
// default, where remote workers cannot reach it.
func (c *LocalCluster) addTokenToJobs(s *poolSettings) (err error) {
	address := c.scheduler.Address()
	if c.isGroup { // it may have a separate listener
		address = c.contactAddress()
	}

	if comm.IsLoopback(address) {
		c.log.Warn("only workers on this machine can connect to the scheduler; "+
			"to allow remote workers, set the scheduler's host, for example to 0.0.0.0",
			"manager", s.Manager, "scheduler", address)
		return nil
	}

	o := c.options.Security
	if !scheduler.NeedsToken(c.options.Scheduler.Transports, o, address) {
		return nil
	}
	if o.Token == "" {
		s.worker.Security.Token, err = o.ReadOrCreateToken()
	}
	return err
}

// newPoolID returns a pool ID that is unique across clusters. The ID is visible to users,
// for example in job names.
func newPoolID(name string) string {
	var b [4]byte
	_, _ = rand.Read(b[:]) // never fails
	id := "gdask-" + hex.EncodeToString(b[:])
	if name != "" {
		id += "-" + name
	}
	return id
}
