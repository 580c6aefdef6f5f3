package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/cluster/adaptive"
	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// subprocessManagerName names the manager that runs jobs as local processes.
const subprocessManagerName = "subprocess"

// poolSettings holds a pool's options with all defaults applied.
type poolSettings struct {
	PoolOptions
	poolIdentity

	owner        *pluginSet          // whose options and plugins it has; nil in a plan
	worker       worker.StartOptions // per-worker options, except name and scheduler address
	sharedMemory int64               // bytes split evenly among local workers; 0 with an explicit limit
	maximum      int                 // number of workers that fit in this machine's memory; 0 if unknown
	lifetime     time.Duration       // how long each worker runs; 0 if unlimited or unknown
	allCores     bool                // use one thread per core of the worker's machine

	// Set for the pools of Groups.
	group       string
	prefix      string // of Name
	listener    string // the scheduler's address for their jobs
	sharing     Sharing
	sharedAdapt *scaling.Adaptive // replaces the configured size; see joinFamily

	// Set by resolveClasses.
	classes  workerClasses       // the owner's, unless the pool has its own settings for its class
	runtimes map[string]string   // see state.WorkerPool
	redactor configjson.Redactor // for text from the pool's manager

	describeErr     error // why the class cannot be described on this machine; set by resolveClasses
	suggestsWorkers bool  // the class has worker.CapabilitySuggestsWorkers; set by resolveClasses

	version versions.Pool // as it began; set by nameVersions

	// Set by poolJournal.takeOver.
	id       string     // see clustermanager.Pool
	previous *savedPool // the pool before the restart; nil if there was none
}

// configuredName returns the pool's name without the group prefix.
func (s *poolSettings) configuredName() string {
	return strings.TrimPrefix(s.Name[len(s.prefix):], "-")
}

// limits returns the worker size and count limit for adaptive scaling.
func (s *poolSettings) limits() adaptive.Worker {
	w := adaptive.Worker{Threads: s.worker.NThreads, Memory: s.worker.MemoryLimit, Maximum: pool.MaxWorkers}
	if s.maximum > 0 {
		w.Maximum = min(s.maximum, pool.MaxWorkers)
	}
	return w
}

// size returns the settings needed to convert a target to a worker count.
func (s *poolSettings) size() pool.Settings {
	return pool.Settings{Name: s.Name, Threads: s.worker.NThreads, Memory: s.worker.MemoryLimit, Maximum: s.maximum}
}

// knownThreads returns the number of threads per worker, or 0 if it depends on the
// worker's machine.
func (s *poolSettings) knownThreads() int {
	if s.allCores {
		return 0
	}
	return s.worker.NThreads
}

// field returns the name of a pool option for use in errors. The unnamed pool uses the
// cluster's option names.
func (s *PoolOptions) field(name field.Name) field.Name {
	if s.Name == "" {
		return name
	}
	return field.Name("Pools["+s.Name+"].") + name
}

// within qualifies the option names in err with the pool's name.
func (s *PoolOptions) within(err error) error {
	if s.Name == "" {
		return err
	}
	return field.Within(field.Name("Pools["+s.Name+"]"), err)
}

// isLocal reports whether workers run in this process or as its children.
func (s *poolSettings) isLocal() bool { return s.Manager == localManagerName }

// isInProcess reports whether workers run in this process.
func (s *PoolOptions) isInProcess() bool {
	return s.Manager == localManagerName && s.WorkerClass == worker.Threadpool
}

// onThisMachine reports whether workers share this machine's cores and memory.
func (s *PoolOptions) onThisMachine() bool { return StartsHere(s.Manager) }

// StartsHere reports whether the named cluster manager starts workers on this machine. It
// returns true for "", the default manager.
func StartsHere(manager string) bool {
	return manager == "" || manager == localManagerName || manager == subprocessManagerName
}

var poolName = lazyregexp.New(`^[a-z][a-z0-9-]*$`)

// ResolvePools fills in the values that the pools inherit. If there are no pools, it adds the unnamed one.
func (o *LocalOptions) ResolvePools() (err error) {
	o.Pools, err = o.pools()
	return err
}

