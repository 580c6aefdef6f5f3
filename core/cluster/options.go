package cluster

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

// NoWorkers is the number of workers of a cluster that starts without any; see
// [LocalCluster.Scale].
const NoWorkers = -1

// LocalOptions are the options of a cluster on this machine. With the zero value the numbers of
// worker processes and threads follow the number of usable cores.
type LocalOptions struct {
	// Name of the cluster; "" gives 8 random hexadecimal digits.
	Name string
	// Workers is how many workers the cluster starts with, and Threads how many tasks each of them
	// runs at a time; 0 follows the number of cores, also on other machines. [NoWorkers] starts an
	// empty cluster.
	Workers, Threads int
	// WorkerClass is worker.Subprocess, worker.Threadpool, worker.Python, worker.Dask or the name of a plugin;
	// "" is worker.Subprocess. All of them run the functions of this program, but for worker.Dask, whose workers
	// are Dask's own. These and those of worker.Python run what clients in Python submit. Workers of the
	// class worker.Threadpool are in this process, where values pass by reference. Dask's names
	// Nanny and Worker are understood.
	WorkerClass string
	// MemoryLimit of each worker: "auto" or "" for an even share of the machine, "0" for none, a
	// fraction of the machine such as "0.5", or an amount such as "2GiB"; less than 64 MiB is an
	// error. Workers that are added later get an even share as well, which is smaller then, while
	// the others keep theirs.
	MemoryLimit string
	// Manager starts the workers: "local", "subprocess", "ssh", "slurm", "kubernetes", or the name
	// of a plugin of the kind cluster; "" is "local". The configuration of a manager is in
	// Plugins.Managers.
	Manager string
	// Processes says whether each worker has a process of its own; nil leaves that to WorkerClass.
	// With it, worker.Subprocess and worker.Threadpool stand for each other, and false is an error
	// for classes that always have processes.
	Processes *bool
	// Adapt has the number of workers follow the work; nil leaves it to [LocalCluster.Scale].
	Adapt *scaling.Adaptive
	// Pools are groups of workers that differ, such as some with a GPU. With them, the options
	// above are the defaults of each pool.
	Pools []PoolOptions

	// Host is the name or IP address at which the scheduler listens; it may have a protocol and a
	// port, as in "tls://10.0.0.1:8786". "" is loopback, and 0.0.0.0 are all addresses of this
	// machine.
	Host string
	// Interface is the name of a network interface, such as eth0, whose address takes the place of
	// Host.
	Interface string
	// SchedulerPort is the port of the scheduler; 0 is a free one. Dask's is 8786.
	SchedulerPort int
	// Protocol of connections, such as tcp, tls, ws or that of a plugin. "" is tls with
	// certificates, and else tcp; or inproc when all workers are in this process, and neither Host,
	// Interface nor SchedulerPort lets others connect.
	Protocol string

	// Security has the certificates of the cluster, and says who may connect. It counts for all
	// parts. With the result of security.Temporary all connections are encrypted, and clients that
	// are made from the cluster can connect.
	Security security.Options

	// Scheduler, Worker and Plugins are the options of each part. Transports, functions,
	// builtin worker classes and loggers that are nil become those of this program. A
	// scheduler without an address listens on loopback, or only within this process when
	// all workers run here and Security has no certificates.
	Scheduler scheduler.Options
	Worker    worker.Options
	Plugins   plugins.Settings

	// Logger gets the messages of the cluster, its scheduler and its workers; nil writes
	// warnings to stderr.
	Logger hclog.Logger

	// IP is the old name of Host.
	//
	// Deprecated: use Host.
	IP string
	// DiagnosticsPort is the port of the dashboard.
	//
	// Deprecated: use Scheduler.DashboardAddress.
	DiagnosticsPort int
	// Start has no effect.
	//
	// Deprecated: a cluster always starts.
	Start *bool
	// Dashboard says whether workers have a dashboard.
	//
	// Deprecated: use Worker.DashboardAddress, and Scheduler.DashboardAddress for that of the scheduler.
	Dashboard *bool
}

// PoolOptions describe workers that are alike and are scaled together. Fields that are zero have
// the value of the cluster's options.
type PoolOptions struct {
	// Name begins the names of the pool's workers, such as gpu-0: lower case letters, digits and -.
	Name string
	// See LocalOptions.
	Manager, WorkerClass string
	Workers, Threads     int
	MemoryLimit          string
	Adapt                *scaling.Adaptive
	// Resources of each worker, by name, in place of those of LocalOptions.Worker.
	Resources map[string]float64
	// TimeLimit is how long each worker may run; 0 is no limit. Before it is over, a worker hands
	// its results to others, and another one takes its place.
	TimeLimit time.Duration
}
