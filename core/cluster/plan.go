package cluster

import (
	"errors"
	"slices"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/worker"
)

// A plan says what a cluster runs: its options with all defaults applied, and its pools. Making one starts nothing and
// reads no file, and nothing changes it afterward. A pluginSet finds what it names, and the agent applies it.
type plan struct {
	options LocalOptions
	pools   []poolSettings // empty if the scheduler's workers are started by others, or for each batch

	generatedCertificates bool // set by newEncryptedPlan
}

// newPlan validates options and applies their defaults, some of which depend on the machine.
func newPlan(o LocalOptions, m machine.Capacity) (plan, error) {
	o.Logger = o.logger()
	o.Scheduler.DisableJournal = !o.hasJournal() // a scheduler on its own would use the default state directory

	deprecatedErr := o.ReplaceDeprecated(func(_ field.Name, advice error) { o.Logger.Warn("option " + advice.Error()) })
	o.shareSecurity()

	pools, poolsErr := o.pools()
	isInProcess := !slices.ContainsFunc(pools, func(p PoolOptions) bool { return !p.isInProcess() })

	// Choosing this manager must be all that it takes. A token or certificates protect the address.
	usesAllocation := slices.ContainsFunc(pools, func(p PoolOptions) bool { return p.Manager == slurm.AllocationName })
	if usesAllocation && o.Host+o.Interface == "" && len(o.Scheduler.Listen) == 0 {
		o.Host = "0.0.0.0"
	}

	addressErr := o.setAddress(isInProcess)
	if err := errors.Join(deprecatedErr, o.checkBlocked(), poolsErr, addressErr); err != nil {
		return plan{}, err
	}
	if err := errors.Join(o.checkReachable(isInProcess), o.checkContact(pools), o.checkSend(), o.checkMemory()); err != nil {
		return plan{}, err
	}

	settings, err := o.poolSettings(pools, worker.StartOptions{Options: o.Worker}, m)
	return plan{options: o, pools: settings}, err
}

// revise returns the plan with next's values for the options that a reload can change.
// The others belong to the scheduler, and some of them were generated.
func (p *plan) revise(next *LocalOptions, m machine.Capacity) (plan, error) {
	o := p.options
	o.Source = next.Source
	o.Workers = next.Workers
	o.Threads = next.Threads
	o.WorkerClass = next.WorkerClass
	o.MemoryLimit = next.MemoryLimit
	o.Processes = next.Processes
	o.Adapt = next.Adapt
	o.Pools = next.Pools
	o.Admission = next.Admission

	o.Worker = next.Worker
	o.Worker.Security = p.options.Worker.Security

	o.Plugins = next.Plugins
	o.Plugins.Managers = p.options.Plugins.Managers
	o.Plugins.Environ = p.options.Plugins.Environ
	o.Plugins.Output = p.options.Plugins.Output
	if len(p.pools) == 0 {
		return plan{options: o}, nil
	}

	pools, err := o.pools()
	if err := errors.Join(err, o.checkBlocked(), o.checkMemory()); err != nil {
		return plan{}, err
	}

	settings, err := o.poolSettings(pools, worker.StartOptions{Options: o.Worker}, m)
	return plan{options: o, pools: settings}, err
}

// poolNamed returns the settings of a pool, or nil.
func (p *plan) poolNamed(name string) *poolSettings {
	for i := range p.pools {
		if p.pools[i].Name == name {
			return &p.pools[i]
		}
	}
	return nil
}

// checkProgram returns an error if this program cannot run the plan's workers.
func (p *plan) checkProgram() error {
	needsProcesses := slices.ContainsFunc(p.pools, func(p poolSettings) bool { return !p.isInProcess() })
	if err := gdask.CheckFunctions(); err != nil || !needsProcesses || mainCalled.Load() {
		return err
	}

	return errors.New("cluster: worker processes re-execute this program, so main must call cluster.Main first; " +
		"add the call (in tests, call cluster.RunTests from TestMain), " +
		"or run workers in-process with WorkerClass: worker.Threadpool")
}
