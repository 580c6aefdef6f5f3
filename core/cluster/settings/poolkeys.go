package settings

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/scaling"
)

// adaptSettings holds the adaptive scaling keys of a cluster or pool.
type adaptSettings struct {
	enabled *bool
	options scaling.Adaptive
}

// poolSettings holds the keys under pools.NAME.
type poolSettings struct {
	cluster.PoolOptions
	adapt      adaptSettings
	secrets    map[string]any
	typedLimit string // the time limit as the user wrote it
}

// daskAdaptive is the mapping that holds Dask's adaptive scaling defaults.
const daskAdaptive = "distributed.adaptive"

// poolKeys adds the keys for the cluster manager, scaling and worker pools.
func (s *Settings) poolKeys(k *config.Keys) {
	o := &s.Options
	config.Var(k, "cluster.manager", `cluster manager that starts the workers: local or subprocess for this machine, `+
		`ssh, slurm, slurm-allocation or kubernetes for other machines, or a plugin name; "" means local`, managerName, &o.Manager).
		Matches(pluginNamePattern,
			"must be local, subprocess, ssh, slurm, slurm-allocation, kubernetes or a plugin name of lowercase letters, digits and dashes")
	s.adapt.keys(k, "cluster.adapt", daskAdaptive)

	a := &s.adaptiveDefaults
	d := daskAdaptive + "."
	k.Int(d+"minimum", "default for cluster.adapt.minimum", &a.Minimum).AtLeast(0)
	config.Var(k, d+"maximum", "default for cluster.adapt.maximum", workerLimit, &a.Maximum).
		Default(math.Inf(1)).Accepts(config.AcceptsNumber())
	k.Duration(d+"interval", "default for cluster.adapt.interval", &a.Interval).Positive("")
	k.Duration(d+"target-duration", "default for cluster.adapt.target-duration", &a.TargetDuration).Positive("")
	k.Int(d+"wait-count", "default for cluster.adapt.wait-count", &a.WaitCount).AtLeast(1)

	k.Named("pools",
		"worker pools, by name; if any are defined, every worker belongs to a pool, and unset pool keys inherit "+
			"the cluster's values", func(name string, k *config.Keys) {
			p := new(poolSettings)
			p.Name = name
			s.pools[name] = p
			p.keys(k)
		})
}

// managerName parses a cluster manager name. It also accepts Dask's class names, such as
// SubprocessCluster.
func managerName(v any) (string, error) {
	text, err := config.Text(v)
	return cmp.Or(cluster.ManagerOf(text), strings.ToLower(text)), err
}

// className parses the name of a worker class, or a list of them.
func className(v any) (string, error) {
	if text, err := config.Text(v); err == nil {
		v = text
	}

	names, err := config.List(v)
	if err != nil {
		return "", err
	}

	list := cluster.JoinClasses(names)
	return list, catalog.CheckClassList(list)
}

// classVersions parses the version of a pool's class, or a mapping from class names to versions.
func classVersions(v any) (string, error) {
	byClass, ok := v.(map[string]any)
	if !ok {
		return config.Text(v)
	}

	var entries []string
	for _, name := range slices.Sorted(maps.Keys(byClass)) {
		version, err := config.Text(byClass[name])
		if err != nil {
			return "", err
		}
		entries = append(entries, name+"="+version)
	}
	return strings.Join(entries, ","), nil
}