// pools returns each pool's options with inherited values filled in. Counts and limits
// may still be zero.
func (o *LocalOptions) pools() ([]PoolOptions, error) {
	pools := slices.Clone(o.Pools)
	if len(pools) == 0 {
		pools = []PoolOptions{{}}
	}

	var errs []error
	if o.Processes != nil && !*o.Processes && o.Manager != "" && o.Manager != localManagerName {
		errs = append(errs, field.Errorf("cluster: %s runs workers in this process, but %s is %q, which starts separate "+
			"processes; remove one of them",
			field.Name("Processes"), field.Name("Manager"), o.Manager))
	}

	names := map[string]bool{}
	for i := range pools {
		p := &pools[i]
		isResolvedDefault := len(pools) == 1 && p.Name == "" && p.Manager != "" && p.WorkerClass != ""
		if len(o.Pools) > 0 && !isResolvedDefault && !poolName().MatchString(p.Name) {
			return nil, field.Errorf("cluster: %s: invalid pool name; use lowercase letters, digits and hyphens, such as gpu",
				field.Name("Pools["+p.Name+"]"))
		}
		if names[p.Name] {
			return nil, fmt.Errorf("cluster: duplicate pool name %q", p.Name)
		}
		names[p.Name] = true

		p.Manager = cmp.Or(p.Manager, o.Manager, localManagerName)
		var err error
		p.WorkerClass, err = o.chooseClass(p)
		errs = append(errs, err)
		_, err = p.classList()
		errs = append(errs, err)

		if p.isInProcess() && len(p.Config) > 0 {
			errs = append(errs, field.Errorf("cluster: %s has no effect, because class %s takes no configuration; "+
				"remove it or set %s",
				p.field("Config"), p.WorkerClass, p.field("WorkerClass")))
		}

		p.Workers = cmp.Or(p.Workers, o.Workers)
		p.Threads = cmp.Or(p.Threads, o.Threads)
		p.MemoryLimit = cmp.Or(p.MemoryLimit, o.MemoryLimit)

		if p.Adapt == nil {
			p.Adapt = o.Adapt
		}
		if p.Manager == slurm.AllocationName && p.Workers == 0 && p.Adapt == nil {
			p.Workers = slurm.AllocatedNodes(os.Getenv)
		}
		if p.Resources == nil {
			p.Resources = o.Worker.Resources
		}
		if len(p.Runtimes) == 0 {
			p.Runtimes = o.Worker.Runtimes
		}
	}

	return pools, errors.Join(errs...)
}

// poolSettings returns the settings for each pool. start holds the options common to all
// workers.
func (o *LocalOptions) poolSettings(
	pools []PoolOptions, start worker.StartOptions, m machine.Capacity,
) ([]poolSettings, error) {
	// Resolve all counts first, since memory limits depend on the number of workers on this machine.
	settings := make([]poolSettings, len(pools))
	localWorkers := 0
	for i, p := range pools {
		allCores := p.Threads == 0 && !p.onThisMachine()
		if err := p.setCounts(m); err != nil {
			return nil, err
		}

		if p.onThisMachine() {
			localWorkers += max(p.Workers, 1)
			if p.Adapt != nil {
				localWorkers += max(p.Adapt.Maximum-max(p.Workers, 1), 0)
			}
		}

		if pools[i].Workers == 0 && p.Adapt != nil {
			p.Workers = p.Adapt.Minimum // more start when there is work
		}
		settings[i] = poolSettings{PoolOptions: p, worker: start, allCores: allCores}
	}

	for i := range settings {
		p := &settings[i]
		p.worker.Pool = p.Name
		p.worker.NThreads = p.Threads
		p.worker.Resources = p.Resources
		p.worker.Runtimes = p.Runtimes
		p.worker.Lifetime = p.TimeLimit
		p.lifetime = o.Plugins.Lifetime.Within(p.TimeLimit)

		capacity := m
		if !p.onThisMachine() {
			capacity.Memory = 0 // unknown
		}

		limit, lowered, err := machine.MemoryLimit(p.MemoryLimit, localWorkers, capacity)
		if err != nil {
			return nil, field.Errorf("cluster: %s: %w", p.field("MemoryLimit"), err)
		}
		if lowered {
			machine.WarnIfLowered(o.Logger, p.MemoryLimit, limit)
		}
		p.worker.MemoryLimit = limit
		p.divideMemory(m)

		if _, err := p.size().Workers(scaling.Target{Workers: p.Workers}); err != nil {
			return nil, field.Errorf("cluster: %s: %w", p.field("Workers"), err)
		}

		if p.Adapt != nil {
			if _, _, err := adaptive.Limits(*p.Adapt, p.limits()); err != nil {
				return nil, fmt.Errorf("cluster: %w", err)
			}

			// Named pools may inherit the cluster's worker count, which need not fit
			// their own limits.
			if maximum := p.Adapt.Maximum; maximum > 0 && o.Workers > maximum && len(o.Pools) == 0 {
				return nil, field.Errorf("cluster: %s (%d) exceeds %s (%d); lower the worker count or raise the maximum",
					field.Name("Workers"), o.Workers, field.Name("Adapt.Maximum"), maximum)
			}
		}
	}

	m.WarnIfOvercommitted(o.Logger, totalMemoryLimit(settings))
	return settings, nil
}

// setCounts resolves the worker and thread counts. An empty pool gets the thread count of
// a single-worker pool. The core count of remote machines is not known yet, so remote
// pools default to one worker, and scaling assumes one thread.
func (s *PoolOptions) setCounts(m machine.Capacity) error {
	cores := m.Cores
	if !s.onThisMachine() {
		cores = 1
	}

	workers := s.Workers
	empty := s.Workers == NoWorkers
	if empty {
		workers = 1
	}

	counts, err := machine.WorkersFor(cores, workers, s.Threads, !s.isInProcess())
	if err != nil {
		return fmt.Errorf("cluster: %w", s.within(err))
	}

	s.Workers = counts.Workers
	s.Threads = counts.Threads
	if empty {
		s.Workers = 0
	}
	return nil
}
