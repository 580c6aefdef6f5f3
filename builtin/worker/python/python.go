// Package python has the builtin worker classes that run the tasks of Dask's Python clients, with the user's own interpreter and
// packages: "python", whose workers are in Go, and "dask", whose workers are Dask's own.
package python

import (
	"context"
	"io/fs"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
	gdaskplugin "github.com/gdask/gdask/sdk/python/gdask_plugin"
	gdaskprogram "github.com/gdask/gdask/sdk/python/gdask_program"
	gdasktasks "github.com/gdask/gdask/sdk/python/gdask_tasks"
	gdasktoken "github.com/gdask/gdask/sdk/python/gdask_token"
	gdaskworker "github.com/gdask/gdask/sdk/python/gdask_worker"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// interpreterKey is the key of the configuration that names the Python of both classes.
const interpreterKey = "plugins.worker.python.cmd"

// New returns the class "python". Each of its workers has a Python process for Dask's tasks, and can also run the Go functions of reg.
func New(reg *task.Registry, transports *comm.Set) *worker.Class {
	return worker.New[struct{}](worker.Python, nil, worker.Functions(reg), worker.Transports(transports), worker.Version(sdk.Version), worker.PythonTasks(script))
}

func script(ctx context.Context, dir string, env []string) (path string, args []string, err error) {
	return interpreter.Plugin(ctx, "", interpreterKey, env, dir, gdasktasks.Name, map[string]fs.FS{
		gdasktasks.Name: gdasktasks.Source, gdaskprogram.Name: gdaskprogram.Source, gdaskworker.Name: gdaskworker.Source,
		gdaskplugin.Name: gdaskplugin.Source, gdasktoken.Name: gdasktoken.Source,
	})
}
