package cluster

import (
	"context"
	"maps"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/versions"
)

// This file finds out what to reject when a reload is refused or undone, and whether the files still have it.

func (r *reloader) reject(ctx context.Context, v *versions.Version) {
	r.updateHistory(func(h *versions.History) { h.Reject(v) })
	r.saveHistory(context.WithoutCancel(ctx))
}

// rejectTarget rejects a reload's revision. A canary that fails during its setup reports no modules, so that includes
// the edits of those that the accepted version imports then.
func (r *reloader) rejectTarget(ctx context.Context, target *revision) {
	v := target.version()
	for key, f := range v.Files {
		for name, module := range target.edits[key].Modules {
			if _, isKnown := f.Modules[name]; !isKnown && f.Modules != nil {
				f.Modules[name] = module
			}
		}
	}
	r.reject(ctx, v)
}

// installedFiles is a [versions.Disk] for a running cluster, which rereads only the files that have changed.
type installedFiles map[string]versions.File

// installedFiles returns what is installed for the plugins of a revision.
func (r *reloader) installedFiles(v *revision) installedFiles {
	files := installedFiles{}
	add := func(key string, f *plugins.File) {
		if f != nil {
			files[key] = plugins.RecordOf(f)
		}
	}

	for _, name := range v.options.Admission {
		add(policyKey(name), v.admission.Installed(name))
	}
	if name := r.protocolName(); name != "" {
		add(protocolKey(name), v.protocols.Installed(name))
	}
	for i := range v.pools {
		for class, f := range v.pools[i].installedFiles() {
			add(classKey(v.pools[i].Name, class), f)
		}
	}
	return files
}

// Has implements [versions.Disk]. It cannot tell about a plugin that only the rejected settings select.
func (files installedFiles) Has(key string, f versions.File) bool {
	installed, isSelected := files[key]
	return !isSelected || installed.Equal(f)
}

// Sends implements [versions.Disk]. Taking a snapshot to find out would take too long for a status.
func (installedFiles) Sends(map[string]versions.File, string) bool { return true }

// filesAreRejected reports whether the files, as the latest status has read them, describe a rejected version.
func (r *reloader) filesAreRejected(current *revision) bool {
	var settings versions.Settings
	if source, ok := current.options.Source.(storingSource); ok {
		settings.Digest = source.LatestDigest()
	}
	installed := r.installedFiles(current)

	r.versions.mu.Lock()
	defer r.versions.mu.Unlock()
	return r.versions.history.IsRejected(settings, installed)
}

// rejectUnusableFiles follows a reload that was refused, perhaps only for a typo in the settings. A restarted process would
// combine the installed files with the accepted settings, so they are rejected if they fail the validation with those.
func (r *reloader) rejectUnusableFiles(ctx context.Context) {
	current := r.currentRevision()
	installed := current.version()
	maps.Copy(installed.Files, r.installedFiles(current))
	if installed.Equal(current.version()) {
		return
	}

	probe := new(revision)
	if r.completeRevision(ctx, probe, current.options, nil) == nil {
		_ = probe.close(ctx) // it has started nothing
		return
	}
	if ctx.Err() != nil {
		return
	}

	if r.options.hasJournal() { // only a restart compares snapshots
		installed.Environment = installation{ctx: ctx, plan: current.plan}.environment(installed.Files)
	}
	r.reject(ctx, installed)
}

// rejectUnaccepted rejects what runs besides the accepted version. earlier is the reload that was cancelled, or nil.
func (r *reloader) rejectUnaccepted(ctx context.Context, earlier *reloadRun) {
	for _, files := range r.pickedUp() {
		v := r.currentRevision().version()
		maps.Copy(v.Files, files)
		r.reject(ctx, v)
	}
	if earlier != nil && !earlier.target.isRevert() {
		r.rejectTarget(ctx, earlier.target)
	}
}

// pickedUp returns the files of each process that has started from an install or an edit that no reload has accepted.
func (r *reloader) pickedUp() (all []map[string]versions.File) {
	accepted := r.currentRevision().files()
	add := func(running map[string]*plugins.File, own func(key string) *plugins.File) {
		files := map[string]versions.File{}
		for key, f := range running {
			if !f.Equal(own(key)) && !f.Equal(accepted[key]) {
				files[key] = plugins.RecordOf(f)
			}
		}
		if len(files) > 0 {
			all = append(all, files)
		}
	}

	policies, protocols := r.runningPlugins()
	if r.running() == nil { // a reload starts the plugins of its target
		running := map[string]*plugins.File{protocolKey(r.protocolName()): protocols.Started("", r.protocolName())}
		for _, p := range policies {
			running[policyKey(p.Name)] = p.file()
		}
		add(running, func(key string) *plugins.File { return accepted[key] })
	}

	for _, p := range r.allPools() {
		for _, w := range p.submittedWorkers() {
			running, own := map[string]*plugins.File{}, map[string]*plugins.File{}
			for class, f := range w.identity(p.spec()).files {
				running[classKey(p.spec().Name, class)] = f
				own[classKey(p.spec().Name, class)] = p.specOf(w.job).files[class]
			}
			add(running, func(key string) *plugins.File { return own[key] })
		}
	}
	return all
}
