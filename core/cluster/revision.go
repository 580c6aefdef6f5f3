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
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/status"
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

// A revision is one reading of the configuration, with what it takes to start its processes.
type revision struct {
	*pluginSet

	changes   []status.Change // of keys, since the revision that was current when this one was read
	consulted []policy        // its policies, or equivalent ones that were running already; set by usePolicies

	// The files of its admission and comm plugins, whose processes it may share with other revisions; set by identify.
	policyFiles  []*plugins.File
	protocolFile *plugins.File

	// edits has the current revision's classes as they were installed when this one was read, by key.
	edits map[string]versions.File

	replacesAll bool // it is for a reload with All, until that is promoted
}

// isRevert reports whether the cluster has accepted the revision's version before.
func (v *revision) isRevert() bool { return v.promoted || v.stored != nil }

// filesRead returns the configuration files that a reload to the revision has read.
func (v *revision) filesRead() []string {
	if v.isRevert() {
		return []string{}
	}
	return append([]string{}, v.options.files()...)
}

// identify notes the files that the revision's launchers have selected. protocol is the name of the comm plugin, or "".
func (v *revision) identify(ctx context.Context, protocol string) {
	for _, p := range v.policies() {
		v.policyFiles = append(v.policyFiles, p.file())
	}
	v.protocolFile = v.protocols.Started("", protocol)

	for i := range v.pools {
		v.pools[i].identify(ctx, v.protocols, protocol)
	}
}

// readRevision reads and validates the configuration, or else a stored version, and leaves nothing running. Without
// a Source, only the plugins' files can have changed.
func (r *reloader) readRevision(ctx context.Context, stored *storedVersion, reload status.ReloadOptions) (_ *revision, err error) {
	next := &revision{replacesAll: reload.All}
	o := r.currentRevision().options
	if stored != nil {
		o, next.changes, err = stored.options(o, false)
	} else if o.Source != nil {
		o, next.changes, err = o.Source.Read()
	}

	if err == nil {
		err = r.completeRevision(ctx, next, o, stored)
	}
	if err != nil && stored == nil && !reload.DryRun {
		r.rejectUnusableFiles(ctx)
	}
	return next, err
}

// completeRevision gives a revision the plugins that its options select, and validates them.
func (r *reloader) completeRevision(ctx context.Context, next *revision, o LocalOptions, stored *storedVersion) error {
	current := r.currentRevision()
	p, err := current.revise(&o, machine.LocalCapacity())
	if err := cmp.Or(err, p.checkProgram()); err != nil {
		return o.explain(err)
	}
	if next.pluginSet, err = newPluginSet(p, r.base, r.log, r.workerExited); err != nil {
		return o.explain(err)
	}

	next.useVersions(r.versions.store, stored)
	*next.python = workersPython{isReported: current.python.isReported, program: current.python.program, spec: current.python.spec}
	next.applyPython()
	if err := r.validate(ctx, next); err != nil {
		return errors.Join(o.explain(err), next.close(ctx))
	}
	return nil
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
	for i := range next.pools {
		if poolErrs[i] == nil {
			poolErrs[i] = r.validatePool(ctx, next, &next.pools[i])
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

	current := r.currentRevision()
	next.identify(ctx, r.protocolName())
	if next.stored == nil {
		next.inheritModules(current)
	}

	if err := next.renewSnapshot(ctx, current); err != nil {
		return err
	}
	next.nameVersions(r.versions.accepted(), next.replacesAll)
	return nil
}

// inheritModules makes the revision notice edits of the modules that its classes import during their setup. With other
// code or settings, a class may import others, which only its workers can tell.
func (v *revision) inheritModules(current *revision) {
	v.edits = map[string]versions.File{}
	for _, s := range v.pools {
		earlier := current.poolNamed(s.Name)
		if earlier == nil {
			continue
		}

		for class, f := range earlier.installedFiles() {
			v.edits[classKey(s.Name, class)] = plugins.RecordOf(f)
			if s.settingsDigest == earlier.settingsDigest && s.files[class].Checksum() == earlier.files[class].Checksum() {
				plugins.InheritModules(s.files[class], earlier.files[class])
			}
		}
	}
}

// renewSnapshot takes a new snapshot of what the cluster sends. If that is a running program's code, only an edited class
// is a reason: the program's tasks should run with the code that it has loaded, and it sends its own edits.
func (v *revision) renewSnapshot(ctx context.Context, current *revision) error {
	hasEditedClass := slices.ContainsFunc(v.pools, func(s poolSettings) bool {
		running := current.poolNamed(s.Name)
		for class, f := range s.files {
			if f.IsPython() && (running == nil || !f.Equal(running.files[class])) {
				return true
			}
		}
		return false
	})

	if v.python.spec != nil && !hasEditedClass && !v.replacesAll && v.stored == nil {
		v.useSnapshot(current.python.sentID, current.python.project)
		return nil
	}
	return v.takeSnapshot(ctx, v.python.spec)
}

func (r *reloader) validatePool(ctx context.Context, next *revision, s *poolSettings) error {
	running := r.poolNamed(s.Name)
	changesManagers := slices.ContainsFunc(next.changes, func(c status.Change) bool {
		return c.Subject == "cluster.manager" || strings.HasPrefix(c.Subject, "plugins.cluster."+s.Manager+".")
	})

	switch {
	case running == nil && changesManagers, running != nil && running.spec().Manager != s.Manager:
		return field.Errorf("%s: the pool depends on a change of its cluster manager, which needs a restart of the cluster",
			s.field("Manager"))
	case running == nil && !s.isLocal():
		if _, err := next.managers.Manager(ctx, s.Manager); err != nil {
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

// staleBuilds returns a warning for each of a revision's plugins whose source has changed since it was installed.
func (r *reloader) staleBuilds(v *revision) (warnings []string) {
	if v.isRevert() {
		return nil
	}

	stale := slices.Concat(v.admission.StaleBuilds(v.options.Admission), v.protocols.StaleBuilds([]string{r.protocolName()}))
	for _, s := range v.pools {
		stale = append(stale, s.host().StaleBuilds(plugins.SplitClasses(s.WorkerClass))...)
	}

	for _, warning := range stale {
		if !slices.Contains(warnings, warning.Error()) { // pools may share a class
			warnings = append(warnings, warning.Error())
		}
	}
	return warnings
}
