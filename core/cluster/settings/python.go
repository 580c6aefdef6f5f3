package settings

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/machine"
	dashboard "github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/comm"
)

// PythonOptions tells Python's LocalCluster and SubprocessCluster what the configuration asks for;
// see sdk/python/gdask/_clusters/configuration.py. They run `gdask scheduler` and `gdask worker`, which apply
// most keys themselves. The others would be hidden by the defaults that Dask computes.
type PythonOptions struct {
	Class           string   `json:"class"`
	Admission       string   `json:"admission"`
	Runtimes        []string `json:"runtimes,omitempty"`
	HasWorkerConfig bool     `json:"has_worker_config"`

	// Keywords holds defaults for the keyword arguments of LocalCluster.
	Keywords map[string]any `json:"keywords"`

	// Adapt holds the arguments for Dask's adapt method, if a cluster without pools scales adaptively.
	Adapt map[string]any `json:"adapt,omitempty"`

	// PoolKeys are set, and apply only if Go starts the workers, as it does for gdask.Cluster.
	PoolKeys []string `json:"pool_keys,omitempty"`

	// PythonPools names the pools that can run Python tasks.
	PythonPools []string `json:"python_pools,omitempty"`

	// AllowsPool means that the scheduler's process may run the workers of a cluster without PoolKeys as a single pool.
	AllowsPool bool `json:"allows_pool,omitempty"`

	// Overrides has values, by key, that replace the files' values; see unnamedfiles.go.
	Overrides map[string]any `json:"overrides,omitempty"`

	// Snapshot has the files that all of this was resolved from. The command sets it.
	Snapshot *config.Snapshot `json:"snapshot,omitempty"`

	// ManagerKeys are set, and do not apply to Dask's own cluster managers, such as SSHCluster.
	ManagerKeys []string `json:"manager_keys,omitempty"`

	// WorkerKeys are set, and apply only to gdask's workers.
	WorkerKeys []string `json:"worker_keys,omitempty"`

	// Ignored has the warnings that only these classes need. Warnings apply to gdask.Cluster too.
	Ignored  []string `json:"ignored,omitempty"`
	Warnings []string `json:"warnings,omitempty"`

	// Problem says why the configuration is invalid. The scheduler reports it again when it starts.
	Problem string `json:"problem,omitempty"`
}

var (
	// WithoutHiddenOutput is for the clusters of Python programs.
	WithoutHiddenOutput = Unsupported{
		Keys:   []string{"plugins.hide-output"},
		Reason: "Python tasks print directly to their program's output; to hide that, run the program with `gdask run`",
	}

	// withoutOtherMachines includes the sizes, since a hundred large workers would overload this machine.
	withoutOtherMachines = Unsupported{
		Keys: []string{
			"pools", "cluster.manager", "cluster.adapt", "cluster.n-workers", "cluster.threads-per-worker", "cluster.memory-limit",
			"cluster.host", "cluster.ip", "cluster.interface", "cluster.contact-address",
		},
		Reason: "this class starts no workers on other machines; use gdask.Cluster",
	}

	// withFixedNumber keeps Dask's meaning of n_workers, which as a flag is the initial size of each pool.
	withFixedNumber = Unsupported{
		Keys:   []string{"pools", "cluster.adapt"},
		Reason: "n_workers asks for that many identical workers, without the pools' classes; remove it, or use gdask.Cluster",
	}

	protocolKeys   = []string{"protocol", "distributed.comm.default-scheme"}
	workerSections = []string{
		"distributed.worker", "distributed.nanny", "worker-config", "worker-secrets", "temporary-directory", "cluster.local-directory",
		"cluster.death-timeout", "cluster.runtimes", "cluster.shared-memory", "cluster.worker-dashboard-address", "cluster.dashboard",
	}

	pythonLogLevels = map[string]int{"trace": 10, "debug": 10, "info": 20, "warn": 30, "error": 40, "off": 50}
)

