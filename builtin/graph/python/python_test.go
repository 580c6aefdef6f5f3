package python

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/python/interpreter"
)

// fakePython creates a shell script that responds to the probe after printing unrelated output.
func fakePython(t *testing.T, script string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "python")
	if err := os.WriteFile(path, []byte("#!/bin/sh\necho Loading python/3.13\necho '"+interpreter.Marker+"'\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestCommand_InstallsSource(t *testing.T) {
	dir := t.TempDir()
	python := fakePython(t, "echo /true/python; echo")
	path, args, err := Program{Python: python}.Script(t.Context(), dir, os.Environ())
	if err != nil || path != "/true/python" || len(args) != 1 {
		t.Fatalf("got %q, %q, %v", path, args, err)
	}

	for _, f := range []string{args[0], filepath.Join(dir, "src", "gdask_graph", "server.py"), filepath.Join(dir, "src", "gdask_graph", "reader.py")} {
		if info, err := os.Stat(f); err != nil || info.Size() == 0 || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", f, info, err)
		}
	}
}

func TestEnvironment_OmitsSecrets(t *testing.T) {
	host := []string{"PATH=/bin", "AWS_SECRET_ACCESS_KEY=x", "PYTHONPATH=/p", "LC_ALL=C", "GDASK_PLUGIN=worker", "DASK_TEMPORARY_DIRECTORY=/t"}
	want := []string{"PATH=/bin", "PYTHONPATH=/p", "LC_ALL=C", "DASK_TEMPORARY_DIRECTORY=/t"}
	if got := Environment(host); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPackageVersions_FromInterpreter(t *testing.T) {
	python := fakePython(t, `if [ "$3" ]; then echo '{"dask": "2026.1.0", "lz4": ""}'; else echo "$0"; fi`)
	got, err := Program{Python: python}.PackageVersions(t.Context(), []string{"dask", "lz4"})
	if err != nil || got["dask"] != "2026.1.0" || len(got) != 2 {
		t.Errorf("%v, %v", got, err)
	}
}

func TestPackageVersions_FromParent(t *testing.T) {
	t.Setenv("GDASK_PYTHON", fakePython(t, `if [ "$3" ]; then echo '{"asked": "1"}'; else echo "$0"; fi`))
	t.Setenv("GDASK_PYTHON_PACKAGES", `{"python": "3.12.1.final.0", "dask": "2026.1.0", "lz4": null}`)

	for name, tt := range map[string]struct {
		program Program
		names   []string
		want    map[string]string
	}{
		"all that are wanted":              {Program{}, []string{"dask", "lz4"}, map[string]string{"python": "3.12.1.final.0", "dask": "2026.1.0", "lz4": ""}},
		"one is missing":                   {Program{}, []string{"dask", "numpy"}, map[string]string{"asked": "1"}},
		"the settings name another Python": {Program{Python: os.Getenv("GDASK_PYTHON")}, []string{"dask"}, map[string]string{"asked": "1"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got, err := tt.program.PackageVersions(t.Context(), tt.names); err != nil || !maps.Equal(got, tt.want) {
				t.Errorf("%v (%v), want %v", got, err, tt.want)
			}
		})
	}
}
