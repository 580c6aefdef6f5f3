package settings

import (
	"context"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/cluster"
	scheduleroptions "github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// A file that a Python program has not named was probably written for the gdask command. It applies, except that the
// program always has a worker for its tasks, as it would with Dask.

const (
	pythonRuntime = "python"
	needsWorker   = "the program would have no Python worker; to apply it anyway, pass the file as config="
)

// keepPythonWorker sets aside the keys that would leave the program without a Python worker.
func (p *pythonResolver) keepPythonWorker(ctx context.Context) {
	o := &p.Options
	switch {
	case !p.hasPools():
	case len(p.result.PythonPools) > 0:
		p.keepPythonPool()
		return
	case !p.allowsPython(ctx, o.WorkerClass): // the class may be a sandbox, so no worker may do without it
		p.warn("%s runs no Python tasks, so this program's will wait; pass worker_class to use another", field.Name("worker-class"))
		return
	case o.Send != "": // only the command can send, and it starts the file's pools
		p.result.Overrides["pools.for-python"] = map[string]any{"n-workers": 1, "adapt": false, "runtimes": pythonRuntime}
		p.warn("adding a pool to %s, because %s", field.Name("pools"), needsWorker)
		return
	default:
		p.ignore(Unsupported{Keys: []string{"pools"}, Reason: needsWorker})
		o.Pools = nil
	}

	if len(o.Worker.Runtimes) > 0 && !slices.Contains(o.Worker.Runtimes, pythonRuntime) && p.allowsPython(ctx, o.WorkerClass) {
		o.Worker.Runtimes = append(o.Worker.Runtimes, pythonRuntime)
		p.result.Overrides["cluster.runtimes"] = o.Worker.Runtimes
		p.warn("adding python to %s, because %s", field.Name("cluster.runtimes"), needsWorker)
	}
	if o.Workers == cluster.NoWorkers && !p.passes("n_workers") && p.sets("cluster.n-workers") {
		p.ignore(Unsupported{Keys: []string{"cluster.n-workers"}, Reason: needsWorker})
		p.result.Overrides["cluster.n-workers"] = 1
		o.Workers = 0
	}
	if mayBeEmpty(o.Adapt) && p.sets("cluster.adapt") {
		p.raiseMinimum("cluster.adapt")
		o.Adapt.Minimum = 1
	}
}

// keepPythonPool gives the first pool that can run Python a worker, unless one of them always has one.
func (p *pythonResolver) keepPythonPool() {
	resolved := p.Options
	_ = resolved.ResolvePools() // the command reports invalid pools
	pools := slices.DeleteFunc(resolved.Pools, func(pool cluster.PoolOptions) bool {
		return !slices.Contains(p.result.PythonPools, pool.Name)
	})

	// The pools inherit it themselves, but the program's keywords may still replace them.
	if p.Options.Workers == cluster.NoWorkers {
		p.dropped = append(p.dropped, "cluster.n-workers")
	}

	hasWorker := func(pool cluster.PoolOptions) bool {
		return pool.Workers != cluster.NoWorkers && !mayBeEmpty(pool.Adapt)
	}
	if slices.ContainsFunc(pools, hasWorker) {
		return
	}

	key := "pools." + pools[0].Name
	if pools[0].Workers == cluster.NoWorkers {
		p.result.Overrides[key+".n-workers"] = 1
		p.warn("starting one worker in pool %s despite %s, because %s",
			pools[0].Name, field.Name(p.firstSetKey(key+".n-workers", "cluster.n-workers")), needsWorker)
	}
	if mayBeEmpty(pools[0].Adapt) {
		p.raiseMinimum(key + ".adapt")
	}
}

func mayBeEmpty(a *scaling.Adaptive) bool {
	return a != nil && a.Minimum == 0 && a.MinimumCores == 0 && a.MinimumMemory == 0
}

func (p *pythonResolver) raiseMinimum(section string) {
	p.result.Overrides[section+".minimum"] = 1
	p.warn("raising the minimum of %s to 1, because %s", field.Name(p.firstSetKey(section, "cluster.adapt")), needsWorker)
}

func (p *pythonResolver) warn(format string, args ...any) {
	p.result.Ignored = append(p.result.Ignored, p.Explain(field.Errorf(format, args...)).Error())
}

// pythonPools returns the names of the pools whose workers offer Python.
func (p *pythonResolver) pythonPools(ctx context.Context) (names []string) {
	o := p.Options
	_ = o.ResolvePools() // the command reports invalid pools

	isDedicated := func(pool cluster.PoolOptions) bool {
		classes := plugins.SplitClasses(pool.WorkerClass)
		return slices.Contains([]string{worker.Python, worker.Dask}, classes[len(classes)-1])
	}
	isOptIn := slices.ContainsFunc(o.Pools, isDedicated) || o.Scheduler.Programs.Senders == scheduleroptions.Nobody

	for _, pool := range o.Pools {
		offers := slices.Contains(pool.Runtimes, pythonRuntime)
		if len(pool.Runtimes) == 0 {
			offers = isDedicated(pool) || strings.Contains(pool.WorkerClass, ".") || (!isOptIn && p.allowsPython(ctx, pool.WorkerClass))
		}
		if offers {
			names = append(names, pool.Name)
		}
	}
	return names
}

// allowsPython reports whether a class may run Python tasks. If it cannot be asked, its workers report why.
func (p *pythonResolver) allowsPython(ctx context.Context, class string) bool {
	if !cluster.HasCustomClass(class) {
		return true
	}

	host, err := cluster.NewHost(p.Options.Plugins)
	if err != nil {
		return true
	}
	defer func() { _ = host.Close(ctx) }()

	d, err := host.DescribeClass(ctx, class)
	return err != nil || len(d.Runtimes) == 0 || slices.Contains(d.Runtimes, pythonRuntime)
}