func (p *poolSettings) keys(k *config.Keys) {
	config.Var(k, "manager",
		"cluster manager that starts the pool's workers: local, subprocess, ssh, slurm, slurm-allocation, kubernetes or a plugin name",
		managerName, &p.Manager).OrElse("cluster.manager").
		Matches(pluginNamePattern,
			"must be local, subprocess, ssh, slurm, slurm-allocation, kubernetes or a plugin name of lowercase letters, digits and dashes")

	config.Var(k, "worker-class",
		"built-in worker class, plugin, or Python class such as mypackage.MyClass, or a list of them, outermost first",
		className, &p.WorkerClass).OrElse("worker-class").
		Check(rejectNonClass).Matches(classPattern, classHint).AcceptsContainer("array")
	config.Var(k, "runtimes",
		"the only runtimes that the pool's workers offer; by default, a pool beside one of class python or dask "+
			"does not offer python", runtimeNames, &p.Runtimes).OrElse("cluster.runtimes")
	config.Map(k, "config", "configuration of the pool's worker class, merged over its config under plugins.worker; "+
		"for a list of classes, keyed by their names", config.Any, &p.Config)
	config.Map(k, "secrets", secretsDescription("config"), config.Any, &p.secrets)
	config.Var(k, "version",
		"required version of the pool's worker class, such as 1.2.0 or 1.2; selects among multiple installed files; "+
			"for a list of classes, keyed by their names", classVersions, &p.Version).AcceptsContainer("object")

	config.Var(k, "n-workers", "initial number of workers", workerCount, &p.Workers).
		Accepts(countSchema()).OrElse("cluster.n-workers")
	k.Int("threads-per-worker", "number of tasks each worker runs concurrently", &p.Threads).
		OrElse("cluster.threads-per-worker").AtLeast(1)
	config.Var(k, "memory-limit", "memory limit per worker, in the same format as cluster.memory-limit", memoryLimit,
		&p.MemoryLimit).OrElse("cluster.memory-limit").Null("0")
	config.Map(k, "resources", "resource amounts per worker, by name, such as GPU: 2", resourceAmount, &p.Resources).
		CaseSensitive().OrElse("distributed.worker.resources")

	config.Var(k, "time-limit",
		"how long each worker may run before it is replaced, such as 4h, or 04:00:00 as in Slurm; 0 for no limit",
		p.readTimeLimit, &p.TimeLimit).
		Accepts(acceptsTimeLimit()).AtLeast(0)
	p.adapt.keys(k, "adapt", "cluster.adapt")
}

// keys adds the adaptive scaling keys under name. Unset keys inherit from the keys under other.
func (a *adaptSettings) keys(k *config.Keys, name, other string) {
	o := &a.options
	key := name + "."
	inherited := []*config.Key{
		k.Int(key+"minimum", "minimum number of workers", &o.Minimum).AtLeast(0),
		config.Var(k, key+"maximum", "maximum number of workers; inf for no limit", workerLimit, &o.Maximum).
			Accepts(config.AcceptsNumber()),
		k.Duration(key+"interval", "time between scaling decisions", &o.Interval).Positive(""),
		k.Duration(key+"target-duration", "target time for finishing the current work", &o.TargetDuration).Positive(""),
		k.Int(key+"wait-count", "number of consecutive decisions that must find a worker unneeded before it is retired",
			&o.WaitCount).AtLeast(1),
	}

	amounts := []*config.Key{
		k.Int(key+"minimum-cores", "minimum total number of threads across all workers", &o.MinimumCores).AtLeast(0),
		k.Int(key+"maximum-cores", "maximum total number of threads across all workers", &o.MaximumCores).AtLeast(1),
		k.Bytes(key+"minimum-memory", "minimum total memory across all workers", &o.MinimumMemory),
		k.Bytes(key+"maximum-memory", "maximum total memory across all workers", &o.MaximumMemory).AtLeast(1),
	}

	if other == daskAdaptive { // Dask has no such keys
		for _, a := range amounts {
			a.Default(nil)
		}
	} else {
		inherited = append(inherited, amounts...)
	}

	for _, i := range inherited {
		i.OrElseIn(other)
	}

	config.Var(k, key+"enabled", "enable adaptive scaling; if not set, true when any other adapt key is set",
		optionalBool, &a.enabled).Default(nil)
	k.Short(name, "adaptive scaling; 1:10 is short for minimum: 1 and maximum: 10, and false turns it off", adaptRange)
}

