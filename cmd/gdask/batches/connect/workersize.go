package connect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/builtin/all"
	"github.com/gdask/gdask/builtin/cluster/kubernetes"
	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/builtin/cluster/ssh"
	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/worker"
)

// needs holds the options of a batch that change its workers, other than threads and memory.
type needs struct {
	Partition, Account string
	TaskTime           time.Duration
	Jobs               int
	GPUs               int      // per Slurm job
	Devices            []string // the GPUs of a local worker
}

func usagef(format string, args ...any) error {
	return &operate.Error{Code: operate.ExitUsage, Err: fmt.Errorf(format, args...)}
}

// setNeeds records what the configured pools lack for a batch with options o.
func (l *launch) setNeeds(ctx context.Context, configured cluster.LocalOptions, o *batch.Options) error {
	if err := configured.ResolvePools(); err != nil {
		return err
	}

	r := &o.Request
	usesSlurm := false
	declaresGPUs := false
	for _, p := range configured.Pools {
		usesSlurm = usesSlurm || p.Manager == slurm.Name
		declaresGPUs = declaresGPUs || p.Resources[gpus.Resource] > 0
		if r.WorkerClass != "" && !strings.EqualFold(p.WorkerClass, cluster.WorkerClass(r.WorkerClass)) {
			return usagef("--worker-class is %s, but the configuration gives pool %q the class %s; remove one of them",
				r.WorkerClass, p.Name, p.WorkerClass)
		}
	}

	// The request reaches only the built-in manager, in the cluster's process.
	manager := configured.Plugins.Managers[slurm.Name]
	usesSlurm = usesSlurm && manager.Run == "" && !manager.Override
	if !usesSlurm && (r.Partition+r.Account != "" || len(r.Sbatch) > 0) {
		return usagef("--partition, --account and --sbatch apply only to the built-in Slurm manager; " +
			"add --cluster slurm, or remove them")
	}

	request := slurm.Request{Partition: r.Partition, Account: r.Account, Options: r.Sbatch}
	if err := request.CheckOptions(l.ForJobScripts); err != nil {
		return usagef("invalid --sbatch: %w", err)
	}
	if l.ForJobScripts {
		return nil
	}

	count := int(math.Ceil(o.Resources[gpus.Resource]))
	if usesSlurm {
		l.Needs = needs{Partition: r.Partition, Account: r.Account, TaskTime: o.TimeLimit}
		if r.GPUs > 0 || !declaresGPUs {
			l.Needs.GPUs = count
		}
	}

	if configured.Pools[0].Manager == slurm.AllocationName && count > 0 && !declaresGPUs {
		l.Needs.GPUs = slurm.AllocatedGPUs(ctx, l.getenv)
		if l.Needs.GPUs < count {
			return usagef("a task needs %s, but this Slurm job has %d per node; request them with --gpus-per-node",
				units.Count(count, "GPU"), l.Needs.GPUs)
		}

		nodes := max(slurm.AllocatedNodes(l.getenv), 1)
		perNode := max((configured.Pools[0].Workers+nodes-1)/nodes, 1)
		l.Needs.GPUs = max(l.Needs.GPUs/perNode, count)
	}

	// A plugin's class may declare GPUs itself, which a number for its pool would override.
	hasPlugin := slices.ContainsFunc(configured.Pools, func(p cluster.PoolOptions) bool {
		return cluster.HasCustomClass(p.WorkerClass) || p.WorkerClass == worker.Dask
	})
	if !l.Remote && count > 0 && !declaresGPUs && (r.GPUs > 0 || !hasPlugin) {
		l.Needs.Devices = gpus.Visible(l.Environ)
		if r.GPUs > len(l.Needs.Devices) {
			return usagef("--gpus is %d, but CUDA_VISIBLE_DEVICES or nvidia-smi shows %s on this machine; "+
				"lower --gpus, or use --cluster slurm", r.GPUs, units.Count(len(l.Needs.Devices), "GPU"))
		}
	}

	// Local batches share one worker, unless -j asks for more than it has.
	threads := max(o.Threads, 1)
	p := &configured.Pools[0]
	if l.Remote || r.Jobs*threads > cmp.Or(p.Threads*max(p.Workers, 1), machine.LocalCapacity().Cores) {
		l.Needs.Jobs = r.Jobs
		l.Threads = threads
	}
	if l.Remote {
		l.Memory = o.Memory
		l.dropMetNeeds(configured.Pools)
	}
	return nil
}

