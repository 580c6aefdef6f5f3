package python

import (
	"context"
	"io/fs"
	"slices"
	"strings"

	gdaskcompat "github.com/gdask/gdask/sdk/python/gdask_compat"
	gdaskplugin "github.com/gdask/gdask/sdk/python/gdask_plugin"
	gdasktasks "github.com/gdask/gdask/sdk/python/gdask_tasks"
	gdasktoken "github.com/gdask/gdask/sdk/python/gdask_token"
	gdaskworker "github.com/gdask/gdask/sdk/python/gdask_worker"
	"github.com/gdask/gdask/sdk/python/interpreter"
)

// Program launches worker processes of the "dask" class. The zero value is ready to use.
type Program struct {
	// Python is the interpreter's path or name. It defaults to $GDASK_PYTHON, or else
	// python3 or python on PATH.
	Python string
}

// Script writes the class's source under dir and returns the command to run with
// environment env. If there is no usable interpreter, it returns an
// *interpreter.MissingError.
func (p Program) Script(ctx context.Context, dir string, env []string) (path string, args []string, err error) {
	packages := map[string]fs.FS{
		gdaskworker.Name: gdaskworker.Source,
		gdaskplugin.Name: gdaskplugin.Source,
		gdasktoken.Name:  gdasktoken.Source,
		gdaskcompat.Name: gdaskcompat.Source,
	}
	if slices.ContainsFunc(env, needsImportHook) { // under another name, which cannot hide an installed package
		packages["gdask_stored"] = gdasktasks.Source
	}
	return interpreter.Plugin(ctx, p.Python, interpreter.WorkerKey, env, dir, gdaskworker.Name+".server", packages)
}

// needsImportHook reports whether an environment entry says that a class may come from the store or from a snapshot.
func needsImportHook(entry string) bool {
	name, value, _ := strings.Cut(entry, "=")
	return value != "" && (name == "GDASK_PYTHON_WORKER_HELD_MODULES" || name == "GDASK_PYTHON_WORKER_BASE")
}
