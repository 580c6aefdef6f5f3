package cluster

import (
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/builtin/all"
	"github.com/gdask/gdask/builtin/worker/python"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// transports returns the process-wide set of comm protocols. All components share one set
// because an inproc address is visible only in the set that listens on it. The set
// includes comm plugins, which are started with default settings and exit with this
// process. Worker processes use only plugins that are already running.
func transports() (*comm.Set, error) {
	t := &sharedTransports
	t.once.Do(func() { t.set, t.err = newTransports() })
	return t.set, t.err
}

// sharedTransports holds the process-wide set.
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

// Transports returns the comm protocols available to this program, including those
// provided by plugins.
func Transports() (*comm.Set, error) { return transports() }

// NewScheduler creates a scheduler without starting it. Unset transports, functions and
// version default to this program's.
func NewScheduler(o scheduler.Options) (*scheduler.Scheduler, error) {
	for _, stage := range o.Admission {
		if stage.Plugin == nil {
			return nil, fmt.Errorf("admission stage %s has no plugin; use the stages of plugins.NewAdmissionPlugins", stage.Name)
		}
	}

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

// NewHost returns the worker classes for the given settings. Unset transports, functions
// and built-in worker classes default to this program's. By default, worker processes are
// monitored against their memory limits and their output goes to stderr.
func NewHost(s plugins.Settings) (*plugins.WorkerClasses, error) {
	s, err := completeSettings(s)
	if err != nil {
		return nil, err
	}
	return plugins.NewWorkerClasses(s)
}

// completeSettings fills in the defaults for worker and plugin settings.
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
		s.Memory = newMemoryMonitor(s.Logger.Named("nanny")).Watch
	}

	return s, nil
}

// scripts returns the classes that run Dask's own workers. The python class is one of
// them if it is configured, because its configuration specifies a distributed.Worker
// subclass or its arguments.
func scripts(s *plugins.Settings) map[string]func(string) launch.Script {
	dask := func(interpreter string) launch.Script { return python.Program{Python: interpreter}.Script }
	classes := map[string]func(string) launch.Script{worker.Dask: dask}

	isPython := func(c *worker.Class) bool { return c.Name() == worker.Python }
	if len(s.Classes[worker.Python].Config) > 0 || !slices.ContainsFunc(s.Builtins, isPython) {
		classes[worker.Python] = dask
	}
	return classes
}

// NewClusterManagers returns the available cluster managers, both built-in and plugins.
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

// workerExit converts a worker exit report to the scheduler's type.
func workerExit(e worker.ExitReport) state.WorkerExit {
	return state.WorkerExit{
		Address:  e.Address,
		Pid:      e.Pid,
		ExitCode: e.Code,
		Signal:   e.Signal,
		OOM:      e.OOM,
		LastLog:  e.LastLog,
		Expected: e.Expected,
		Cause:    e.Cause,
		Reason:   e.Reason,
	}
}