// sizeOption matches the sbatch options that can make a job smaller than its pool says.
var sizeOption = lazyregexp.New(`[\s"\[:](--(mem|time|cpus)|-[ct] ?\d)`)

// dropMetNeeds forgets the sizes that would change no pool, so that more batches share workers.
func (l *launch) dropMetNeeds(pools []cluster.PoolOptions) {
	if sizeOption().MatchString(fmt.Sprint(l.Values, l.Sbatch)) {
		return
	}

	suffices := func(have, need int64) bool { return have >= need || (have > 0 && len(pools) > 1) }
	hasThreads := true
	hasMemory := true
	hasTime := true
	for _, p := range pools {
		if p.Manager == ssh.Name || p.Manager == slurm.AllocationName || cluster.StartsHere(p.Manager) {
			continue
		}

		memory, _ := units.ParseBytes(p.MemoryLimit) // may be "auto"
		hasThreads = hasThreads && suffices(int64(p.Threads), int64(l.Threads))
		hasMemory = hasMemory && suffices(memory, l.Memory)
		hasTime = hasTime && state.UsableLifetime(p.TimeLimit) >= l.Needs.TaskTime
	}

	if hasThreads && (l.Needs.Jobs == 0 || pools[0].Manager != slurm.AllocationName) { // there, -j sets the threads
		l.Threads = 1
	}
	if hasMemory {
		l.Memory = 0
	}
	if hasTime {
		l.Needs.TaskTime = 0
	}
}

// clusterOptions returns the options of the group's pools, and the settings that explain their errors.
func (l *launch) clusterOptions(dir string) (o cluster.LocalOptions, s *settings.Settings, err error) {
	// The manager may have come from a file in the user's configuration directory, which is not stored.
	pinned := []string{"GDASK_CLUSTER__MANAGER=" + l.Values["cluster.manager"]}
	if s, err = l.load(pinned); err != nil {
		return o, nil, err
	}
	if l.Remote && !s.HasRemoteWorkers() {
		return o, nil, errNoLongerRemote
	}
	if s, err = l.load(append(l.defaults(s, dir), pinned...)); err != nil {
		return o, nil, err
	}

	if o, err = s.ClusterOptions(); err == nil {
		err = o.ResolvePools()
	}
	if err != nil {
		return o, nil, s.Explain(err)
	}

	devices := l.addGPUs(o.Pools)
	for i := range o.Pools {
		if p := &o.Pools[i]; p.Manager == slurm.Name && p.TimeLimit == 0 {
			p.TimeLimit = l.JobTime
		}
	}
	if len(o.Pools) == 1 && l.Group != "" {
		l.enlarge(&o.Pools[0])
	}

	if !l.Plain {
		l.setContext(&o.Plugins, devices)
	}
	return o, s, nil
}

// addGPUs declares the GPUs of the pools that have some, or else of the first that can get them. It
// returns the number of devices per worker, by pool.
func (l *launch) addGPUs(pools []cluster.PoolOptions) map[string]int {
	count := max(l.Needs.GPUs, len(l.Needs.Devices))
	if count == 0 {
		return nil
	}

	devices := map[string]int{}
	for _, p := range pools {
		if n := p.Resources[gpus.Resource]; n > 0 {
			devices[p.Name] = int(math.Ceil(n))
		}
	}
	if len(devices) > 0 {
		return devices
	}

	first := slices.IndexFunc(pools, func(p cluster.PoolOptions) bool { return p.Manager == slurm.Name })
	p := &pools[max(first, 0)]
	resources := map[string]float64{}
	maps.Copy(resources, p.Resources)
	resources[gpus.Resource] = float64(count)
	p.Resources = resources
	return map[string]int{p.Name: count}
}

