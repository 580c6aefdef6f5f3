package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/plugins"
)

// An executable starts only if it has the checksum that the cluster has asked for. Python finds a class's modules by
// itself, on the worker's host, so only the worker can say what it has loaded. This file compares that with the plan.

// loadedModule is an entry of a worker's report.
type loadedModule struct{ File, Checksum string }

// moduleChecksum returns the checksum that a module of the pool's Python classes has on this machine, or "" if none imports it.
func (id *poolIdentity) moduleChecksum(name string) (checksum string) {
	for _, f := range id.files {
		checksum = cmp.Or(checksum, f.Module(name).Checksum())
	}
	return checksum
}

// imports reports whether one of the classes imports a module before its setup.
func (id *poolIdentity) imports(module string) bool {
	for _, f := range id.files {
		if f.IsPython() && plugins.RecordOf(f).Entry.Python.Modules[module] != "" {
			return true
		}
	}
	return false
}

// staleModules returns the modules that a pool's workers have loaded with other code than id has, by worker.
func (r *reloader) staleModules(ctx context.Context, p *workerPool, id *poolIdentity) map[string][]string {
	if !id.hasPythonClass() {
		return nil
	}

	reports, _ := r.scheduler.ClassModules(ctx) // it fails only during shutdown
	stale := map[string][]string{}
	byReport := map[string][]string{} // most workers have the same
	for _, w := range p.submittedWorkers() {
		report := reports[w.name]
		if _, isKnown := byReport[report]; !isKnown {
			byReport[report] = id.compare(report)
		}
		if names := byReport[report]; names != nil {
			stale[w.name] = names
		}
	}
	return stale
}

func parseModules(report string) (loaded map[string]loadedModule) {
	_ = json.Unmarshal([]byte(report), &loaded) // Dask's workers send none
	return loaded
}

func (id *poolIdentity) compare(report string) (stale []string) {
	loaded := parseModules(report)
	for _, name := range slices.Sorted(maps.Keys(loaded)) {
		if want := id.moduleChecksum(name); want != "" && want != loaded[name].Checksum {
			stale = append(stale, name)
		}
	}
	return stale
}

func (id *poolIdentity) hasPythonClass() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(id.files)), (*plugins.File).IsPython)
}

// learnModules adds the modules that the workers' classes have imported during their setup to the files that they run.
func (r *reloader) learnModules(ctx context.Context, p *workerPool) {
	if !p.spec().hasPythonClass() || p.spec().environment != "" { // a snapshot has them already
		return
	}

	type lesson struct {
		class  *plugins.File
		report string
	}
	isKnown := map[lesson]bool{} // most workers have the same

	reports, _ := r.scheduler.ClassModules(ctx) // it fails only during shutdown
	for _, w := range p.submittedWorkers() {
		id := w.identity(p.spec())
		names := slices.Sorted(maps.Keys(id.files))
		i := slices.IndexFunc(names, func(name string) bool { return id.files[name].IsPython() })
		if i < 0 || isKnown[lesson{id.files[names[i]], reports[w.name]}] {
			continue
		}

		class := id.files[names[i]] // the classes of a list share a process, so any of them will do
		isKnown[lesson{class, reports[w.name]}] = true
		for name, module := range parseModules(reports[w.name]) {
			// Another host may have an unrelated file at that path. Here, other contents show that the worker is outdated.
			if p.spec().onThisMachine() {
				module.Checksum = ""
			}
			if id.moduleChecksum(name) == "" {
				plugins.LearnModule(class, name, module.File, module.Checksum)
			}
		}
	}
}

// outdatedWorkers returns the names of a pool's workers that were not started from id, or report other code.
func (r *reloader) outdatedWorkers(ctx context.Context, p *workerPool, id *poolIdentity) (names []string) {
	stale := r.staleModules(ctx, p, id)
	for _, w := range p.submittedWorkers() {
		if !w.matches(w.name, id) || stale[w.name] != nil {
			names = append(names, w.name)
		}
	}
	return names
}

// unacceptedWorkers is like outdatedWorkers for a revert. It spares the workers whose hosts have always had other modules.
func (r *reloader) unacceptedWorkers(ctx context.Context, p *workerPool, s *poolSettings) (names []string) {
	stale := r.staleModules(ctx, p, &s.poolIdentity)
	for _, w := range p.submittedWorkers() {
		isCanary := w.spec != nil && w.spec.isNew && !w.spec.owner.promoted // it may differ in files that only its plugin knows
		hasEdit := slices.ContainsFunc(stale[w.name], func(module string) bool { return r.wasEdited(s, module) })
		if isCanary || hasEdit || !w.matches(w.name, &s.poolIdentity) {
			names = append(names, w.name)
		}
	}
	return names
}

// checkLoadedCode fails if a worker that a revision has started reports other code than the revision has. A module that
// has not changed since the cluster started may differ between hosts on purpose, and gets only a warning.
func (r *reloader) checkLoadedCode(ctx context.Context, v *revision, force bool) (warnings []string, err error) {
	for _, p := range r.affected {
		s := v.poolNamed(p.spec().Name)
		if s == nil {
			continue
		}

		// On this machine, what the setup imports is learned from the workers, so it cannot contradict them.
		stale := r.staleModules(ctx, p, &s.poolIdentity)
		for name, modules := range stale {
			stale[name] = slices.DeleteFunc(slices.Clone(modules), func(module string) bool { return s.onThisMachine() && !s.imports(module) })
		}

		workers := slices.DeleteFunc(p.submittedWorkers(), func(w submittedWorker) bool {
			return len(stale[w.name]) == 0 || w.spec == nil || w.spec.owner != v.pluginSet
		})

		for _, w := range workers {
			text := fmt.Sprintf("worker %s has loaded another version of %s than the cluster's machine has; "+
				"update the copy on its host, or set cluster.send: code", w.name, strings.Join(stale[w.name], ", "))
			if !force && slices.ContainsFunc(stale[w.name], func(module string) bool { return r.wasEdited(s, module) }) {
				return nil, errors.New(text)
			}
			warnings = append(warnings, text)
		}
	}
	return warnings, nil
}

// wasEdited reports whether a module of a pool's classes differs from the one that the cluster started with.
func (r *reloader) wasEdited(s *poolSettings, module string) bool {
	first := r.base.poolNamed(s.Name)
	installed := s.installed()
	checksum := installed.moduleChecksum(module)
	return first == nil || first.moduleChecksum(module) != checksum || s.moduleChecksum(module) != checksum
}