// workerLimit parses a maximum number of workers. It returns 0 for inf, meaning no limit.
func workerLimit(v any) (int, error) {
	if f, err := config.Number(v); err == nil && math.IsInf(f, 1) {
		return 0, nil
	}

	n, err := config.Int(v)
	if err == nil && n < 1 {
		err = config.Advice("must be at least 1, or inf for no limit")
	}
	return n, err
}

// adaptRange parses the shorthand for the adaptive scaling keys: a range such as 1:10,
// true or false.
func adaptRange(v any) (map[string]any, error) {
	if _, ok := v.(map[string]any); ok {
		return map[string]any{"enabled": true}, nil // {}
	}
	if on, err := config.Bool(v); err == nil {
		return map[string]any{"enabled": on}, nil
	}

	text, err := config.Text(v)
	first, last, isRange := strings.Cut(text, ":")
	if err != nil || !isRange {
		return nil, config.Advice("must be MINIMUM:MAXIMUM, such as 1:10, or 1: for no upper limit")
	}

	m := map[string]any{"enabled": true, "minimum": 0, "maximum": math.Inf(1)}
	if minimum := strings.TrimSpace(first); minimum != "" {
		m["minimum"] = minimum
	}
	if maximum := strings.TrimSpace(last); maximum != "" {
		m["maximum"] = maximum
	}

	return m, nil
}

// setPools sets the adaptive scaling and pool options.
func (s *Settings) setPools() error {
	o := &s.Options
	adapt, err := s.adapt.choose("cluster.adapt", s.loaded, nil, o.Workers)
	errs := []error{err, s.checkPoolFlags()}

	if len(s.pools) == 0 {
		o.Adapt = adapt
	}

	for _, name := range slices.Sorted(maps.Keys(s.pools)) {
		p := s.pools[name]
		key := "pools." + name
		p.Adapt, err = p.adapt.choose(key+".adapt", s.loaded, adapt, p.Workers)
		errs = append(errs, err)
		p.Config, err = s.withSecrets(p.Config, key+".config", p.secrets, key+".secrets")
		errs = append(errs, err)
		o.Pools = append(o.Pools, p.PoolOptions)
	}

	return errors.Join(errs...)
}

// checkPoolFlags rejects flags that would have no effect because every pool overrides them.
func (s *Settings) checkPoolFlags() error {
	if s.sources.FlagKeys["n-workers"] == "" { // the flags of `gdask worker` are for workers outside the pools
		return nil
	}
	return errors.Join(s.overriddenByPools(s.loaded.IsSetByFlag)...)
}

// PoolNotes returns the likely mistakes in the pools' keys, for launchers that start pools.
func (s *Settings) PoolNotes() []error {
	notes := s.TimeLimitNotes()
	for _, note := range s.overriddenByPools(s.loaded.IsSetByVariable) {
		notes = append(notes, s.Explain(note))
	}
	return notes
}

// UnsetInherited unsets the pools' options that come from the cluster's keys, so that they follow
// later changes to the cluster's options.
func (s *Settings) UnsetInherited() {
	for i := range s.Options.Pools {
		p := &s.Options.Pools[i]
		for key, unset := range map[string]func(){
			"n-workers":          func() { p.Workers = 0 },
			"threads-per-worker": func() { p.Threads = 0 },
			"memory-limit":       func() { p.MemoryLimit = "" },
			"manager":            func() { p.Manager = "" },
			"worker-class":       func() { p.WorkerClass = "" },
			"resources":          func() { p.Resources = nil },
			"runtimes":           func() { p.Runtimes = nil },
		} {
			if !s.loaded.IsSet("pools." + p.Name + "." + key) {
				unset()
			}
		}
	}
}

// InheritAdapt gives a program's Options.Adapt to the pools that have no adapt keys. With pools,
// the configuration leaves that option nil.
func (s *Settings) InheritAdapt() {
	o := &s.Options
	for i, p := range o.Pools {
		configured := s.pools[p.Name]
		isUnchanged := configured != nil && p.Adapt == configured.Adapt
		if o.Adapt != nil && isUnchanged && !s.loaded.IsSet("pools."+p.Name+".adapt") {
			o.Pools[i].Adapt = o.Adapt
		}
	}
}

