package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/worker"
)

// A Source is the configuration that a cluster's options came from. Package clusterconfig provides one for files.
type Source interface {
	// Files returns the paths of the configuration files.
	Files() []string

	// Changes compares the configuration as it is now with the one that this Source stands for.
	Changes() ([]status.Change, error)

	// Read is like Changes, but also resolves the options. They omit the changes that need a restart,
	// and have their own Source.
	Read() (LocalOptions, []status.Change, error)

	// Explain rewrites an error that names options, so that it names keys and their places in the files.
	Explain(err error) error
}

// A revision is one reading of the configuration, with what it takes to start its processes. The first is the
// cluster itself. Like a group, each later one is a LocalCluster that shares the scheduler, but it has no pools: those
// of the cluster start their jobs from its settings.
type revision struct {
	*LocalCluster

	protocols *plugins.CommPlugins // has the comm plugin's file and settings; only the first revision's runs it
	changes   []status.Change      // of keys, since the revision that was current when this one was read
	consulted []policy             // its policies, or equivalent ones that were running already; set by usePolicies
	committed bool                 // it has been current; set by commit
}

// read resolves the configuration again. Without a Source, only the plugins' files can change.
func (v *revision) read() (LocalOptions, []status.Change, error) {
	o := v.options
	if o.Source == nil {
		return o, nil, nil
	}

	next, changes, err := o.Source.Read()
	if err != nil {
		return o, nil, err
	}

	// The other options belong to the scheduler, and some of them were generated.
	o.Source = next.Source
	o.Workers = next.Workers
	o.Threads = next.Threads
	o.WorkerClass = next.WorkerClass
	o.MemoryLimit = next.MemoryLimit
	o.Processes = next.Processes
	o.Adapt = next.Adapt
	o.Pools = next.Pools
	o.Admission = next.Admission

	o.Worker = next.Worker
	o.Worker.Security = v.options.Worker.Security

	o.Plugins = next.Plugins
	o.Plugins.Managers = v.options.Plugins.Managers
	o.Plugins.Environ = v.options.Plugins.Environ
	o.Plugins.Output = v.options.Plugins.Output
	return o, changes, nil
}

func (o *LocalOptions) explain(err error) error {
	if o.Source == nil || err == nil {
		return err
	}
	return o.Source.Explain(err)
}

func (o *LocalOptions) files() []string {
	if o.Source == nil {
		return nil
	}
	return o.Source.Files()
}

// readRevision reads and validates the configuration, and leaves nothing running.
func (r *reloader) readRevision(ctx context.Context, current *revision) (*revision, error) {
	o, changes, err := current.read()
	if err != nil {
		return nil, err
	}

	next, err := r.assembleRevision(o)
	if err != nil {
		return nil, o.explain(err)
	}
	next.changes = changes

	if err := r.validate(ctx, next); err != nil {
		return nil, errors.Join(o.explain(err), next.close(ctx))
	}
	return next, nil
}

func (r *reloader) assembleRevision(o LocalOptions) (*revision, error) {
	var pools []poolSettings
	if !r.cluster.isStandalone {
		inherited, err := o.pools()
		if err := errors.Join(err, o.checkBlocked(), o.checkMemory()); err != nil {
			return nil, err
		}

		pools, err = o.poolSettings(inherited, worker.StartOptions{Options: o.Worker}, machine.LocalCapacity())
		if err := errors.Join(err, checkMain(pools)); err != nil {
			return nil, err
		}
	}

	o.Plugins.CommPlugins = nil // the revision closes its own
	settings, err := o.pluginSettings()
	if err != nil {
		return nil, err
	}

	next := &revision{protocols: settings.CommPlugins}
	settings.CommPlugins = r.first.protocols
	settings.Transports = r.first.protocols.Transports()
	settings.BorrowsCommPlugins = true

	next.LocalCluster, err = assemble(o, pools, settings, r.scheduler)
	if err != nil {
		return nil, err
	}

	next.log = r.cluster.log
	next.usePythonOf(r.cluster)

	next.admission, err = plugins.NewAdmissionPlugins(settings, o.Admission...)
	return next, err
}

