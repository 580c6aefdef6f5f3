package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/scaling"
)

// Pools returns the state of all pools.
func (a *agent) Pools() []scaling.Pool {
	pools := a.allPools()
	out := make([]scaling.Pool, len(pools))
	for i, p := range pools {
		s := p.snapshot()
		out[i] = scaling.Pool{
			Name:        p.spec().Name,
			Manager:     p.spec().Manager,
			WorkerClass: p.spec().WorkerClass,
			Threads:     p.spec().knownThreads(),
			MemoryLimit: p.spec().worker.MemoryLimit,
			Target:      s.Target,
			Workers:     s.Workers,
			Decisions:   s.Decisions,
			Adaptive:    p.adaptive(),
			Paused:      s.Paused || s.Rejected || s.BackingOff, // clients stop waiting for workers in all cases
			Problem:     cmp.Or(s.StartProblem, s.ScaleDownProblem, s.ManagerProblem),
		}
	}

	return out
}

// PlannedPools returns the pools with which a cluster with these options would start.
func (o LocalOptions) PlannedPools() ([]scaling.Pool, error) {
	o.Logger = hclog.NewNullLogger()
	p, err := newPlan(o, machine.LocalCapacity())

	pools := make([]scaling.Pool, len(p.pools))
	for i, s := range p.pools {
		pools[i] = scaling.Pool{
			Name:        s.Name,
			Manager:     s.Manager,
			WorkerClass: s.WorkerClass,
			Threads:     s.knownThreads(),
			MemoryLimit: s.worker.MemoryLimit,
			Target:      s.Workers,
			Adaptive:    s.Adapt,
		}
	}
	return pools, err
}

// Workers returns the workers that have joined and are not closing, ordered by pool and
// worker number.
func (a *agent) Workers() []scaling.Worker { return joinedWorkers(a.Pools()) }

// defaultLogLines is the default number of lines that JobLogs returns.
const defaultLogLines = 100

// JobLogs returns the last lines of output from a worker's job, oldest first, even if the
// worker never joined the scheduler. If lines is 0, it returns up to 100. If the cluster
// manager has no output for the job, JobLogs falls back to the worker's own log.
func (a *agent) JobLogs(ctx context.Context, name string, lines int) ([]string, error) {
	if lines <= 0 {
		lines = defaultLogLines
	}

	for _, p := range a.allPools() {
		job, address := p.jobOf(name)
		if job == "" {
			continue
		}

		printed, err := p.readJobLog(ctx, job, lines)
		if err != nil || len(printed) > 0 || address == "" {
			return printed, err
		}

		logged := slices.Clone(a.scheduler.WorkerLogs(ctx)[address])
		slices.Reverse(logged)
		return p.spec().redactor.Lines(logged[max(0, len(logged)-lines):]), nil
	}

	return nil, fmt.Errorf("cluster %s has no worker %s; run \"gdask workers\" to list workers", a.options.Name, name)
}

func (a *agent) allPools() []*workerPool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.pools
}

// runningPools returns all pools, or an error if the cluster is closed.
func (a *agent) runningPools(verb string) ([]*workerPool, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if len(a.pools) == 0 || (a.status != running && a.status != starting) {
		return nil, fmt.Errorf("cluster %s: cannot %s: cluster is %s", a.options.Name, verb, a.status)
	}
	return a.pools, nil
}

// findPool returns the named pool and the list of all pools.
func (a *agent) findPool(verb, name string) (found *workerPool, all []*workerPool, err error) {
	all, err = a.runningPools(verb)
	if err != nil {
		return nil, nil, err
	}

	for _, p := range all {
		if p.spec().Name == name || p.spec().configuredName() == name {
			return p, all, nil
		}
	}

	if len(all) == 1 && all[0].spec().Name == "" {
		return nil, nil, fmt.Errorf("cluster %s has no pool %q: all workers are in a single unnamed pool",
			a.options.Name, name)
	}
	return nil, nil, fmt.Errorf("cluster %s has no pool %q; available pools: %s", a.options.Name, name, poolNames(all))
}

func poolNames(pools []*workerPool) string {
	names := make([]string, len(pools))
	for i, p := range pools {
		names[i] = p.spec().Name
	}
	return strings.Join(names, ", ")
}

// clientPools exposes the pools to clients through the scheduler.
type clientPools struct{ *agent }

// Scale is like ScaleTo, but leaves the history entry to the scheduler, which knows the
// requester.
func (c clientPools) Scale(name string, target scaling.Target) error { return c.scaleTo(name, target) }

// Adapt is the equivalent of Scale for adaptive scaling.
func (c clientPools) Adapt(name string, o *scaling.Adaptive) error { return c.adapt(name, o) }

// ClusterLogs returns the cluster's own log.
func (c clientPools) ClusterLogs() []string {
	lines := c.log.Lines()
	slices.Reverse(lines)
	return lines
}

// WorkersRetired is called after a client retires workers.
func (c clientPools) WorkersRetired(names []string) {
	for _, p := range c.allPools() {
		p.apply(pool.RetiredByClient{Names: names})
	}
}

var _ options.Pools = clientPools{}
