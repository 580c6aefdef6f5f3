package usercode

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

type pythonReader struct{ request.PythonProcess }

func (pythonReader) Read(context.Context, *wire.UpdateGraph) ([]wire.TaskDef, error) { return nil, nil }

func TestPreload_RoutedByLanguage(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
		return path
	}

	dask := write("dask.py", "#!/usr/bin/env python3\ndef dask_setup(scheduler): pass\n", 0o700)
	script := write("script.py", "#!/usr/bin/env python3\nprint(1)\n", 0o700)
	module := write("module.py", "import this\n", 0o600)
	reg := task.NewRegistry()
	if err := reg.Register("warmup", func() {}); err != nil {
		t.Fatal(err)
	}

	o := options.Options{Functions: reg, Preload: hook.Preload{Names: []string{
		"warmup", "/bin/true", dask, script, module, "my_company.setup", "https://example.com/setup.py", "def dask_setup(s): pass",
	}}}
	if p := splitPreloads(&o); len(p.python) > 0 || len(p.own.Names) != 8 {
		t.Errorf("without Python: %+v", p)
	}
	o.GraphReader = pythonReader{}

	p := splitPreloads(&o)
	if want := []string{"warmup", "/bin/true", script}; !slices.Equal(p.own.Names, want) {
		t.Errorf("here run %q, want %q", p.own.Names, want)
	}
	if want := []string{dask, module, "my_company.setup", "https://example.com/setup.py", "def dask_setup(s): pass"}; !slices.Equal(p.python, want) {
		t.Errorf("in Python run %q, want %q", p.python, want)
	}
	if err := CheckPreloads(&o); err != nil {
		t.Error(err)
	}

	for _, missing := range []string{filepath.Join(dir, "missing.py"), "/opt/missing-program"} {
		o.Preload.Names = []string{missing}
		if CheckPreloads(&o) == nil {
			t.Errorf("%s is not missed", missing)
		}
	}
}