// validate completes a revision, and asks each plugin that it selects about its settings.
func (r *reloader) validate(ctx context.Context, next *revision) error {
	var errs []error
	for _, name := range next.options.Admission {
		errs = append(errs, classConfigErrors("Admission", next.admission.Validate(ctx, name))...)
		next.admission.Select(ctx, name)
	}
	if name := r.protocolName(); name != "" {
		errs = append(errs, classConfigErrors("Protocol", next.protocols.Validate(ctx, name))...)
		next.protocols.Select(ctx, name)
	}

	poolErrs := next.resolveClasses(ctx)
	for i := range next.settings {
		if poolErrs[i] == nil {
			poolErrs[i] = r.validatePool(ctx, next, &next.settings[i])
		}
	}

	// Pools may share a class, and would repeat its errors.
	errs = append(errs, cmp.Or(poolErrs...))
	if err := errors.Join(append(errs, next.checkMachine(ctx)...)...); err != nil {
		return err
	}
	if err := errors.Join(next.checkClassConfigs(ctx), next.applySuggestedWorkers(ctx)); err != nil {
		return err
	}

	for i := range next.settings {
		next.settings[i].identify(ctx, next.protocols, r.protocolName())
	}
	return nil
}

func (r *reloader) validatePool(ctx context.Context, next *revision, s *poolSettings) error {
	running := r.poolNamed(s.Name)
	changesManagers := slices.ContainsFunc(next.changes, func(c status.Change) bool {
		return c.Subject == "cluster.manager" || strings.HasPrefix(c.Subject, "plugins.cluster."+s.Manager+".")
	})
	lacksPython := r.cluster.python.sentID != "" && r.cluster.python.sent == nil && s.isLocal() && s.mayRunPython()

	switch {
	case running == nil && changesManagers, running != nil && running.spec().Manager != s.Manager:
		return field.Errorf("%s: the pool depends on a change of its cluster manager, which needs a restart of the cluster",
			s.field("Manager"))
	case lacksPython:
		return field.Errorf("%s: the first local Python workers need a restart of the cluster, because %s is set",
			s.field("Manager"), field.Name("Send"))
	case running == nil && !s.isLocal():
		if _, err := r.cluster.managers.Manager(ctx, s.Manager); err != nil {
			return field.Errorf("%s: %w", s.field("Manager"), err)
		}
	}

	if s.onThisMachine() {
		return next.checkClass(ctx, s)
	}

	// The workers' hosts may have a class that this machine lacks or could never run. Then the first worker tells.
	wasDescribed := running != nil && running.spec().describeErr == nil
	if s.describeErr != nil && wasDescribed && !errors.Is(s.describeErr, catalog.ErrNotFound) {
		return field.Errorf("%s: %w", next.classField(s), s.describeErr)
	}
	return nil
}

func (v *revision) usePythonOf(c *LocalCluster) {
	v.python = c.python
	v.python.opened = nil // the cluster closes them
	v.applyPython()
}

// poolSettingsOf returns the settings of the named pool, or nil.
func (v *revision) poolSettingsOf(name string) *poolSettings {
	for i := range v.settings {
		if v.settings[i].Name == name {
			return &v.settings[i]
		}
	}
	return nil
}

// hold sets whether the revision's processes restart from the executables that they have, or from the installed ones.
func (v *revision) hold(isHeld bool) {
	v.admission.Hold(isHeld)
	v.protocols.Hold(isHeld)
	for i := range v.settings {
		v.settings[i].host().Hold(isHeld)
	}
}

// close releases a revision other than the first.
func (v *revision) close(ctx context.Context) error {
	v.cancel()
	return errors.Join(v.closePlugins(ctx), v.protocols.Close(ctx))
}
