package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/status"
)

// compare returns what it takes to get from what runs to a validated revision.
func (r *reloader) compare(ctx context.Context, next *revision) status.Reload {
	return status.Reload{
		State:     status.ReloadPlanned,
		Files:     next.filesRead(),
		Changes:   append(r.fileChanges(next, false), next.changes...),
		Steps:     append(r.pluginSteps(next), r.poolSteps(ctx, next)...),
		Unmanaged: r.unmanagedWorkers(ctx),
		Waiting:   []string{},
		Warnings:  r.staleBuilds(next),
	}
}

// Configuration implements options.Reloader. Unlike a dry run, it asks no plugin about its settings, so it is fast.
func (r *reloader) Configuration(ctx context.Context) *status.Configuration {
	current := r.currentRevision()
	c := &status.Configuration{
		Files:    append([]string{}, current.options.files()...),
		Plugins:  []status.Plugin{},
		Changes:  []status.Change{},
		Outdated: []string{},
	}

	policies, protocols := r.runningPlugins()
	for _, p := range policies {
		described := describePlugin(pluginhandshake.KindAdmission, p.Name, p.file())
		described.Problem = p.process().Problem()
		c.Plugins = append(c.Plugins, described)
	}
	if name := r.protocolName(); name != "" {
		c.Plugins = append(c.Plugins, describePlugin(pluginhandshake.KindComm, name, protocols.Started("", name)))
	}
	if r.groups != nil { // it cannot be reloaded
		return c
	}

	c.Versions = r.poolVersions(ctx, r.observe(ctx))
	r.versionsStale.Notify() // what the status has shown should survive a crash
	c.Changes = r.fileChanges(current, true)
	if source := current.options.Source; source != nil {
		changes, err := source.Changes()
		c.Changes = append(c.Changes, changes...)
		if err != nil {
			c.Problem = err.Error()
		}
	}

	for _, p := range r.allPools() {
		installed := p.spec().installed()
		c.Outdated = append(c.Outdated, r.outdatedWorkers(ctx, p, &installed)...)
	}
	c.Rejected = len(c.Changes) > 0 && r.filesAreRejected(current)

	r.progressMu.Lock()
	runs := r.runs
	r.progressMu.Unlock()
	if len(runs) > 0 {
		c.Reload = r.reportOf(ctx, runs[len(runs)-1])
	}
	return c
}

func describePlugin(kind, name string, f *plugins.File) status.Plugin {
	return status.Plugin{Kind: kind, Name: name, Version: f.Version(), Checksum: f.Checksum()}
}

// installed returns the pool's identity with the files that are installed now.
func (s *poolSettings) installed() poolIdentity {
	return poolIdentity{settingsDigest: s.settingsDigest, environment: s.environment, files: s.installedFiles()}
}

func (s *poolSettings) installedFiles() map[string]*plugins.File {
	files := map[string]*plugins.File{}
	for class, f := range s.files {
		files[class] = s.host().Latest(f)
	}
	return files
}

func (r *reloader) runningPlugins() ([]policy, *plugins.CommPlugins) {
	r.progressMu.Lock()
	defer r.progressMu.Unlock()
	return r.policies, r.protocols
}

// fileChanges returns the plugins that run from another file than a revision has, or with isInstalled, than it finds installed now.
func (r *reloader) fileChanges(v *revision, isInstalled bool) []status.Change {
	changes := []status.Change{}
	add := func(subject string, from, to *plugins.File) {
		if from == nil || from.Equal(to) {
			return
		}

		change := status.Change{Subject: subject, From: from.String(), To: to.String()}
		if change.From == change.To { // the checksum leaves out other platforms, and what a Python class imports during its setup
			change.To += " with other contents of " + strings.Join(plugins.RecordOf(from).EditedParts(plugins.RecordOf(to)), ", ")
		}
		if !slices.Contains(changes, change) {
			changes = append(changes, change)
		}
	}

	choose := func(finder interface {
		Latest(*plugins.File) *plugins.File
	}, own *plugins.File) *plugins.File {
		if isInstalled && own != nil {
			return finder.Latest(own)
		}
		return own
	}

	policies, protocols := r.runningPlugins()
	for _, p := range policies {
		if i := slices.Index(v.options.Admission, p.Name); i >= 0 {
			add("admission plugin "+p.Name, p.file(), choose(v.admission, v.policyFiles[i]))
		}
	}
	if name := r.protocolName(); name != "" {
		add("comm plugin "+name, protocols.Started("", name), choose(v.protocols, v.protocolFile))
	}

	for _, p := range r.allPools() {
		s := v.poolNamed(p.spec().Name)
		if s == nil {
			continue
		}

		for _, class := range slices.Sorted(maps.Keys(s.files)) {
			wanted := choose(s.host(), s.files[class])
			for _, w := range p.submittedWorkers() {
				if w.spec != nil {
					add("worker class "+class, w.fileOf(w.name, class), wanted)
				}
			}
		}
	}
	return changes
}

