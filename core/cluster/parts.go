package cluster

import (
	"context"
	"os"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/builtin/all"
	"github.com/gdask/gdask/builtin/worker/python"
	"github.com/gdask/gdask/core/memorywatch"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// transports returns the protocols of this process. All parts share one set, since an
// address of the protocol inproc is known only in the set in which somebody listens on it. The set also has
// comm plugins: it starts them with the default settings, and ends them with this process. Processes of a worker only
// use those that run.
func transports() (*comm.Set, error) {
	t := &sharedTransports
	t.once.Do(func() { t.set, t.err = newTransports() })
	return t.set, t.err
}

// sharedTransports is the set of this process.
var sharedTransports struct {
	once sync.Once
	set  *comm.Set
	err  error
}

func newTransports() (*comm.Set, error) {
	set, err := all.Transports()
	if err != nil {
		return nil, err
	}
	if requestedRole().joinsPlugins {
		if set, err = pluginsocket.FindRunning(os.Getenv).AddTo(set); err != nil {
			return nil, err
		}
	} else {
		c, err := plugins.NewCommPlugins(plugins.Settings{Transports: set, Logger: hclog.NewNullLogger()})
		if err != nil {
			return nil, err
		}
		set = c.Transports()
	}
	gdask.UseLocalClusters(LocalOptions{}, set)
	return set, nil
}

// Transports returns the protocols of this program, with those of comm plugins.
func Transports() (*comm.Set, error) { return transports() }

// NewScheduler makes a scheduler, which does not listen yet, with what the options leave
// open: the transports, functions and version of this program.
func NewScheduler(o scheduler.Options) (*scheduler.Scheduler, error) {
	set, err := transports()
	if err != nil {
		return nil, err
	}
	if o.Transports == nil {
		o.Transports = set
	}
	if o.Functions == nil {
		o.Functions = gdask.Functions()
	}
	if o.Version == "" {
		o.Version = gdask.Version()
	}
	return scheduler.New(o)
}

// NewHost returns the worker classes of these settings. What the settings leave open are the
// transports, functions and builtin worker classes of this program, the check of worker processes'
// memory limits, and stderr for what they print.
func NewHost(s plugins.Settings) (*plugins.WorkerClasses, error) {
	s, err := completeSettings(s)
	if err != nil {
		return nil, err
	}
	return plugins.NewWorkerClasses(s)
}

// completeSettings returns the settings of workers and their plugins with what they leave open.
func completeSettings(s plugins.Settings) (plugins.Settings, error) {
	set, err := transports()
	if err != nil {
		return s, err
	}
	if s.Transports == nil {
		s.Transports = set
	}
	if s.Functions == nil {
		s.Functions = gdask.Functions()
	}
	if s.Logger == nil {
		s.Logger = hclog.NewNullLogger()
	}
	if s.Output == nil {
		s.Output = os.Stderr
	}
	if s.CommPlugins == nil {
		if s.CommPlugins, err = plugins.NewCommPlugins(s); err != nil {
			return s, err
		}
		s.Transports = s.CommPlugins.Transports()
	}
	if s.Builtins == nil {
		s.Builtins = all.Workers(s.Functions, s.Transports)
	}
	if s.Scripts == nil {
		s.Scripts = scripts(&s)
	}
	if s.Memory == nil {
		monitor := memorywatch.New(s.Logger.Named("nanny"))
		s.Memory = func(ctx context.Context, p plugins.WatchedProcess, terminate func(kill bool)) {
			monitor.Watch(ctx, memorywatch.Process(p), terminate)
		}
	}
	return s, nil
}

// scripts returns the classes whose workers are Dask's own. The configuration of the class python is about those: it names a
// subclass of distributed.Worker, or its arguments.
func scripts(s *plugins.Settings) map[string]func(string) launch.Script {
	dask := func(interpreter string) launch.Script { return python.Program{Python: interpreter}.Script }
	all := map[string]func(string) launch.Script{worker.Dask: dask}
	if len(s.Classes[worker.Python].Config) > 0 || !slices.ContainsFunc(s.Builtins, func(c *worker.Class) bool { return c.Name() == worker.Python }) {
		all[worker.Python] = dask
	}
	return all
}

// NewClusterManagers finds cluster managers: those of this program and plugins.
func NewClusterManagers(s plugins.Settings) (*plugins.ClusterManagers, error) {
	if s.Logger == nil {
		s.Logger = hclog.NewNullLogger()
	}
	if s.Output == nil {
		s.Output = os.Stderr
	}
	if s.BuiltinManagers == nil {
		s.BuiltinManagers = all.Managers()
	}
	return plugins.NewClusterManagers(s)
}

// workerExit returns a report about a worker process in the scheduler's form.
func workerExit(e worker.ExitReport) state.WorkerExit {
	return state.WorkerExit{
		Address: e.Address, Pid: e.Pid, ExitCode: e.Code, Signal: e.Signal, OOM: e.OOM, LastLog: e.LastLog, Expected: e.Expected, Cause: e.Cause, Reason: e.Reason,
	}
}
