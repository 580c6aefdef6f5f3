// Command gdask-plugin-worker-inspect is a worker class that runs Python tasks, written for
// the first release that allowed it. It must keep working unchanged, whether or not it is rebuilt.
package main

import (
	"context"
	"io/fs"
	"strings"

	"github.com/gdask/gdask/sdk"
	gdaskplugin "github.com/gdask/gdask/sdk/python/gdask_plugin"
	gdaskprogram "github.com/gdask/gdask/sdk/python/gdask_program"
	gdasktasks "github.com/gdask/gdask/sdk/python/gdask_tasks"
	gdasktoken "github.com/gdask/gdask/sdk/python/gdask_token"
	gdaskworker "github.com/gdask/gdask/sdk/python/gdask_worker"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/worker"
)

type inspector struct{}

// Execute decodes the results of divmod, which are tuples.
func (inspector) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	result, err := t.Run(ctx)
	if err != nil || !strings.HasPrefix(t.String(), "divmod-") {
		return result, err
	}

	var value any
	err = result.Value.(*worker.HostedValue).Decode(&value)
	return result, err
}

func script(ctx context.Context, dir string, env []string) (string, []string, error) {
	return interpreter.Plugin(ctx, "", "plugins.worker.python.cmd", env, dir, gdasktasks.Name, map[string]fs.FS{
		gdaskplugin.Name:  gdaskplugin.Source,
		gdaskprogram.Name: gdaskprogram.Source,
		gdasktasks.Name:   gdasktasks.Source,
		gdasktoken.Name:   gdasktoken.Source,
		gdaskworker.Name:  gdaskworker.Source,
	})
}

func main() {
	build := func(*struct{}) (worker.Executor, error) { return inspector{}, nil }
	sdk.Serve(worker.New("inspect", build, worker.PythonTasks(script)))
}