// enlarge raises the limits of a group's only pool to what its batches need.
func (l *launch) enlarge(p *cluster.PoolOptions) {
	jobs := l.Needs.Jobs
	adapt := *cmp.Or(p.Adapt, &scaling.Adaptive{Minimum: max(p.Workers, 0), Maximum: max(p.Workers, 1)})
	adapt.TargetDuration = time.Millisecond // -j applies however short the tasks are

	if !l.Remote && jobs > 0 { // a worker for each of the batches that run at the same time
		adapt.Minimum = 1
		adapt.Maximum = defaultJobs
		p.Adapt = &adapt
		p.Workers = 1
		p.Threads = jobs * l.Threads
		if p.MemoryLimit == "auto" {
			p.MemoryLimit = strconv.FormatInt(machine.LocalCapacity().Memory, 10)
		}
		if len(p.Resources) > 0 { // further workers would multiply them
			adapt.Maximum = 1
		}
	}
	if p.Manager == slurm.AllocationName && jobs > 0 && p.Workers > 0 {
		p.Threads = (jobs + p.Workers - 1) / p.Workers * l.Threads
	}
	if !l.Remote || p.Manager == ssh.Name || p.Manager == slurm.AllocationName {
		return
	}

	if p.Threads > 0 {
		p.Threads = max(p.Threads, l.Threads)
	}
	if limit, err := units.ParseBytes(p.MemoryLimit); err == nil && limit > 1 && limit < l.Memory {
		p.MemoryLimit = strconv.FormatInt(l.Memory, 10)
	}
	if state.UsableLifetime(p.TimeLimit) < l.Needs.TaskTime {
		p.TimeLimit = l.JobTime
	}

	if jobs > 0 {
		p.Adapt = &adapt
		if adapt.Maximum > 0 { // the batch's limit keeps larger jobs from reaching this
			adapt.Maximum = max(adapt.Maximum, jobs)
		}
	}
}

func (l *launch) getenv(name string) (value string) {
	for _, entry := range withPrefixes(l.Environ, []string{name + "="}) {
		_, value, _ = strings.Cut(entry, "=")
	}
	return value
}

// setContext makes plugins and managers run with the submitter's environment and directory.
func (l *launch) setContext(s *plugins.Settings, devices map[string]int) {
	session := slices.DeleteFunc(os.Environ(), func(entry string) bool { return !isSessionVariable(entry) })

	// A later job may resume the batch, and has other devices.
	inOtherJob := schedulerfile.CurrentJob(os.Getenv) != schedulerfile.CurrentJob(l.getenv)
	if inOtherJob && !l.Remote {
		session = append(session, withPrefixes(os.Environ(), gpus.Variables)...)
	}

	submitted := slices.DeleteFunc(slices.Clone(l.Environ), func(entry string) bool {
		if socket, ok := strings.CutPrefix(entry, "SSH_AUTH_SOCK="); ok {
			_, err := os.Stat(socket)
			return err != nil
		}
		return isSessionVariable(entry) || ((l.Remote || inOtherJob) && hasAnyPrefix(entry, gpus.Variables))
	})
	s.Environ = process.FullEnvironment(withoutPrefixes(append(session, submitted...), []string{"GDASK_CONFIG="}), nil)

	// A group that projects share may outlive the directory of the first.
	if info, err := os.Stat(l.Directory); err == nil && info.IsDir() && l.NeedsDirectory {
		s.Directory = l.Directory
	}

	s.BuiltinManagers = all.Managers()
	for i, class := range s.BuiltinManagers {
		if class.Name() == slurm.Name {
			s.BuiltinManagers[i] = slurm.NewFor(slurm.Request{
				Environ:   s.Environ,
				Directory: l.Directory,
				Partition: l.Needs.Partition,
				Account:   l.Needs.Account,
				Options:   l.Sbatch,
				GPUs:      devices,
				Threads:   l.Threads,
				Memory:    l.Memory,
				TaskTime:  l.Needs.TaskTime,
				JobTime:   l.JobTime,
			})
		}
	}

	// These managers use the environment of their process.
	managers := map[string]plugins.ManagerSettings{}
	maps.Copy(managers, s.Managers)
	for _, name := range []string{ssh.Name, kubernetes.Name, slurm.AllocationName} {
		manager := managers[name]
		manager.Run = plugins.RunProcess
		managers[name] = manager
	}
	s.Managers = managers
}
