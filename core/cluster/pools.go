package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/scaling"
)

// Pools returns the state of all pools.
func (c *LocalCluster) Pools() []scaling.Pool {
	pools := c.allPools()
	out := make([]scaling.Pool, len(pools))
	for i, p := range pools {
		s := p.snapshot()
		out[i] = scaling.Pool{
			Name: p.settings.Name, Manager: p.settings.Manager, WorkerClass: p.settings.WorkerClass,
			Threads: p.settings.knownThreads(), MemoryLimit: p.settings.worker.MemoryLimit,
			Target: s.Target, Workers: s.Workers, Decisions: s.Decisions, Adaptive: p.adaptive(), Paused: s.Paused, Problem: cmp.Or(s.StartProblem, s.ScaleDownProblem, s.ManagerProblem),
		}
	}
	return out
}

// Workers returns the workers that have joined, in order of their pools and numbers, without those that close.
func (c *LocalCluster) Workers() []scaling.Worker { return joinedWorkers(c.Pools()) }

// defaultLogLines is how many lines JobLogs returns when the caller gives no number.
const defaultLogLines = 100

// JobLogs returns the last lines that a worker's job has printed, oldest first, also when the worker has not joined the scheduler.
// 0 lines are 100. When its manager does not know them, they are those that the worker has logged.
func (c *LocalCluster) JobLogs(ctx context.Context, name string, lines int) ([]string, error) {
	if lines <= 0 {
		lines = defaultLogLines
	}
	for _, p := range c.allPools() {
		job, address := p.jobOf(name)
		if job == "" {
			continue
		}
		printed, err := readJobLog(ctx, p.manager, p.jobs.ID, job, lines)
		if err != nil || len(printed) > 0 || address == "" {
			return printed, err
		}
		logged := slices.Clone(c.scheduler.WorkerLogs(ctx)[address])
		slices.Reverse(logged)
		return logged[max(0, len(logged)-lines):], nil
	}
	return nil, fmt.Errorf("cluster %s has no worker %s; `gdask workers` shows them", c.options.Name, name)
}

func (c *LocalCluster) allPools() []*workerPool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pools
}

// runningPools returns all pools, or an error when the cluster is closed.
func (c *LocalCluster) runningPools(verb string) ([]*workerPool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pools) == 0 || c.status != running && c.status != starting {
		return nil, fmt.Errorf("cluster %s: cannot %s, it is %s", c.options.Name, verb, c.status)
	}
	return c.pools, nil
}

// findPool returns the pool of that name, and all.
func (c *LocalCluster) findPool(verb, name string) (found *workerPool, all []*workerPool, err error) {
	all, err = c.runningPools(verb)
	if err != nil {
		return nil, nil, err
	}
	for _, p := range all {
		if p.settings.Name == name {
			return p, all, nil
		}
	}
	if all[0].settings.Name == "" {
		return nil, nil, fmt.Errorf("cluster %s has no pool %q: all its workers are in one pool without a name", c.options.Name, name)
	}
	return nil, nil, fmt.Errorf("cluster %s has no pool %q, but %s", c.options.Name, name, poolNames(all))
}

func poolNames(pools []*workerPool) string {
	names := make([]string, len(pools))
	for i, p := range pools {
		names[i] = p.settings.Name
	}
	return strings.Join(names, ", ")
}

// clientPools are the pools as the scheduler lets clients use them.
type clientPools struct{ *LocalCluster }

// Scale is ScaleTo, but that the scheduler tells the history who has asked.
func (c clientPools) Scale(name string, target scaling.Target) error { return c.scaleTo(name, target) }

// Adapt is the same for automatic scaling.
func (c clientPools) Adapt(name string, o *scaling.Adaptive) error { return c.adapt(name, o) }

// ClusterLogs returns what the cluster itself has logged.
func (c clientPools) ClusterLogs() []string {
	lines := c.log.Lines()
	slices.Reverse(lines)
	return lines
}

// WorkersRetired is called when a client has retired workers.
func (c clientPools) WorkersRetired(names []string) {
	for _, p := range c.allPools() {
		p.apply(pool.RetiredByClient{Names: names})
	}
}

var _ options.Pools = clientPools{}
