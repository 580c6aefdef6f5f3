//go:build unix

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/program"
	gdaskprogram "github.com/gdask/gdask/sdk/python/gdask_program"
	"github.com/gdask/gdask/sdk/python/interpreter"
)

// firstProgram creates a module outside the repository that contains the README's first program.
func firstProgram(t *testing.T) (dir string) {
	t.Helper()

	root := checkout(t)
	read := func(name string) string {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}

	_, text, _ := strings.Cut(read("README.md"), "```go main.go\n")
	text, _, _ = strings.Cut(text, "```")
	mod := strings.Replace(read("go.mod"), "module github.com/gdask/gdask\n", "module example.com/first\n", 1) +
		"\nrequire github.com/gdask/gdask v0.0.0\n\nreplace github.com/gdask/gdask => " + root + "\n"
	dir = t.TempDir()

	for name, text := range map[string]string{"main.go": text, "go.mod": mod, "go.sum": read("go.sum")} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestManual_OldestPython(t *testing.T) {
	for page, release := range map[string]string{
		"use/python-functions.md": gdaskprogram.OldestPython,
		"start/dask.md":           interpreter.OldestPython,
	} {
		text, err := os.ReadFile(filepath.Join(checkout(t), "core", "docs", page))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), "Python "+release) {
			t.Errorf("%s does not say that it needs Python %s", page, release)
		}
	}
}

// The README's first program must run unchanged on every kind of cluster, including with
// the instructions that the command prints.
func TestReadme_FirstProgram(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	dir := firstProgram(t)
	home := t.TempDir()
	env := environ(t, program.DirectoryEnv+"="+filepath.Join(home, "programs"))
	t.Setenv("GDASK_PLUGIN_PATH", filepath.Dir(conformance.Build(t,
		filepath.Join(checkout(t), "examples", "worker-minimal"), "mycustom")))

	for _, name := range []string{"GOCACHE", "GOMODCACHE"} {
		value, err := programWithin(t, testTimeout, "go", "env", name).Output()
		if err != nil {
			t.Fatal(err)
		}
		env = append(env, name+"="+strings.TrimSpace(string(value)))
	}

	runs := func(t *testing.T, line string) {
		t.Helper()

		cmd := programWithin(t, buildTimeout, "sh", "-c", line)
		cmd.Dir = dir
		cmd.Env = slices.Concat(env, offlineBuild())
		var warnings strings.Builder // for example, dashboard port in use
		cmd.Stderr = &warnings

		out, err := cmd.Output()
		if err != nil || string(out) != "49\n" {
			t.Errorf("%s\nprints %q, %v, want 49; standard error:\n%s", line, out, err, &warnings)
		}
	}

	t.Run("alone", func(t *testing.T) { runs(t, "go run .") })

	for name, class := range map[string]string{"cluster": "subprocess", "plugin": "mycustom"} {
		t.Run(name, func(t *testing.T) {
			r := begin(t, env, "--worker-class="+class, "--n-workers=2", "--threads-per-worker=1", "--dashboard-address=none")
			variable := "GDASK_SCHEDULER_ADDRESS="
			runs(t, variable+r.waitForOutput(t, variable))
			r.close(t)
		})
	}

	t.Run("scheduler and workers", func(t *testing.T) {
		s := begin(t, env, "scheduler", "--port=0", "--dashboard-address=none")
		address := s.waitForOutput(t, "Scheduler at:")
		for range 2 {
			w := begin(t, env, "worker", address, "--nthreads=1")
			w.waitForOutput(t, "Worker at:")
			defer w.close(t)
		}
		runs(t, "GDASK_SCHEDULER_ADDRESS="+address+" go run .")
	})
}