// overriddenByPools returns an error for each of the cluster's keys that isSet and that every pool overrides.
func (s *Settings) overriddenByPools(isSet func(key string) bool) []error {
	inherited := []struct{ ofPool, ofCluster string }{
		{"n-workers", "cluster.n-workers"},
		{"threads-per-worker", "cluster.threads-per-worker"},
		{"memory-limit", "cluster.memory-limit"},
		{"adapt", "cluster.adapt"},
		{"manager", "cluster.manager"},
		{"worker-class", "worker-class"},
		{"resources", "distributed.worker.resources"},
		{"runtimes", "cluster.runtimes"},
	}

	var errs []error
	for _, k := range inherited {
		pools := slices.Sorted(maps.Keys(s.pools))
		takesFlag := func(pool string) bool { return !s.loaded.IsSet("pools." + pool + "." + k.ofPool) }
		if len(pools) > 0 && isSet(k.ofCluster) && !slices.ContainsFunc(pools, takesFlag) {
			errs = append(errs, field.Errorf("%s has no effect because every pool overrides it; remove it or change %s",
				field.Name(k.ofCluster), field.Name("pools."+pools[0]+"."+k.ofPool)))
		}
	}

	return errs
}

// choose returns the adaptive scaling options under key, or nil if adaptive scaling is
// off. A pool that sets none of these keys follows the cluster. workers is the initial
// number of workers.
func (a *adaptSettings) choose(
	key string, l *config.Loaded, clusterAdapt *scaling.Adaptive, workers int,
) (*scaling.Adaptive, error) {
	on := clusterAdapt != nil || l.IsSet(key)
	if a.enabled != nil {
		on = *a.enabled
	}
	if !on {
		return nil, nil
	}

	o := a.options
	limits := []struct {
		name      string
		low, high int64
	}{
		{"", int64(o.Minimum), int64(o.Maximum)},
		{"-cores", int64(o.MinimumCores), int64(o.MaximumCores)},
		{"-memory", o.MinimumMemory, o.MaximumMemory},
	}
	for _, limit := range limits {
		if limit.high > 0 && limit.low > limit.high {
			minimum := key + ".minimum" + limit.name
			maximum := key + ".maximum" + limit.name
			if l.IsSetByFlag(minimum) && l.IsSetByFlag(maximum) {
				return nil, field.Errorf("%s is %d:%d, but the minimum must come first; use %d:%d", field.Name(minimum),
					limit.low, limit.high, limit.high, limit.low)
			}

			return nil, field.Errorf("%s (%d) must not exceed %s (%d)",
				limitKey(l, key, ".minimum"+limit.name), limit.low,
				limitKey(l, key, ".maximum"+limit.name), limit.high)
		}
	}

	// A pool may inherit the cluster's worker count, which does not have to fit the
	// pool's limits.
	if n := strings.TrimSuffix(key, "adapt") + "n-workers"; l.IsSet(n) && o.Maximum > 0 && workers > o.Maximum {
		return nil, field.Errorf("%s (%d) must not exceed %s (%d)",
			field.Name(n), workers, limitKey(l, key, ".maximum"), o.Maximum)
	}

	return &o, nil
}

// limitKey returns the key that supplied an adaptive scaling limit: the pool's, the
// cluster's or Dask's.
func limitKey(l *config.Loaded, key, limit string) field.Name {
	for _, place := range []string{key, "cluster.adapt", daskAdaptive} {
		if l.IsSet(place + limit) {
			return field.Name(place + limit)
		}
	}
	return field.Name(key + limit)
}

// HasRemoteWorkers reports whether some workers run on other machines.
func (s *Settings) HasRemoteWorkers() bool {
	o := &s.Options
	if len(o.Pools) == 0 {
		return !cluster.StartsHere(o.Manager)
	}
	return slices.ContainsFunc(o.Pools, func(p cluster.PoolOptions) bool {
		return !cluster.StartsHere(cmp.Or(p.Manager, o.Manager))
	})
}