// ForPython returns the options for a program that has passed the named keyword arguments. loadErr
// is the error from [Load].
func (s *Settings) ForPython(ctx context.Context, given []string, loadErr error) PythonOptions {
	p := pythonResolver{Settings: s, given: given, result: PythonOptions{
		Class:     cluster.WorkerClass(s.Options.WorkerClass),
		Admission: strings.Join(s.Options.Admission, ","),
		Keywords:  map[string]any{},
		Overrides: map[string]any{},
	}}

	err := loadErr
	if err == nil {
		err = p.resolve(ctx)
	}
	if err != nil {
		p.result.Problem = s.Explain(err).Error()
	}
	return p.result
}

type pythonResolver struct {
	*Settings
	given   []string // the program's keywords
	dropped []string // keys that result.Ignored names
	result  PythonOptions
}

// sets reports whether the configuration sets any of the keys, other than the ignored ones.
func (p *pythonResolver) sets(keys ...string) bool {
	return len(excludeKeys(p.dropped, p.ownKeys(keys...))) > 0
}

func (p *pythonResolver) hasPools() bool { return p.sets("pools") }

// passes reports whether the program has passed any of the keywords.
func (p *pythonResolver) passes(keywords ...string) bool {
	return slices.ContainsFunc(keywords, func(name string) bool { return slices.Contains(p.given, name) })
}

func (p *pythonResolver) ignore(group Unsupported) {
	p.dropped = append(p.dropped, group.Keys...)
	for _, warning := range p.ignored(group) {
		p.result.Ignored = append(p.result.Ignored, warning.Error())
	}
}

func (p *pythonResolver) resolve(ctx context.Context) error {
	o := &p.Options
	switch {
	case p.HasRemoteWorkers():
		p.ignore(withoutOtherMachines)
	case p.passes("n_workers") && o.Send == "":
		p.ignore(withFixedNumber)
	case len(o.Pools) > 0:
		p.result.PythonPools = p.pythonPools(ctx)
	}
	if !p.passes("config") {
		p.keepPythonWorker(ctx)
	}
	if !p.HasRemoteWorkers() && (p.hasPools() || o.Send != "") {
		p.result.PoolKeys = p.ownKeys("pools", "cluster.adapt", "cluster.send")
	}
	if p.sets("cluster.contact-address") {
		p.ignore(Unsupported{Keys: []string{"cluster.contact-address"}, Reason: "all workers run on this machine; remove it"})
	}

	for _, warning := range p.Warnings(WithoutJournal, WithoutHiddenOutput) {
		p.result.Warnings = append(p.result.Warnings, warning.Error())
	}
	for _, key := range p.loaded.OwnKeys() {
		if slices.ContainsFunc(workerSections, func(section string) bool { return isWithin(key, section) }) {
			p.result.WorkerKeys = append(p.result.WorkerKeys, key)
		}
	}

	p.result.ManagerKeys = p.ownKeys(WithoutPools.Keys...)
	p.result.AllowsPool = len(p.ownKeys("pools", "cluster.manager", "cluster.contact-address", "cluster.send",
		"distributed.scheduler.blocked-handlers", "distributed.worker.blocked-handlers", "distributed.nanny.blocked-handlers")) == 0
	p.result.Runtimes = o.Worker.Runtimes
	p.result.HasWorkerConfig = len(p.selected.Config)+len(p.selected.secrets) > 0
	p.setAdapt()
	return cmp.Or(p.setWorkers(), p.setAddresses(), p.setCertificates())
}

func (p *pythonResolver) setWorkers() (err error) {
	o := &p.Options
	keywords := p.result.Keywords
	if p.sets("cluster.name") {
		keywords["name"] = o.Name
	}
	if p.sets("log-level") {
		keywords["silence_logs"] = pythonLogLevels[p.LogLevel]
	}

	if p.sets("cluster.n-workers") {
		keywords["n_workers"] = max(o.Workers, 0)
	}
	if p.sets("cluster.threads-per-worker") {
		keywords["threads_per_worker"] = o.Threads
	}
	if p.sets("cluster.processes") && !p.passes("worker_class") { // otherwise the class decides
		keywords["processes"] = o.Processes
	}
	if p.sets("cluster.memory-limit") && !strings.EqualFold(o.MemoryLimit, "auto") {
		keywords["memory_limit"], _, err = machine.MemoryLimit(o.MemoryLimit, 1, machine.LocalCapacity())
	}
	return err
}

