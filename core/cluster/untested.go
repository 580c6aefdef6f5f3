package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// A pool's version is untested for a runtime until one of its workers has finished a task of that runtime. The cluster
// tells the scheduler the ID of the version that each worker is about to run, and the scheduler counts the outcomes by ID.

// outcomes holds what the scheduler has counted, by version ID and runtime.
type outcomes map[string]map[string]state.RuntimeOutcomes

// untested returns the runtimes for which no task has finished on the version.
func (o outcomes) untested(id string, runtimes []string) []string {
	return slices.DeleteFunc(slices.Clone(runtimes), func(runtime string) bool { return o[id][runtime].HasFinished })
}

// nameVersions gives a new ID to each pool that differs from the accepted version, which may be nil.
func (set *pluginSet) nameVersions(accepted *versions.Version, replacesAll bool) {
	if accepted == nil {
		return
	}

	// The digests also cover gdask's own build, whose upgrade is no reason to distrust the version.
	described := (&revision{pluginSet: set}).version()
	hasSameSettings := set.promoted && described.Settings.Digest == accepted.Settings.Digest && described.Environment == accepted.Environment

	for i := range set.pools {
		s := &set.pools[i]
		earlier, isKnown := accepted.Pools[s.Name]
		isSame := isKnown && !replacesAll && (hasSameSettings || earlier.Digest == s.digest())
		for class, f := range s.files {
			isSame = isSame && plugins.RecordOf(f).Equal(accepted.Files[classKey(s.Name, class)])
		}

		switch {
		case isSame:
			s.version = earlier
		case set.stored != nil:
			s.version = set.stored.Pools[s.Name]
		default:
			s.version = versions.Pool{ID: rand.Text(), Untested: s.offeredRuntimes()}
		}
	}
}

func (s *poolSettings) offeredRuntimes() []string {
	switch {
	case s.runtimes != nil:
		return slices.Sorted(maps.Keys(s.runtimes))
	case len(s.worker.Runtimes) > 0:
		return slices.Sorted(slices.Values(s.worker.Runtimes))
	}
	return []string{"command", goRuntime, pythonRuntime} // only its workers can tell
}

func (a *agent) setWorkerVersion(e state.SetWorkerVersion) {
	if a.reloader != nil {
		a.reloader.loop.Push(e)
	}
}

