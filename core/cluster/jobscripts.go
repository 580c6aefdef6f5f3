package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/cluster/slurmjobs"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/requests/batches"
	"github.com/gdask/gdask/plugins"
)

var _ batches.JobSubmitter = clientPools{}

// PrepareJobScript implements batches.JobSubmitter. The first pool decides, and need not be running.
func (c clientPools) PrepareJobScript(o *batch.Options) (usesSbatch bool, err error) {
	pool, settings, err := c.firstPool(o.Request.Group)
	if err != nil || pool.Manager != slurm.Name {
		return false, err
	}

	manager := settings.Managers[slurm.Name]
	switch {
	case HasCustomClass(pool.WorkerClass):
		return true, fmt.Errorf("a job script runs on Slurm without a worker, so it would skip the worker class %s; "+
			"submit it without that class, or without --sbatch-header", pool.WorkerClass)
	case manager.Override:
		return true, errors.New("a job script goes to sbatch, so it would skip the plugin that replaces the Slurm manager; " +
			"submit it without that plugin, or without --sbatch-header")
	case len(o.Workers) > 0 || o.Priority != 0 || len(o.Resources) > min(o.Request.GPUs, 1):
		return true, errors.New("a job script runs on Slurm without a worker, so it cannot have --priority, --resources or a choice of workers; " +
			"use sbatch's own options, such as --sbatch=--nice or --sbatch=--licenses=NAME")
	}

	config, err := json.Marshal(manager.Config)
	if err == nil {
		o.Request.JobDefaults, o.Request.PollInterval, err = slurm.ScriptDefaults(config, pool.Name)
	}
	return true, err
}

// firstPool returns the first pool of a group, or of the cluster if it has no groups.
func (a *agent) firstPool(group string) (PoolOptions, plugins.Settings, error) {
	if a.groups == nil {
		pools := a.allPools()
		if len(pools) == 0 {
			return PoolOptions{}, plugins.Settings{}, nil
		}
		return pools[0].spec().PoolOptions, pools[0].spec().owner.settings, nil
	}

	g, err := a.groups.Load(group)
	if err != nil {
		return PoolOptions{}, plugins.Settings{}, err
	}
	return g.Options.Pools[0], g.Options.Plugins, nil
}

// CheckJobScript implements batches.JobSubmitter.
func (clientPools) CheckJobScript(ctx context.Context, b *batch.JobBatch) string {
	return slurmjobs.Check(ctx, b)
}

// NewJobDriver implements batches.JobSubmitter.
func (clientPools) NewJobDriver(host batches.JobHost) func(context.Context) bool {
	return slurmjobs.New(host).Step
}
