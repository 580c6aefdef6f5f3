package connect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// checkClass refuses a cluster whose workers would run a batch without the worker class that the
// configuration selects. The background cluster needs no check, because it starts matching workers.
func (s *Session) checkClass(ctx context.Context, l *link) error {
	loaded := s.flags.program.Settings()
	if loaded == nil {
		return nil
	}

	o := loaded.Options
	if err := o.ResolvePools(); err != nil {
		return nil //nolint:nilerr // only a cluster that is started from these options needs valid pools
	}

	selected := []string{cluster.WorkerClass(o.WorkerClass)}
	for _, p := range o.Pools {
		selected = append(selected, p.WorkerClass)
	}
	custom := slices.IndexFunc(selected, cluster.HasCustomClass)
	if custom < 0 {
		return nil
	}

	found, err := l.workerClasses(ctx)
	if err != nil {
		return err
	}

	for _, class := range found {
		isSelected := func(name string) bool { return mayReport(name, class, o.Plugins.Classes[name]) }
		if class != "" && !slices.ContainsFunc(selected, isSelected) { // Dask's workers report none, and run no batches
			return usagef("the configuration selects worker class %s, but the cluster has workers of class %s; "+
				"run `gdask submit %s ...` to start workers of the selected class, or name another cluster",
				selected[custom], class, backgroundName)
		}
	}
	return nil
}

// checkInstalled returns an error if a pool on this machine lacks a worker class, so that no
// cluster starts for it. Whether Python can import a class is left to its workers.
func (l *launch) checkInstalled(o cluster.LocalOptions) error {
	if n := len(l.Files); n > 0 { // the lock file is next to the last one
		o.Plugins.InstallCommand = "gdask --config " + shellquote.Argument(l.Files[n-1].Path) + " plugin install"
	}

	host, err := cluster.NewHost(o.Plugins) // it starts nothing that would have to be closed
	if err != nil {
		return err
	}

	for _, p := range o.Pools {
		if !cluster.StartsHere(p.Manager) || p.Workers == cluster.NoWorkers {
			continue
		}

		for _, name := range slices.DeleteFunc(plugins.SplitClasses(p.WorkerClass), catalog.IsDotted) {
			if _, err := host.Resolve(name); errors.Is(err, catalog.ErrNotFound) {
				return err
			}
		}
	}
	return nil
}

// classBuilds identifies the files of the custom worker classes that o selects. Workers keep running the code
// that they started with, so a class that was edited or installed again needs new ones.
func (l *launch) classBuilds(o cluster.LocalOptions) (builds []string) {
	isCustom := func(p cluster.PoolOptions) bool { return cluster.HasCustomClass(p.WorkerClass) }
	if err := o.ResolvePools(); err != nil || !slices.ContainsFunc(o.Pools, isCustom) {
		return nil
	}

	o.Plugins.Directory = l.Directory // a retry may run elsewhere
	o.Plugins.Environ = l.Environ
	host, err := cluster.NewHost(o.Plugins) // it starts nothing that would have to be closed
	if err != nil {
		return nil // checkInstalled reports it
	}

	for _, p := range o.Pools {
		for _, name := range plugins.SplitClasses(p.WorkerClass) {
			if info, err := os.Stat(host.PathOf(name)); err == nil {
				builds = append(builds, fmt.Sprint(name, " ", info.Size(), " ", info.ModTime().UnixNano()))
			}
		}
	}
	return builds
}

// mayReport reports whether a worker of the selected class may register with the reported one.
func mayReport(selected, reported string, settings plugins.ClassSettings) bool {
	switch {
	case selected == worker.Subprocess:
		return reported == worker.Subprocess || reported == worker.Threadpool
	case settings.Command != "" && cluster.HasCustomClass(selected): // the file reports its own name
		return cluster.HasCustomClass(reported)
	}
	return reported == selected
}

func (l *link) status(ctx context.Context) (c status.Cluster, err error) {
	raw, err := l.send(ctx, statusOp, nil)
	if err != nil {
		return c, err
	}

	if err := json.Unmarshal([]byte(wire.Opaque{Raw: raw}.Text()), &c); err != nil {
		return c, fmt.Errorf("cannot read the status of the cluster: %w", err)
	}
	return c, nil
}

// workerClasses returns the classes of the cluster's pools and workers.
func (l *link) workerClasses(ctx context.Context) (classes []string, err error) {
	c, err := l.status(ctx)
	if err != nil {
		return nil, err
	}

	for _, p := range c.Pools {
		classes = append(classes, p.WorkerClass)
	}
	for _, w := range c.Workers {
		classes = append(classes, w.Class)
	}
	return classes, nil
}

// setupTime returns how much longer a request may take because it waits for the setup of worker classes.
func (s *Session) setupTime() (total time.Duration) {
	if loaded := s.flags.program.Settings(); loaded != nil {
		for _, class := range loaded.Options.Plugins.Classes {
			total += max(class.StartTimeout, 0)
		}
	}
	return total
}
