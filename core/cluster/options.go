package cluster

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

// NoWorkers is a value for Workers that starts a cluster with no workers. Use
// [LocalCluster.Scale] to add them later.
const NoWorkers = -1

// Values of [LocalOptions].Send.
const (
	SendCode        = "code"
	SendEnvironment = "environment"
)

// LocalOptions configures a cluster on this machine. The zero value derives the number of
// worker processes and threads from the number of usable cores. To take the options from a
// configuration file, see package clusterconfig.
type LocalOptions struct {
	// Name is the cluster's name. The default is 8 random hexadecimal digits.
	Name string

	// Workers is the initial number of workers, and Threads is the number of tasks that
	// each runs concurrently. Zero derives the value from the number of cores, including
	// on remote machines. Set Workers to [NoWorkers] to start an empty cluster.
	Workers, Threads int

	// WorkerClass is worker.Subprocess (the default), worker.Threadpool, worker.Python,
	// worker.Dask, the name of a plugin, or the import path of a Python class. The
	// built-in classes run tasks from Python clients, and all but worker.Dask, which
	// starts Dask's own workers, run this program's functions. worker.Threadpool workers
	// run in this process and pass values by reference. The Dask names Nanny and Worker
	// are also accepted. A list such as "audit,cache,gpu" combines classes, outermost first.
	//
	// If it is empty, [Local] and [Subprocess] use a custom class that worker-class selects
	// in gdask's configuration. They fail if that class also has settings there.
	WorkerClass string

	// MemoryLimit is the memory limit per worker: "auto" or "" for an even share of the
	// machine's memory, "0" for no limit, a fraction of the machine's memory such as
	// "0.5", or a size such as "2GiB". It must be at least 64 MiB. With an even share,
	// workers added later get a smaller limit, and existing workers keep theirs.
	//
	// When a pool shrinks, the idle workers with the smallest limits retire first. A small worker that is
	// busy may therefore remain.
	MemoryLimit string

	// Manager is the cluster manager that starts the workers: "local" (the default),
	// "subprocess", "ssh", "slurm", "slurm-allocation", "kubernetes", or the name of a cluster plugin.
	// Managers are configured in Plugins.Managers.
	Manager string

	// Processes controls whether each worker runs in its own process. If nil, WorkerClass
	// decides. Otherwise it selects between worker.Subprocess and worker.Threadpool;
	// false is an error for classes that require a process.
	Processes *bool

	// Adapt enables adaptive scaling. If nil, the cluster is scaled manually with
	// [LocalCluster.Scale].
	Adapt *scaling.Adaptive

	// Pools defines groups of workers with different settings, for example with and
	// without GPUs. If it is set, the options above are the defaults for each pool.
	Pools []PoolOptions

	// Admission names the admission plugins that must accept each request, in order, after any stages that
	// this program puts in Scheduler.Admission. They are configured in Plugins.Admission.
	//
	// If it is nil, [Local] and [Subprocess] use the plugins that admission selects in gdask's
	// configuration. They fail if those also have settings there.
	Admission []string

	// Send gives the workers a snapshot of this machine's Python before they start, as
	// their own: [SendCode] for the modules of the project in the working directory, or
	// [SendEnvironment] for the installed packages too, and the interpreter if needed. By
	// default nothing is sent.
	//
	// The snapshot is taken once, from the interpreter that local workers would use. Its transfer has no
	// time limit. SendEnvironment requires the same operating system and architecture. If a host cannot use
	// the snapshot, its jobs fail with the reason.
	Send string

	// Host is the host name or IP address that the scheduler listens on. It may include a
	// protocol and port, as in "tls://10.0.0.1:8786". The default is loopback; use
	// 0.0.0.0 to listen on all interfaces.
	Host string

	// Interface is the name of a network interface, such as eth0, whose address is used
	// instead of Host.
	Interface string

	// SchedulerPort is the port that the scheduler listens on. Zero picks a free port.
	// Dask's default is 8786.
	SchedulerPort int

	// ContactAddress is where jobs on other machines connect to the scheduler, such as
	// "tls://gdask-cluster:8786". The default is this machine's IP address. Set it if that
	// address can change when the cluster restarts, as it does in a pod.
	ContactAddress string

	// Protocol is the comm protocol, such as tcp, tls, ws or one provided by a plugin.
	// The default is tls if certificates are configured and tcp otherwise, or inproc if
	// all workers run in this process and none of Host, Interface and SchedulerPort is
	// set.
	//
	// If a Manager starts workers on other machines, the cluster generates certificates and
	// uses tls, unless this field or an address names another protocol, or Security has
	// certificates or allows unauthenticated connections.
	Protocol string

	// Security holds the certificates and access control settings for all cluster
	// components. With the options returned by security.Temporary, all connections are
	// encrypted and clients created from the cluster can connect.
	Security security.Options

	// Scheduler, Worker and Plugins configure the individual components. Nil transports,
	// functions, built-in worker classes and loggers default to this program's. A
	// scheduler without an address listens on loopback, or only in-process if all workers
	// run in this process and Security has no certificates.
	Scheduler scheduler.Options
	Worker    worker.Options
	Plugins   PluginSettings

	// Logger receives log messages from the cluster, the scheduler and the workers. If
	// nil, warnings are written to stderr.
	Logger hclog.Logger

	// Source is the configuration that these options came from, which [LocalCluster.Reload] reads again. It may be nil.
	Source Source `json:"-"`

	// IP is the old name of Host.
	//
	// Deprecated: use Host.
	IP string

	// DiagnosticsPort is the dashboard port.
	//
	// Deprecated: use Scheduler.DashboardAddress.
	DiagnosticsPort int

	// Start has no effect.
	//
	// Deprecated: a cluster always starts.
	Start *bool

	// Dashboard controls whether workers serve a dashboard.
	//
	// Deprecated: use Worker.DashboardAddress, or Scheduler.DashboardAddress for the
	// scheduler's dashboard.
	Dashboard *bool
}

// PoolOptions configures a group of identical workers that are scaled together. Zero
// fields inherit their values from the cluster's options.
type PoolOptions struct {
	// Name is the prefix of the pool's worker names, as in gpu-0. It may contain
	// lowercase letters, digits and hyphens.
	Name string

	// See LocalOptions.
	Manager, WorkerClass string
	Workers, Threads     int
	MemoryLimit          string
	Adapt                *scaling.Adaptive

	// Resources holds each worker's resources by name. It overrides the resources in
	// LocalOptions.Worker.
	Resources map[string]float64

	// Runtimes limits the pool's workers to the named runtimes, such as "go" or "python".
	// It overrides the runtimes in LocalOptions.Worker. If neither is set, workers offer
	// every runtime of their class, except that they leave Python tasks to the cluster's
	// pools of class worker.Python or worker.Dask, if it has any.
	Runtimes []string

	// Config is merged over the worker class's configuration in Plugins.Classes. Version
	// replaces its version, and selects among the installed files of the class. For a list
	// of classes, Config is keyed by their names, and Version has the form "audit=1.2,gpu=2".
	Config  map[string]any
	Version string

	// TimeLimit is how long each worker may run; zero means no limit. Before the limit
	// expires, the worker transfers its results to other workers and is replaced.
	TimeLimit time.Duration
}
