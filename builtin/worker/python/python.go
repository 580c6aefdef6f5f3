// Package python provides the built-in worker classes that run tasks from Dask's Python
// clients, using the user's own interpreter and packages. The "python" class uses Go
// workers, and the "dask" class uses Dask's own.
package python

import (
	"context"
	"io/fs"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
	gdaskcompat "github.com/gdask/gdask/sdk/python/gdask_compat"
	gdaskplugin "github.com/gdask/gdask/sdk/python/gdask_plugin"
	gdaskprogram "github.com/gdask/gdask/sdk/python/gdask_program"
	gdasktasks "github.com/gdask/gdask/sdk/python/gdask_tasks"
	gdasktoken "github.com/gdask/gdask/sdk/python/gdask_token"
	gdaskworker "github.com/gdask/gdask/sdk/python/gdask_worker"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// interpreterKey is the configuration key that selects the interpreter for both classes.
const interpreterKey = "plugins.worker.python.cmd"

// New returns the "python" class. Each worker runs Dask tasks in a Python process, and
// can also run the Go functions in reg.
func New(reg *task.Registry, transports *comm.Set) *worker.Class {
	return worker.New[struct{}](worker.Python, nil, worker.Functions(reg), worker.Transports(transports), worker.Version(sdk.Version), worker.PythonTasks(script))
}

func script(ctx context.Context, dir string, env []string) (path string, args []string, err error) {
	return interpreter.Plugin(ctx, "", interpreterKey, env, dir, gdasktasks.Name, map[string]fs.FS{
		gdasktasks.Name: gdasktasks.Source, gdaskprogram.Name: gdaskprogram.Source, gdaskworker.Name: gdaskworker.Source,
		gdaskplugin.Name: gdaskplugin.Source, gdasktoken.Name: gdasktoken.Source, gdaskcompat.Name: gdaskcompat.Source,
	})
}
