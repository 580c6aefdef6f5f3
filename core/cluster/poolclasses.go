package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// Names of the built-in runtimes.
const (
	goRuntime     = "go"
	pythonRuntime = "python"
)

// resolveClasses completes each pool's settings with what only its worker class can tell.
// It returns one error per pool, which is nil if the pool can start.
func (set *pluginSet) resolveClasses(ctx context.Context) []error {
	errs := make([]error, len(set.pools))
	hasPythonPool := slices.ContainsFunc(set.pools, func(s poolSettings) bool { return s.isForPython() })

	// Python tasks carry their code, so they must not get around a ban on programs.
	pythonIsOptIn := hasPythonPool || set.options.Scheduler.Programs.Senders == options.Nobody

	var resolving sync.WaitGroup
	for i := range set.pools {
		resolving.Go(func() { errs[i] = set.resolveClass(ctx, &set.pools[i], pythonIsOptIn) })
	}
	resolving.Wait()

	set.assignPreloads()
	return errs
}

func (set *pluginSet) resolveClass(ctx context.Context, s *poolSettings, pythonIsOptIn bool) error {
	settings := set.options.Plugins
	merged := s.withOverrides(settings).Classes
	managerConfig := settings.Managers[s.Manager].Config
	configs := []map[string]any{managerConfig}
	classes, _ := s.classList() // checked with the other options

	var classErr, versionErr error
	for _, class := range classes {
		config := merged[class.name].Config
		configs = append(configs, config)
		classErr = errors.Join(classErr, checkSecrets(classOption(class.name), config))
		if set.stored == nil { // otherwise the lock file is about another version
			versionErr = errors.Join(versionErr, s.checkLockedVersion(class, settings))
		}
	}

	// The classes' configuration includes the pool's, so only the first of their errors is reported.
	poolErr := checkSecrets(field.Name("Pools["+s.Name+"]"), s.Config)
	managerErr := checkSecrets(field.Name("Plugins.Managers["+s.Manager+"]"), managerConfig)
	err := errors.Join(cmp.Or(poolErr, classErr), managerErr, versionErr)
	if err != nil {
		return err
	}

	s.redactor = configjson.NewRedactor(configs...)
	if s.overridesClass() {
		own := s.withOverrides(set.settings)
		own.Scripts = settings.Scripts // the defaults depend on the configuration
		overridden, err := set.newClasses(own)
		if err != nil {
			return err
		}
		s.classes = overridden
	}

	for _, class := range classes {
		set.stored.pin(s.host(), classKey(s.Name, class.name), class.name)
	}

	description, err := s.classes.DescribeClass(ctx, s.WorkerClass)
	s.describeErr = err
	s.suggestsWorkers = slices.Contains(description.Capabilities, worker.CapabilitySuggestsWorkers)
	leavesPython := pythonIsOptIn && len(s.Runtimes) == 0 && !set.hasPythonClass(s)
	switch {
	case err != nil && (ctx.Err() != nil || (s.Version != "" && s.onThisMachine())):
		return errors.Join(classConfigErrors(s.field("WorkerClass"), s.attribute(err, settings))...)
	case err != nil: // its workers report the error, unless their hosts have the class
		set.log.Debug("cannot describe worker class", "class", s.WorkerClass, "error", err)
		if leavesPython && !s.onThisMachine() {
			s.worker.Runtimes = []string{goRuntime}
			set.log.Warn("worker class cannot be described on this machine, so the pool runs only Go functions; "+
				"set the pool's runtimes to choose others", "pool", s.Name, "class", s.WorkerClass)
		}
		return nil
	}

	if err := set.checkBuiltinVersions(ctx, s, classes); err != nil {
		return err
	}
	if len(description.Runtimes) == 0 { // optional for plugins that do not use the SDK
		return nil
	}

	if err := s.checkRuntimes(description, set.options.Worker.Runtimes); err != nil {
		return err
	}

	s.chooseRuntimes(description, leavesPython)
	return nil
}

// checkBuiltinVersions rejects a version for a built-in class. Plugins are checked when they are described.
func (set *pluginSet) checkBuiltinVersions(ctx context.Context, s *poolSettings, classes []poolClass) error {
	for _, class := range classes {
		if class.version == "" {
			continue
		}

		d, err := s.classes.DescribeClass(ctx, class.name)
		if err == nil && !catalog.HasVersion(d.Version, class.version) {
			return field.Errorf("%s is %s, but the built-in class %s is part of gdask and has no other versions; remove it",
				s.field("Version"), s.Version, class.name)
		}
	}
	return nil
}

// hasPythonClass reports whether one of the pool's classes is python, dask or written in Python.
func (set *pluginSet) hasPythonClass(s *poolSettings) bool {
	if strings.ContainsAny(s.WorkerClass, ".:") { // an import path, which need not be valid on this machine
		return true
	}

	return slices.ContainsFunc(plugins.SplitClasses(s.WorkerClass), func(name string) bool {
		e, err := s.classes.Resolve(name)
		return err == nil && e.Builtin && (e.Python != nil || name == worker.Python || name == worker.Dask)
	})
}

