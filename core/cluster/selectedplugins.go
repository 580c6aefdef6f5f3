package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// PluginWarnings returns the likely mistakes that do not prevent a cluster from starting: unusable
// builds of its plugins that others replace, and settings for plugins that do not exist. [Local]
// and [Subprocess] log them. Invalid options are left to those functions and to [Check].
func (o LocalOptions) PluginWarnings() []error {
	settings := o.Plugins
	settings.Logger = hclog.NewNullLogger()

	// These only look for plugins, so they have nothing to close.
	classes, classesErr := NewHost(settings)
	managers, managersErr := NewClusterManagers(settings)
	admission, admissionErr := plugins.NewAdmissionPlugins(settings)
	pools, poolsErr := o.pools()
	if errors.Join(classesErr, managersErr, admissionErr, poolsErr, o.setAddress(false)) != nil {
		return nil
	}

	var classNames, managerNames []string
	for _, p := range pools {
		classNames = append(classNames, plugins.SplitClasses(p.WorkerClass)...)
		managerNames = append(managerNames, p.Manager)
	}

	return slices.Concat(
		classes.Warnings(classNames),
		classes.CommPlugins().Warnings([]string{comm.SchemeName(o.Scheduler.Listen[0])}),
		managers.Warnings(managerNames),
		admission.Warnings(o.Admission),
	)
}

// checkInstalled returns an error if workers are about to start on this machine without their
// class, or with a build that fails its checksum. A pool that starts empty only gets a warning,
// since the class may be installed in time.
func (set *pluginSet) checkInstalled(pools []poolSettings) error {
	for i := range pools {
		s := &pools[i]
		if s.describeErr == nil || !s.onThisMachine() {
			continue
		}

		if start, ok := errors.AsType[*process.StartError](s.describeErr); ok && start.Reason == process.ReasonChecksum && s.Workers > 0 {
			return field.Errorf("%s: %w", set.classField(s), s.describeErr)
		}

		for _, name := range plugins.SplitClasses(s.WorkerClass) {
			_, err := s.classes.Resolve(name)
			if err != nil && s.Workers > 0 {
				return field.Errorf("%s: %w", set.classField(s), err)
			}
			if err != nil {
				set.log.Warn("workers will fail to start", "error", err)
			}
		}
	}
	return nil
}

// classField returns the option that selects a pool's class.
func (set *pluginSet) classField(s *poolSettings) field.Name {
	if s.WorkerClass == WorkerClass(set.options.WorkerClass) {
		return "WorkerClass"
	}
	return s.field("WorkerClass")
}

// PluginInfo identifies the build of a plugin.
type PluginInfo struct {
	Kind    string // worker, comm, cluster or admission
	Name    string
	Version string // "" if it is built in, or reports none
	Source  string // the executable's path, or else a description such as "built in"
}

// Plugins returns the cluster's worker classes, comm protocol, cluster managers and admission
// plugins, as they are installed on this machine. It may run each briefly to learn its version.
func (a *agent) Plugins(ctx context.Context) []PluginInfo {
	current := a.currentRevision()
	var all []PluginInfo
	add := func(p PluginInfo) {
		if !slices.Contains(all, p) {
			all = append(all, p)
		}
	}

	for i := range current.pools {
		s := &current.pools[i]
		for _, name := range plugins.SplitClasses(s.WorkerClass) {
			add(pluginInfo(ctx, s.host(), pluginhandshake.KindWorker, name))
		}
	}

	add(pluginInfo(ctx, current.protocols, pluginhandshake.KindComm, comm.SchemeName(a.scheduler.Address())))

	for _, s := range current.pools {
		if !s.isLocal() {
			add(pluginInfo(ctx, current.managers.(*plugins.ClusterManagers), pluginhandshake.KindCluster, s.Manager))
		}
	}
	for _, name := range current.options.Admission {
		add(pluginInfo(ctx, current.admission, pluginhandshake.KindAdmission, name))
	}
	return all
}

// pluginFinder finds the plugins of one kind.
type pluginFinder interface {
	Resolve(name string) (catalog.Entry, error)
	Version(ctx context.Context, e catalog.Entry) string
}

func pluginInfo(ctx context.Context, finder pluginFinder, kind, name string) PluginInfo {
	info := PluginInfo{Kind: kind, Name: name}
	e, err := finder.Resolve(name)
	switch {
	case err != nil:
		info.Source = "not available on this machine"
	case e.Python != nil:
		info.Version = e.Python.Version
		info.Source = cmp.Or(e.Path, "Python class "+e.Python.Target)
		if e.Path == "" && e.Python.File != "" {
			info.Source += " in " + e.Python.File
		}
	case e.Builtin:
		info.Source = "built in"
	default:
		info.Version = finder.Version(ctx, e)
		info.Source = e.Path
	}
	return info
}
