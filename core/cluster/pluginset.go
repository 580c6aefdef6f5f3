package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/worker"
)

// A pluginSet has the plugins that one plan names, and a copy of the plan's pools that it completes with what only their
// classes can tell. It lasts until the last process that was started from it has exited.
type pluginSet struct {
	plan

	settings  plugins.Settings // the plan's, with this program's defaults
	classes   workerClasses
	managers  clusterManagers
	admission *plugins.AdmissionPlugins
	protocols *plugins.CommPlugins // has the comm plugin's file and settings; only the agent's first set runs it
	python    *workersPython
	log       *logs.Logger

	store  *plugins.VersionStore // the cluster's; nil for the pools of batches
	stored *storedVersion        // nil if its files are the installed ones

	snapshotMu sync.Mutex // guards the snapshot's ID, which the next program may change while version reads it

	storeSettings  sync.Once
	storedSettings versions.Settings // the plan's; set by the first call of version

	owned    []func(context.Context) error // closes what it does not share with another set
	promoted bool                          // the agent has applied all of it; set by promote
}

// workerClasses starts a cluster's workers. Tests substitute a fake.
type workerClasses interface {
	StartWorker(ctx context.Context, class string, inProcess bool, o worker.StartOptions) (worker.Handle, error)
	Resolve(class string) (catalog.Entry, error)
	DescribeClass(ctx context.Context, class string) (worker.Description, error)
	Printed(worker string, n int) []string
	Close(ctx context.Context) error
}

// clusterManagers looks up cluster managers by name. Tests substitute a fake.
type clusterManagers interface {
	Manager(ctx context.Context, name string) (clustermanager.Manager, error)
	Close(ctx context.Context) error
}

// newPluginSet starts nothing. If the plan revises base's plan, the set shares what a reload cannot replace: the cluster
// managers and the connections. onExit may be nil if no worker is going to start.
func newPluginSet(p plan, base *pluginSet, log *logs.Logger, onExit func(worker.ExitReport)) (*pluginSet, error) {
	settings := p.options.Plugins
	if settings.Logger == nil {
		settings.Logger = p.options.Logger.Named("plugins")
	}
	if base != nil {
		settings.CommPlugins = nil
	}

	settings.OnExit = func(e worker.ExitReport) {
		onExit(e)
		if own := p.options.Plugins.OnExit; own != nil {
			own(e)
		}
	}

	settings, err := completeSettings(settings)
	if err != nil {
		return nil, err
	}

	set := &pluginSet{plan: p, protocols: settings.CommPlugins, python: new(workersPython), log: log}
	set.owned = append(set.owned, set.python.close)
	if base != nil {
		set.managers = base.managers
		set.owned = append(set.owned, set.protocols.Close)

		settings.CommPlugins = base.protocols
		settings.Transports = base.protocols.Transports()
		settings.BorrowsCommPlugins = true
	} else {
		managers, err := NewClusterManagers(settings)
		if err != nil {
			return nil, err
		}

		set.managers = managers
		closeManagers := func(ctx context.Context) error { return within(ctx, func() error { return managers.Close(ctx) }) }
		set.owned = append(set.owned, closeManagers)
	}

	set.settings = settings
	set.options.Scheduler.Transports = cmp.Or(p.options.Scheduler.Transports, settings.Transports)
	if set.admission, err = plugins.NewAdmissionPlugins(settings, p.options.Admission...); err != nil {
		return nil, err
	}
	if set.classes, err = set.newClasses(settings); err != nil {
		return nil, err
	}

	set.ownPools()
	return set, nil
}

// ownPools replaces the plan's pools with copies that belong to the set.
func (set *pluginSet) ownPools() {
	set.pools = slices.Clone(set.pools)
	for i := range set.pools {
		set.pools[i].owner = set
		set.pools[i].classes = set.classes
	}
}

func (set *pluginSet) newClasses(settings plugins.Settings) (workerClasses, error) {
	classes, err := NewHost(settings)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}

	if set.store != nil {
		set.store.Manage(classes)
	}
	set.python.applyTo(classes)
	return classes, nil
}

// allClasses returns the set's worker classes, including the copies for pools that override their settings.
func (set *pluginSet) allClasses() []workerClasses {
	all := []workerClasses{set.classes}
	for _, s := range set.pools {
		if s.classes != set.classes {
			all = append(all, s.classes)
		}
	}
	return all
}

// newScheduler returns the plan's scheduler, without starting it.
func (set *pluginSet) newScheduler() (*scheduler.Scheduler, error) {
	o := set.options.Scheduler
	if o.Logger == nil {
		o.Logger = set.options.Logger.Named("scheduler")
	}
	o.Admission = slices.Concat(o.Admission, set.admission.Stages())

	s, err := NewScheduler(o)
	if err != nil {
		return nil, field.Within("Scheduler", err)
	}
	return s, nil
}

// close stops the set's processes.
func (set *pluginSet) close(ctx context.Context) error {
	all := set.allClasses()
	errs := make([]error, len(all))
	var closing sync.WaitGroup
	for i, classes := range all {
		closing.Go(func() { errs[i] = classes.Close(ctx) })
	}
	closing.Wait()

	errs = append(errs, set.admission.Close(ctx))
	for _, closePart := range set.owned {
		errs = append(errs, closePart(ctx))
	}
	return errors.Join(errs...)
}
