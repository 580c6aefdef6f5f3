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
	"github.com/gdask/gdask/sdk/helper/process"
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

// staleModules returns the modules that a pool's workers have loaded with other code than id has, by worker. With
// checksFiles, the modules that only their setup imports are compared with their files, if those are on this machine.
func (r *reloader) staleModules(ctx context.Context, p *workerPool, id *poolIdentity, checksFiles bool) map[string][]string {
	if !slices.ContainsFunc(slices.Collect(maps.Values(id.files)), (*plugins.File).IsPython) {
		return nil
	}

	reports, _ := r.scheduler.ClassModules(ctx) // it fails only during shutdown
	stale := map[string][]string{}
	byReport := map[string][]string{} // most workers have the same
	for _, w := range p.submittedWorkers() {
		report := reports[w.name]
		if _, isKnown := byReport[report]; !isKnown {
			byReport[report] = id.compare(report, checksFiles && p.spec().onThisMachine())
		}
		if names := byReport[report]; names != nil {
			stale[w.name] = names
		}
	}
	return stale
}

func (id *poolIdentity) compare(report string, checksFiles bool) (stale []string) {
	var loaded map[string]loadedModule
	_ = json.Unmarshal([]byte(report), &loaded) // Dask's workers and earlier releases send none

	for _, name := range slices.Sorted(maps.Keys(loaded)) {
		want := id.moduleChecksum(name)
		if want == "" && checksFiles {
			want, _ = process.Checksum(loaded[name].File) // a temporary file says nothing
		}
		if want != "" && want != loaded[name].Checksum {
			stale = append(stale, name)
		}
	}
	return stale
}

// outdatedWorkers returns the names of a pool's workers that were not started from id, or report other code.
func (r *reloader) outdatedWorkers(ctx context.Context, p *workerPool, id *poolIdentity) (names []string) {
	stale := r.staleModules(ctx, p, id, true)
	for _, w := range p.submittedWorkers() {
		if !w.matches(w.name, id) || stale[w.name] != nil {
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

		stale := r.staleModules(ctx, p, &s.poolIdentity, false)
		workers := slices.DeleteFunc(p.submittedWorkers(), func(w submittedWorker) bool {
			return stale[w.name] == nil || w.spec == nil || w.spec.owner != v.pluginSet
		})

		for _, w := range workers {
			text := fmt.Sprintf("worker %s has loaded another version of %s than the cluster's machine has; "+
				"update the copy on its host, or set cluster.send: code", w.name, strings.Join(stale[w.name], ", "))
			if v.committed { // a rollback replaces only the workers that the reload has started
				text = fmt.Sprintf("worker %s runs an edit of %s that it loaded by itself; repair or restore the files, and reload again",
					w.name, strings.Join(stale[w.name], ", "))
			}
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
	return first == nil || first.moduleChecksum(module) != installed.moduleChecksum(module)
}
