package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/status"
)

// continueVersions reads the versions of the journal that the plan's scheduler is going to continue. If the files still
// describe a version that was rejected, it changes the plan to the accepted one, which it also returns.
func (p *plan) continueVersions(ctx context.Context, python workersPython, hasJournal bool) (*versionLog, *storedVersion, error) {
	o := &p.options.Scheduler
	l := newVersionLog()
	l.store.SetPlaces(o.Programs.Store)
	if !hasJournal || o.StartEmpty {
		return l, nil, nil
	}

	entry, err := statefile.Choose(options.JournalQuery(o, o.Listen[0]))
	if err != nil { // the scheduler reports it
		return l, nil, nil //nolint:nilerr // see above
	}

	if err := l.useJournal(entry.Journal(), o.Programs.Store); err != nil {
		return nil, nil, err
	}
	if !l.history.IsRejected(p.options.settings(), installation{ctx: ctx, plan: *p, python: python}) {
		return l, nil, nil
	}

	stored, err := p.useVersion(ctx, l.store, l.history.Accepted)
	if err != nil {
		err = fmt.Errorf("the files describe a version that a reload has rejected, and the accepted one cannot start: %w; "+
			"to start the rejected version, remove %s", err, l.path)
		return nil, nil, errors.Join(err, l.close())
	}

	p.options.Logger.Warn("starting the last accepted version, because the files still describe one that a reload has rejected; "+
		"to try that one again, run `gdask reload`, or remove the history and restart", "history", l.path)
	return l, stored, nil
}

// useVersion replaces the plan's settings with a version's settings. The pools keep their sizes.
func (p *plan) useVersion(ctx context.Context, store *plugins.VersionStore, v *versions.Version) (*storedVersion, error) {
	stored, err := openVersion(ctx, store, v)
	if err != nil {
		return nil, err
	}

	o, _, err := stored.options(p.options, true)
	if err != nil {
		return nil, err
	}

	*p, err = p.revise(&o, machine.LocalCapacity())
	return stored, err
}

// installation implements [versions.Disk] for a plan that has not started.
type installation struct {
	ctx    context.Context //nolint:containedctx // it lives for one call
	plan   plan
	python workersPython
}

// Has implements [versions.Disk].
func (i installation) Has(key string, f versions.File) bool {
	settings := i.plan.options.Plugins
	settings.Logger = hclog.NewNullLogger()
	if s := i.plan.poolNamed(poolOfKey(key)); s != nil {
		settings = s.withOverrides(settings)
	}

	// These only look for plugins, so they have nothing to close.
	classes, classesErr := NewHost(settings)
	admission, admissionErr := plugins.NewAdmissionPlugins(settings)
	switch {
	case classesErr != nil || admissionErr != nil: // the start reports it
		return false
	case f.Entry.Kind == pluginhandshake.KindAdmission:
		return plugins.IsInstalled(admission, f)
	case f.Entry.Kind == pluginhandshake.KindComm:
		return plugins.IsInstalled(classes.CommPlugins(), f)
	}
	return plugins.IsInstalled(classes, f)
}

// Sends implements [versions.Disk].
func (i installation) Sends(files map[string]versions.File, id string) bool {
	return i.environment(files) == id
}

func (i installation) environment(files map[string]versions.File) string {
	if i.plan.options.Send == "" || len(i.plan.pools) == 0 {
		return ""
	}

	quiet := i.plan.options
	quiet.Logger = hclog.NewNullLogger()
	set := &pluginSet{plan: i.plan, python: &i.python, log: quiet.newLog()}
	packed, err := set.packEnvironment(i.ctx, nil, files)
	if err != nil { // the start reports it
		return ""
	}
	return packed.ID
}

// continueRevert replaces the jobs that run a rejected version, if the earlier process exited before it had.
func (r *reloader) continueRevert() {
	if r.base.stored == nil {
		return
	}

	_ = r.change(r.ctx, func(ctx context.Context) error { // it fails only if the cluster is closing
		current := r.currentRevision()
		hasOtherJobs := func(p *workerPool) bool {
			return p.spec().hasAdoptedJobs() && r.unacceptedWorkers(ctx, p, &p.spec().poolSettings) != nil
		}

		if current.pluginSet == r.base && r.running() == nil && slices.ContainsFunc(r.allPools(), hasOtherJobs) {
			o := status.ReloadOptions{Previous: true}
			report := r.compare(ctx, current)
			r.record("the cluster", describeReload(&report, o))
			r.startRun(ctx, current, o, report)
		}
		return nil
	})
}
