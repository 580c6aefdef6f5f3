package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
)

// listedPlugin is an entry in the output of `gdask plugin list --json`.
type listedPlugin struct {
	Kind         string   `json:"kind"`
	Name         string   `json:"name"`
	Builtin      bool     `json:"builtin"`
	Path         string   `json:"path"`               // empty if builtin or missing
	Version      string   `json:"version"`            // empty if the plugin fails to start
	Problem      string   `json:"problem"`            // why the plugin is unusable, if it is
	Locked       string   `json:"locked"`             // match with plugins.lock: yes, no (not locked), differs or missing
	Runtimes     []string `json:"runtimes,omitempty"` // the task runtimes of a worker class
	Class        string   `json:"class,omitempty"`    // import path, if the plugin is a Python class
	capabilities []string `json:"-"`                  // for example "encrypted"

	SuggestsWorkers bool `json:"suggests_workers,omitempty"` // see worker.SuggestWorkers
}

func (a *app) listPlugins(ctx context.Context, s *settings.Settings, _ []string, asJSON bool) error {
	lock, err := lockfile.Read(s.Options.Plugins.LockFile)
	if err != nil {
		return err
	}

	a.warnSecrets(s.Options.Plugins.LockFile)
	known, err := a.knownPlugins(s)
	if err != nil {
		return err
	}

	var entries []catalog.Entry
	for _, kind := range known.kinds() {
		entries = append(entries, kind.list()...)
	}

	missing := a.missingPlugins(lock, entries)
	list := make([]listedPlugin, 0, len(entries)+len(missing))
	for _, e := range append(entries, known.UnknownKinds()...) {
		list = append(list, listedPlugin{
			Kind:    e.Kind,
			Name:    e.Name,
			Builtin: e.Builtin,
			Path:    e.Path,
			Problem: e.Problem,
			Locked:  compareWithLock(lock, e),
		})
	}

	for _, e := range entries {
		if warning := s.Options.Plugins.StaleBuild(e); warning != nil {
			_, _ = textutil.SafeFprintf(a.err, "gdask: warning: %v\n", warning)
		}
	}

	var pythonClasses []catalog.Entry
	var wg sync.WaitGroup
	wg.Go(func() { pythonClasses, err = known.ListPythonClasses(ctx) })
	known.describeAll(ctx, list)
	wg.Wait()

	if err != nil {
		_, _ = fmt.Fprintf(a.err, "gdask: cannot list the worker classes of Python packages: %v\n", err)
	}

	// Python classes go after the other worker classes, which the built-in protocols always follow.
	workersEnd := slices.IndexFunc(list, func(p listedPlugin) bool { return p.Kind != pluginhandshake.KindWorker })
	list = slices.Insert(list, workersEnd, listedPythonClasses(pythonClasses)...)
	for _, e := range missing {
		list = append(list, listedPlugin{Kind: e.Kind, Name: e.Name, Problem: e.Problem, Locked: lockMissing})
	}

	if asJSON {
		return operate.WriteJSON(a.out, list)
	}

	_, err = io.WriteString(a.out, operate.Table(pluginTable(list, len(lock.Plugins) > 0)))
	return err
}

// listedPythonClasses converts the worker classes of Python packages, sorted by name.
func listedPythonClasses(entries []catalog.Entry) (list []listedPlugin) {
	for _, e := range entries {
		p := listedPlugin{
			Kind:    e.Kind,
			Name:    e.Name,
			Class:   e.Python.Target,
			Version: e.Python.Version,
			Problem: e.Problem,
			Locked:  lockUnlisted,
		}
		if e.Problem == "" {
			p.Runtimes = plugins.DescribePythonClass(e).Runtimes
		}
		list = append(list, p)
	}

	slices.SortStableFunc(list, func(a, b listedPlugin) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// describeAll queries the versions of all plugins concurrently.
func (k knownPlugins) describeAll(ctx context.Context, list []listedPlugin) {
	var wg sync.WaitGroup
	for i := range list {
		p := &list[i]
		if p.Builtin && p.Kind == pluginhandshake.KindWorker {
			d, _ := k.DescribeClass(ctx, p.Name) // fails only if a file conflicts with it, which is listed too
			p.Runtimes = d.Runtimes
		}

		if !p.Builtin && p.Problem == "" {
			wg.Go(func() {
				d, err := k.describe(ctx, catalog.Entry{Kind: p.Kind, Name: p.Name, Path: p.Path})
				if err != nil {
					p.Problem = singleLine(err)
					return
				}

				p.Version = d.Version
				p.Runtimes = d.Runtimes
				p.SuggestsWorkers = slices.Contains(d.Capabilities, worker.CapabilitySuggestsWorkers)
				isInternal := func(c string) bool {
					return c == pluginhandshake.CapabilityPythonNanny || c == pluginhandshake.CapabilityLayer || c == pluginhandshake.CapabilityEngine ||
						isEngineDetail(c)
				}
				p.capabilities = slices.DeleteFunc(d.Capabilities, isInternal)
			})
		}
	}

	wg.Wait()
}

// pluginTable formats list as table rows. The LOCKED column is omitted if there is no lock file.
func pluginTable(list []listedPlugin, hasLock bool) [][]string {
	rows := [][]string{{"KIND", "NAME", "LOCATION", "VERSION", "STATE"}}
	if hasLock {
		rows[0] = []string{"KIND", "NAME", "LOCATION", "VERSION", "LOCKED", "STATE"}
	}

	for _, p := range list {
		location := cmp.Or(p.Path, p.Class, "-")
		version := cmp.Or(p.Version, "-")
		locked := p.Locked
		if p.Builtin {
			location = "builtin"
			locked = "-"
		}
		if len(p.capabilities) > 0 {
			version += " (" + strings.Join(p.capabilities, ", ") + ")"
		}

		row := []string{p.Kind, p.Name, location, version}
		if hasLock {
			row = append(row, locked)
		}
		row = append(row, cmp.Or(p.Problem, "ok"))
		rows = append(rows, row)
	}

	return rows
}
