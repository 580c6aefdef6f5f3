package plugins

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/worker"
)

// pythonClasses returns both Python classes, with /env/python as the interpreter. The
// dask class's script is that interpreter.
func pythonClasses(t *testing.T, pluginDirectory string) *WorkerClasses {
	t.Helper()

	none := func(context.Context, string, []string) (string, []string, error) { return "", nil, nil }
	c, err := NewWorkerClasses(Settings{
		Builtins: []*worker.Class{worker.New[struct{}](worker.Python, nil, worker.PythonTasks(none))},
		Scripts: map[string]func(string) launch.Script{worker.Dask: func(python string) launch.Script {
			return func(context.Context, string, []string) (string, []string, error) { return python, nil, nil }
		}},
		Classes: map[string]ClassSettings{worker.Python: {Command: "/env/python"}},
		Dirs:    []string{pluginDirectory},
		Logger:  hclog.NewNullLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

func specOfClass(t *testing.T, c *WorkerClasses, class string) launch.Spec {
	t.Helper()

	plugin, err := c.Resolve(class)
	if err != nil {
		t.Fatal(err)
	}

	spec, err := c.launchSpec(plugin)
	if err != nil {
		t.Fatal(err)
	}
	return spec
}

func TestPythonClasses_ShareInterpreter(t *testing.T) {
	c := pythonClasses(t, t.TempDir())
	if spec := specOfClass(t, c, worker.Python); spec.Script != nil ||
		environment(spec.Env).get(interpreter.PythonEnv) != "/env/python" {
		t.Errorf("the class python has a script (%v), or the interpreter %q",
			spec.Script != nil, environment(spec.Env).get(interpreter.PythonEnv))
	}
	if path, _, _ := specOfClass(t, c, worker.Dask).Script(t.Context(), "", nil); path != "/env/python" {
		t.Errorf("the class dask has the interpreter %q", path)
	}
}

func TestPythonClasses_InstalledDaskPluginWins(t *testing.T) {
	directory := t.TempDir()
	if err := os.WriteFile(filepath.Join(directory, "gdask-plugin-worker-dask"), []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	if spec := specOfClass(t, pythonClasses(t, directory), worker.Dask); spec.Script != nil ||
		filepath.Base(spec.Path) != "gdask-plugin-worker-dask" {
		t.Errorf("the class dask is %q, with a script: %v", spec.Path, spec.Script != nil)
	}
}
