package cluster

import (
	"slices"

	"github.com/gdask/gdask/builtin/all"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// A role is a purpose that a process of this program can serve. One executable can act as
// every cluster component: the parent re-executes it and selects the role with
// environment variables.
type role struct {
	name      string
	variables []string     // select the role; must not be inherited by children
	requested func() bool  // reports whether this process was started in the role
	main      func() error // runs the role; the process exits afterward

	// joinsPlugins means that the process uses comm plugins that are already running
	// instead of starting its own.
	joinsPlugins bool
}

// roles lists the possible roles. The first requested role wins.
//
// Programs that do not import this package support only some of the roles. Their entry
// points, [gdask.Main] and [sdk.Serve], detect those roles with the same functions.
func roles() []role {
	return []role{{
		// Started by a worker built from a different program, to run this program's
		// functions. See sdk/worker/internal/programhost.
		name:         "program host",
		variables:    []string{process.ProgramSocketEnv, process.ProgramTokenEnv},
		requested:    hosting.ProgramHostRequested,
		main:         runFunctions,
		joinsPlugins: true,
	}, {
		// Started by a cluster manager, on any machine, to run one worker. See
		// builtin/cluster and job.go.
		name:      "job",
		variables: []string{jobOptionsEnv, jobWorkerEnv},
		requested: jobRequested,
		main:      runJob,
	}, {
		// Started by a SubprocessCluster to run its scheduler, as the only plugin of its
		// kind. See subprocess.go and schedulerprocess.go.
		name:      "scheduler",
		variables: pluginVariables,
		requested: schedulerRequested,
		main:      serveScheduler,
	}, {
		// Started by package plugins for a worker that runs in its own process.
		// GDASK_PLUGIN_NAME is unset if this program is configured as a plugin.
		name:         "worker",
		variables:    pluginVariables,
		requested:    pluginRequested(worker.Kind),
		main:         servePlugin,
		joinsPlugins: true,
	}, {
		// Started by package plugins for a comm protocol configured with "run: process".
		name:         "comm plugin",
		variables:    pluginVariables,
		requested:    pluginRequested(comm.Kind),
		main:         servePlugin,
		joinsPlugins: true,
	}, {
		// Started by package plugins for a cluster manager configured with "run: process".
		name:         "cluster manager",
		variables:    pluginVariables,
		requested:    pluginRequested(clustermanager.Kind),
		main:         servePlugin,
		joinsPlugins: true,
	}, {
		// Started by a gdask version that supports more plugin kinds. The parent gets an error.
		name:         "unknown plugin",
		variables:    pluginVariables,
		requested:    pluginRequested(""),
		main:         servePlugin,
		joinsPlugins: true,
	}, {
		// Started by the user. Main handles this role itself because the process may keep
		// running afterward.
		name:      "user's program",
		requested: func() bool { return true },
	}}
}

// pluginVariables lists the environment variables of plugins and other processes with the
// same lifecycle.
var pluginVariables = []string{process.PluginEnv, process.PluginNameEnv, process.LifelineEnv}

// requestedRole returns the role of this process.
func requestedRole() role {
	list := roles()
	return list[slices.IndexFunc(list, func(r role) bool { return r.requested() })]
}

// runFunctions runs functions for the worker that started this process.
func runFunctions() error {
	gdask.Main(nil) // gdask.Main detects this role itself
	return nil
}

// pluginRequested returns a function that reports whether this process was started as a
// plugin of the given kind. An empty kind matches any plugin.
func pluginRequested(kind string) func() bool {
	return func() bool {
		requested, _, ok := requestedClass()
		return ok && (kind == "" || kind == requested)
	}
}

// requestedClass returns the kind and name of the built-in class that this process should
// serve. The name defaults to the class that runs this program's functions.
func requestedClass() (kind, name string, ok bool) {
	if kind, name, ok = sdk.ChildRequested(); ok {
		return kind, name, true
	}
	kind, ok = pluginhandshake.Requested()
	return kind, worker.Threadpool, ok
}

// servePlugin serves the requested class and then exits. It returns only if the class
// does not exist.
func servePlugin() error {
	set, err := transports()
	if err != nil {
		return err
	}

	kind, name, _ := requestedClass()
	class, err := all.FindClass(kind, name, gdask.Functions(), set)
	if err != nil {
		return err
	}

	sdk.Serve(class)
	return nil
}
