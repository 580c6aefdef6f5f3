package python

import (
	"context"
	"io/fs"

	gdaskplugin "github.com/gdask/gdask/sdk/python/gdask_plugin"
	gdasktoken "github.com/gdask/gdask/sdk/python/gdask_token"
	gdaskworker "github.com/gdask/gdask/sdk/python/gdask_worker"
	"github.com/gdask/gdask/sdk/python/interpreter"
)

// Program is the program of a worker process of the class "dask". The zero value is ready to use.
type Program struct {
	// Python is the interpreter, by path or name. Default is the one that GDASK_PYTHON
	// names, or else python3 or python on PATH.
	Python string
}

// Script returns what to execute with the environment env, and writes the source of the class below dir. If no interpreter
// can be used, the error is an *interpreter.MissingError.
func (p Program) Script(ctx context.Context, dir string, env []string) (path string, args []string, err error) {
	return interpreter.Plugin(ctx, p.Python, interpreterKey, env, dir, gdaskworker.Name+".server",
		map[string]fs.FS{gdaskworker.Name: gdaskworker.Source, gdaskplugin.Name: gdaskplugin.Source, gdasktoken.Name: gdasktoken.Source})
}