func (r *reloader) pluginSteps(next *revision) []string {
	steps := []string{}
	policies, protocols := r.runningPlugins()
	for _, p := range next.policies() {
		i := slices.IndexFunc(policies, func(old policy) bool { return old.Name == p.Name })
		if i < 0 {
			steps = append(steps, "start admission plugin "+p.Name)
		} else if next.replacesAll || !p.isEquivalent(policies[i]) || !next.policyFiles[p.index].Equal(policies[i].file()) {
			steps = append(steps, "replace admission plugin "+p.Name)
		}
	}

	for _, p := range policies {
		if !slices.Contains(next.options.Admission, p.Name) {
			steps = append(steps, "stop admission plugin "+p.Name)
		}
	}

	if r.replacesProtocol(protocols, next) {
		steps = append(steps, "replace comm plugin "+r.protocolName())
	}
	return steps
}

func (r *reloader) poolSteps(ctx context.Context, next *revision) (steps []string) {
	for i := range next.pools {
		s := &next.pools[i]
		size := sizeChange(r.currentRevision().poolNamed(s.Name), s)
		if size != nil && size.adapt != nil {
			steps = append(steps, fmt.Sprintf("scale %s adaptively", poolTitle(s.Name)))
		} else if size != nil {
			steps = append(steps, fmt.Sprintf("scale %s to %s", poolTitle(s.Name), units.Count(size.workers, "worker")))
		}
	}

	for _, p := range r.allPools() {
		s := next.poolNamed(p.spec().Name)
		if s == nil {
			steps = append(steps, "remove "+poolTitle(p.spec().Name))
		} else if names := r.workersToReplace(ctx, p, s, next); names != nil {
			steps = append(steps, fmt.Sprintf("replace %s: %s", units.Count(len(names), "worker"), strings.Join(names, ", ")))
		}
	}
	return steps
}

func (r *reloader) workersToReplace(ctx context.Context, p *workerPool, s *poolSettings, v *revision) (names []string) {
	switch {
	case v.replacesAll:
	case v.isRevert():
		return r.unacceptedWorkers(ctx, p, s)
	default:
		return r.outdatedWorkers(ctx, p, &s.poolIdentity)
	}

	for _, w := range p.submittedWorkers() {
		names = append(names, w.name)
	}
	return names
}

func poolTitle(name string) string {
	if name == "" {
		return "the default pool"
	}
	return "pool " + name
}

// unmanagedWorkers returns the names of the scheduler's workers that belong to no pool.
func (r *reloader) unmanagedWorkers(ctx context.Context) []string {
	connected, _, _ := r.scheduler.Workers(ctx) // it fails only during shutdown
	managed := map[string]bool{}
	for _, w := range remainingWorkers(r.allPools()) {
		managed[w.Name] = true
	}

	names := []string{}
	for _, w := range connected {
		if !managed[w.Name] && !w.Preparing { // the nanny of a job that has just failed is still listed
			names = append(names, w.Name)
		}
	}
	slices.Sort(names)
	return names
}

// digestOf returns the same string for two reloads that would do the same.
func (r *reloader) digestOf(v *revision, o status.ReloadOptions) string {
	parts := []any{o, v.changes, r.protocolDigest(v.protocols)}
	for _, p := range v.policies() {
		parts = append(parts, p.digest())
	}
	for _, s := range v.pools {
		parts = append(parts, s.Name, s.Workers, s.Adapt, s.digest())
	}
	return digestOf(parts...)
}