func (p *pythonResolver) setAdapt() {
	a := p.Options.Adapt
	if a == nil || !p.sets("cluster.adapt") || len(p.result.PoolKeys) > 0 {
		return
	}

	// Dask would give the whole machine to each worker of a cluster that starts empty.
	pools, err := p.withProtocol().PlannedPools()
	if err != nil { // neither the scheduler nor a worker would report it
		p.ignore(Unsupported{Keys: []string{"cluster.adapt"}, Reason: p.Explain(err).Error()})
		return
	}

	p.result.Keywords["n_workers"] = pools[0].Target
	p.result.Keywords["threads_per_worker"] = pools[0].Threads
	p.result.Keywords["memory_limit"] = pools[0].MemoryLimit

	p.result.Adapt = map[string]any{
		"minimum": a.Minimum, "minimum_cores": a.MinimumCores, "minimum_memory": a.MinimumMemory,
		"maximum": a.Maximum, "maximum_cores": a.MaximumCores, "maximum_memory": a.MaximumMemory,
		"interval": a.Interval.Seconds(), "target_duration": a.TargetDuration.Seconds(), "wait_count": a.WaitCount,
	}
}

func (p *pythonResolver) setAddresses() error {
	scheduler, err := p.withProtocol().SchedulerOptions()
	if err != nil {
		return err
	}

	address := scheduler.Listen[0]
	scheme, rest := comm.Split(address, "")
	if scheme == "unix" || scheme == "inproc" {
		p.ignore(Unsupported{
			Keys:   append([]string{"cluster.host"}, protocolKeys...),
			Reason: "only Go programs can use " + scheme + "; use tcp, tls, ws, wss or a comm plugin",
		})
	}

	host, port, err := comm.SplitHostPort(address, 0)
	if err != nil { // a comm plugin defines its own addresses
		host = rest
	}

	keywords := p.result.Keywords
	setsHost := p.sets("cluster.host", "cluster.ip", "cluster.interface") && !p.passes("host", "ip", "interface")
	if setsHost && p.Options.Interface != "" {
		keywords["interface"] = p.Options.Interface
	} else if setsHost {
		keywords["host"] = host
	}

	// Python would derive the protocol and the dashboard's host from the host, which the command does not.
	isOverruled := p.passes("protocol") || (p.passes("security") && scheme == "tcp")
	if (setsHost || p.sets(protocolKeys...) || p.sets("distributed.comm.require-encryption")) && !isOverruled {
		keywords["protocol"] = scheme
	}
	if setsHost || p.sets("cluster.dashboard-address", "cluster.diagnostics-port") {
		complete, _ := dashboard.CompleteDashboardAddress(scheduler.DashboardAddress) // its key has checked it
		keywords["dashboard_address"] = cmp.Or(complete, "none")
	}

	if port != 0 && !p.passes("scheduler_port") {
		keywords["scheduler_port"] = port
		if inUse(address) { // a program may run next to the cluster for which the file was written
			keywords["scheduler_port"] = 0
			p.ignore(Unsupported{
				Keys:   []string{p.firstSetKey("cluster.scheduler-port", "cluster.host")},
				Reason: address + " is in use; the scheduler listens on a free port instead",
			})
		}
	}
	return nil
}

func (p *pythonResolver) setCertificates() error {
	if !p.sets("security", "distributed.comm.tls") {
		return nil
	}

	o, err := p.ClusterOptions()
	if err == nil && o.Security.HasCertificates() {
		p.result.Keywords["security"] = o.Security.WithAbsolutePaths()
	}
	return err
}