// checkLockedVersion rejects a version that the lock file rules out. Otherwise the user
// would be advised to reinstall the plugin, which breaks the other pools.
func (s *PoolOptions) checkLockedVersion(class poolClass, settings plugins.Settings) error {
	if class.version == "" || settings.Classes[class.name].Checksum != "" {
		return nil
	}

	f, err := lockfile.Read(settings.LockFile)
	if err != nil {
		return err
	}

	locked := f.Plugins[lockfile.Key(worker.Kind, class.name)].Version
	if locked == "" || catalog.HasVersion(locked, class.version) {
		return nil
	}

	return field.Errorf("%s is %s, but %s pins %s at version %s and allows one version per name; "+
		"to run both, give version %s another name with plugins.worker.NAME.cmd and checksum, and use that name as %s",
		s.field("Version"), s.Version, settings.LockFile, class.name, locked, class.version, s.field("WorkerClass"))
}

// runtimesOption returns the option that limits the pool's runtimes. inherited is the
// cluster's limit.
func (s *PoolOptions) runtimesOption(inherited []string) field.Name {
	if slices.Equal(s.Runtimes, inherited) {
		return "Worker.Runtimes"
	}
	return s.field("Runtimes")
}

// checkRuntimes rejects a limit that names runtimes which the class does not have.
func (s *PoolOptions) checkRuntimes(d worker.Description, inherited []string) error {
	option := s.runtimesOption(inherited)
	var errs []error
	for _, name := range s.Runtimes {
		if slices.Contains(d.Runtimes, name) {
			continue
		}

		advice := textutil.DidYouMean(name, d.Runtimes)
		if name == pythonRuntime || name == command.Runtime {
			advice = `; if it implements ProgramCommand or calls worker.Runtimes, list "` + name + `" in worker.Runtimes`
		} else if advice == "" {
			advice = "; remove it, or use another class"
		}

		errs = append(errs, field.Errorf("%s lists %q, but worker class %s offers only %s%s",
			option, name, s.WorkerClass, strings.Join(d.Runtimes, ", "), advice))
	}

	return errors.Join(errs...)
}

// chooseRuntimes sets the runtimes that the pool's workers offer. A cluster has a pool of
// a Python class in order to run Python tasks there, so the others leave them to it.
func (s *poolSettings) chooseRuntimes(d worker.Description, leavesPython bool) {
	offered := s.Runtimes
	if len(offered) == 0 {
		offered = d.Runtimes
	}

	others := slices.DeleteFunc(slices.Clone(offered), func(name string) bool { return name == pythonRuntime })
	if leavesPython && len(others) > 0 && len(others) < len(offered) {
		offered = others
		s.worker.Runtimes = others
		if !slices.Contains(d.Capabilities, pluginhandshake.CapabilityPythonNanny) && len(d.RuntimeSchemas) == 0 {
			return // a plugin without the SDK may ignore the limit, so only its workers can tell
		}
	}

	s.runtimes = make(map[string]string, len(offered))
	for _, name := range offered {
		s.runtimes[name] = string(d.RuntimeSchemas[name])
	}
}

// initialDescription returns the pool as the scheduler must know it before any worker has been
// requested. address is the scheduler's.
func (s *poolSettings) initialDescription(address string) state.WorkerPool {
	d := state.WorkerPool{
		Name:     s.Name,
		Group:    s.group,
		Maximum:  s.Workers,
		Runtimes: s.runtimes,
		Next: state.AddWorker{
			Class:       s.WorkerClass,
			NThreads:    s.worker.NThreads,
			MemoryLimit: s.worker.MemoryLimit,
			Resources:   s.worker.Resources,
			Lifetime:    s.lifetime,
		},
		AllCores: s.allCores,
		Remote:   !s.onThisMachine(),
	}

	if s.isForPython() {
		d.Next.PythonStart = wire.PythonDedicated
	}
	if s.Adapt != nil {
		d.Maximum = max(s.Workers, 1)
	}
	if s.onThisMachine() {
		d.Next.Host, _, _ = comm.SplitHostPort(address, 0) // "" if the address has no host
	}

	return d
}

// declarePools tells the scheduler which workers to expect, so that it knows from the
// first task on whether anything can run it.
func (a *agent) declarePools(ctx context.Context) error {
	_, err := a.scheduler.PoolLoads(ctx, a.describedPools())
	return err
}

func (a *agent) describedPools() []state.WorkerPool {
	planned := a.currentRevision().pools
	pools := make([]state.WorkerPool, len(planned))
	for i := range planned {
		pools[i] = planned[i].initialDescription(a.scheduler.Address())
		if a.options.hasJournal() { // it may have been scaled before the restart
			pools[i].Maximum = max(pools[i].Maximum, 1)
		}
	}
	return pools
}