// noteStart records the version of a worker's next processes, which may have picked up an install or an edit.
func (a *agent) noteStart(name string) {
	p := a.poolNamed(state.PoolOf(name))
	if p == nil {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	job := p.machine.JobOf(name)
	origin, isKnown := p.origins[job]
	spec := origin.spec
	if spec == nil && isKnown && origin.digest == p.spec().jobDigest { // it was adopted
		spec = p.spec()
	}
	if spec == nil {
		return
	}

	running := submittedWorker{jobOrigin: origin, name: name}.identity(spec)
	origin.version = spec.version.ID
	for _, class := range slices.Sorted(maps.Keys(running.files)) {
		if f := running.files[class]; !f.Equal(spec.files[class]) {
			origin.version += "+" + digestOf(plugins.RecordOf(f).Checksum, plugins.RecordOf(f).Builds, editedModules(f, spec.files[class]))
		}
	}

	origin.spec = spec
	if spec.jobDigest != "" {
		origin.digest = running.digest()
	}
	p.origins[job] = origin
	p.save()
	p.setVersion(state.SetWorkerVersion{Name: name, Version: origin.version})
}

// editedModules returns the checksums that f has for the modules of an earlier file.
func editedModules(f, earlier *plugins.File) map[string]string {
	checksums := map[string]string{}
	for name := range plugins.RecordOf(earlier).Modules {
		checksums[name] = f.Module(name).Checksum()
	}
	return checksums
}

// watchVersions stores the first version, which would have delayed the start. After that, each new worker may report
// modules, which must be stored before they are edited.
func (r *reloader) watchVersions() {
	r.continueRevert()
	for {
		changed := r.versionsStale.Next()
		r.observe(r.ctx)
		r.saveHistory(r.ctx)

		select {
		case <-changed:
		case <-r.ctx.Done():
			return
		}
	}
}

// observe adds what the workers and the scheduler have seen to the accepted version.
func (r *reloader) observe(ctx context.Context) (seen outcomes) {
	if r.groups != nil || !r.isUp.Load() {
		return nil
	}

	for _, p := range r.allPools() {
		r.learnModules(ctx, p)
	}

	var counted outcomes
	if r.loop.Do(ctx, func() { counted = r.loop.Machine().VersionOutcomes() }) == nil {
		seen = counted
	}

	r.updateHistory(func(h *versions.History) {
		for name, accepted := range h.Accepted.Pools {
			for _, id := range r.acceptedIDs(name, accepted) {
				accepted.Untested = seen.untested(id, accepted.Untested)
			}
			h.Accepted.Pools[name] = accepted
		}
	})
	return seen
}

// acceptedIDs returns the IDs under which the scheduler knows a pool's accepted version while that is untested.
// Workers may have picked it up before a reload accepted it.
func (r *reloader) acceptedIDs(name string, accepted versions.Pool) []string {
	p := r.poolNamed(name)
	if len(accepted.Untested) == 0 || p == nil {
		return nil
	}

	s := r.acceptedSettings(p)
	ids := []string{accepted.ID}
	for _, w := range p.submittedWorkers() {
		if w.hasPickedUp() && !slices.Contains(ids, w.version) && w.matches(w.name, &s.poolIdentity) {
			ids = append(ids, w.version)
		}
	}
	return ids
}

// acceptedSettings returns a pool's settings in the current revision, or else those that a reload is adding it with.
func (r *reloader) acceptedSettings(p *workerPool) *poolSettings {
	current := r.currentRevision()
	spec := p.spec()
	if spec.owner == current.pluginSet {
		return &spec.poolSettings
	}
	return cmp.Or(current.poolNamed(spec.Name), &spec.poolSettings)
}

func (j jobOrigin) hasPickedUp() bool { return strings.Contains(j.version, "+") }

// poolVersions describes the versions that the pools' workers run.
func (r *reloader) poolVersions(ctx context.Context, seen outcomes) (all []status.PoolVersion) {
	history := r.versions.accepted()
	if history == nil { // the cluster is starting
		return nil
	}

	for _, p := range r.allPools() {
		s := r.acceptedSettings(p)
		known, isAccepted := history.Pools[s.Name]
		accepted := describeVersion(s.Name, &s.poolIdentity, known.Untested, seen, r.acceptedIDs(s.Name, known))
		accepted.Accepted = isAccepted
		all = append(all, accepted)

		first := len(all) - 1
		byID := map[string]int{}
		outdated := r.outdatedWorkers(ctx, p, &s.poolIdentity)
		for _, w := range p.submittedWorkers() {
			i, isListed := byID[w.version]
			if !slices.Contains(outdated, w.name) {
				i = first
			} else if !isListed {
				var untested []string
				if w.hasPickedUp() {
					untested = seen.untested(w.version, p.specOf(w.job).offeredRuntimes())
				}

				running := w.identity(p.spec())
				other := describeVersion(s.Name, &running, untested, seen, []string{w.version})
				r.addReportedVersions(ctx, w.name, other.Classes)
				all = append(all, other)
				i = len(all) - 1
				byID[w.version] = i
			}
			all[i].Workers = append(all[i].Workers, w.name)
		}
	}
	return all
}

// addReportedVersions completes the classes of a worker that has picked them up, which only it has asked for their versions.
func (r *reloader) addReportedVersions(ctx context.Context, name string, classes []status.Plugin) {
	var reported wire.Opaque
	err := r.loop.Do(ctx, func() {
		for _, w := range r.loop.Session().FindWorkers([]string{name}) {
			reported = w.Registration.Extra
		}
	})
	if err != nil {
		return
	}

	names, _ := reported.Field(wire.WorkerClass)
	numbers, _ := reported.Field(wire.WorkerClassVersion)
	listed := plugins.SplitClasses(names.Text())
	for i, number := range strings.SplitN(numbers.Text(), ",", len(listed)) {
		if j := slices.IndexFunc(classes, func(p status.Plugin) bool { return p.Name == listed[i] }); j >= 0 {
			classes[j].Version = cmp.Or(classes[j].Version, number)
		}
	}
}

func describeVersion(pool string, id *poolIdentity, untested []string, seen outcomes, ids []string) status.PoolVersion {
	v := status.PoolVersion{Pool: pool, Classes: []status.Plugin{}, Workers: []string{}, Untested: append([]string{}, untested...)}
	for _, class := range slices.Sorted(maps.Keys(id.files)) {
		v.Classes = append(v.Classes, describePlugin(pluginhandshake.KindWorker, class, id.files[class]))
	}

	for _, id := range ids {
		for _, runtime := range untested {
			if o := seen[id][runtime]; o.Failures > 0 {
				v.Failures += o.Failures
				v.Error = o.LastError
			}
		}
	}
	return v
}

// untestedReasons returns why the latest rollouts have promoted a version without a task, by pool. It is "" for the others.
func (r *reloader) untestedReasons() map[string]string {
	reasons := map[string]string{}
	for _, p := range r.affected {
		if p.spec().isNew {
			reasons[p.spec().Name] = p.snapshot().Rollout.Untested
		}
	}
	return reasons
}

// untestedWarnings says which of those pools are untested. Runtimes that nobody uses are left to the status.
func (r *reloader) untestedWarnings(ctx context.Context, reasons map[string]string) (warnings []string) {
	var used []string
	if r.loop.Do(ctx, func() { used = r.loop.Machine().UsedRuntimes() }) != nil {
		return nil
	}

	const advice = "if its tasks fail, run `gdask reload --previous`"
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		untested := slices.DeleteFunc(slices.Clone(r.versions.accepted().Pools[name].Untested), func(runtime string) bool {
			return !slices.Contains(used, runtime)
		})

		if reason := reasons[name]; reason != "" {
			warnings = append(warnings, fmt.Sprintf("the new version of %s is untested, because %s; %s", poolTitle(name), reason, advice))
		} else if len(untested) > 0 {
			warnings = append(warnings, fmt.Sprintf("the new version of %s is untested for %s tasks, because it has finished none; %s",
				poolTitle(name), strings.Join(untested, " and "), advice))
		}
	}
	return warnings
}
