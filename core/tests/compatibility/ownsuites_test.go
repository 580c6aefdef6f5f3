//go:build compatible

package compatibility_test

import (
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// selected returns the entries of one kind in a release's tests.txt.
func selected(t *testing.T, commit, kind string) []string {
	t.Helper()
	var entries []string
	for _, line := range readLines(t, filepath.Join(commit, "tests.txt")) {
		if entry, ok := strings.CutPrefix(line, kind+" "); ok {
			entries = append(entries, entry)
		}
	}

	// A misspelled kind must not turn its test off.
	if len(entries) == 0 && kind != "go-skip" {
		t.Fatalf("testdata/%s/tests.txt has no %q entry", commit, kind)
	}
	return entries
}

// The examples check their own results.
func TestOwnSuite_Examples(t *testing.T) {
	forReleases(t, firstRelease, func(t *testing.T, commit string) {
		// All of the code must still compile, including the tests of generated plugins.
		run(t, userModule(t, candidate(t), commit), nil,
			"go", "list", "-trimpath", "-buildvcs=false", "-export", "-test", "./...")

		for _, name := range selected(t, commit, "example") {
			t.Run(name, func(t *testing.T) {
				env := privateEnv(t, "GDASK_BIN="+listingBinary(t, candidate(t)))
				if filepath.Ext(name) != ".sh" {
					start(t, env, userBinary(t, candidate(t), commit, "examples/"+name)).succeeds(t)
					return
				}

				script := filepath.Join(releasedTree(t, commit), "examples", name)
				start(t, env, "bash", "-c", withoutLogRace(t, script), script).succeeds(t)
			})
		}
	})
}

// withoutLogRace returns the text of a released script, changed to empty its log before it starts a cluster.
// The original leaves that to the new process, and can mistake the previous banner for the new one.
func withoutLogRace(t *testing.T, script string) string {
	t.Helper()

	text, err := os.ReadFile(script)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Replace(string(text), "start() {\n", "start() {\n  : >\"$log\"\n", 1)
}

func TestOwnSuite_Go(t *testing.T) {
	forReleases(t, firstRelease, func(t *testing.T, commit string) {
		tree := candidate(t)
		binary := filepath.Join(tree, "bin", "compatible", commit+".test")
		overlay := testOverlay(t, tree, releasedTree(t, commit))
		run(t, tree, nil, "go", "test", "-c", "-trimpath", "-vet=off", "-overlay="+overlay, "-o", binary, "./sdk/gdask")

		names := selected(t, commit, "go")
		tests := start(t, privateEnv(t), binary, "-test.v",
			"-test.run=^("+strings.Join(names, "|")+")$", "-test.skip="+strings.Join(selected(t, commit, "go-skip"), "|"))
		tests.succeeds(t)

		for _, name := range names {
			if !strings.Contains(tests.text(), "--- PASS: "+name+" ") {
				t.Errorf("%s did not run", name)
			}
		}
	})
}

// testOverlay returns a build overlay that replaces the tests of sdk/gdask in tree with the
// black-box tests in old. Helper packages that have since been moved come from old too.
func testOverlay(t *testing.T, tree, old string) string {
	t.Helper()
	replace := map[string]string{}
	for _, path := range glob(t, tree, "sdk/gdask/*_test.go") {
		if filepath.Base(path) != "export_test.go" {
			replace[path] = ""
		}
	}
	add := func(path string) { replace[tree+strings.TrimPrefix(path, old)] = path }

	for _, path := range glob(t, old, "sdk/gdask/*_test.go") {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		if file.Name.Name != "gdask_test" {
			continue
		}
		add(path)

		if filepath.Base(path) == "tasks_test.go" {
			replace[tree+strings.TrimPrefix(path, old)] = withoutCollectionRace(t, path)
		}

		for _, imported := range file.Imports {
			dir, ok := strings.CutPrefix(strings.Trim(imported.Path.Value, `"`), modulePath)
			if _, err := os.Stat(tree + dir); !ok || err == nil {
				continue
			}
			for _, source := range glob(t, old+dir, "*.go") {
				add(source)
			}
		}
	}

	overlay := filepath.Join(t.TempDir(), "overlay.json")
	writeFile(t, overlay, asJSON(t, map[string]any{"Replace": replace}))
	return overlay
}

// withoutCollectionRace returns the path of a copy of a released test file that keeps one future alive.
// The original deadlocks if garbage collection releases that result before it is used again.
func withoutCollectionRace(t *testing.T, path string) string {
	t.Helper()

	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	const statement = "done := gdask.AsCompleted(inc.Submit(c, 1), slow,"
	corrected := filepath.Join(t.TempDir(), filepath.Base(path))
	writeFile(t, corrected, strings.Replace(string(text), statement, "defer inc.Submit(c, 1).Release()\n"+statement, 1))
	return corrected
}

// These tests come from a release's interop suite.
func TestOwnSuite_Dask(t *testing.T) {
	forReleases(t, firstRelease, func(t *testing.T, commit string) {
		runPytest(t, commit, "dask", candidate(t))
	})
}

func TestOwnSuite_PythonPackage(t *testing.T) {
	forReleases(t, firstWithPackage, func(t *testing.T, commit string) {
		t.Run("new package", func(t *testing.T) { runPytest(t, commit, "package", candidate(t)) })
		t.Run("released package", func(t *testing.T) { runPytest(t, commit, "package", releasedTree(t, commit)) })
	})
}

// runPytest runs a release's tests of one kind with the candidate's command and the Python package in tree.
func runPytest(t *testing.T, commit, kind, tree string) {
	t.Helper()
	args := []string{"-m", "pytest", "-q", "-p", "no:cacheprovider", "--tb=short"}
	for _, name := range selected(t, commit, kind) {
		args = append(args, filepath.Join(releasedTree(t, commit), "sdk", "python", name))
	}

	env := privateEnv(t, "GDASK_BIN="+listingBinary(t, candidate(t)), pythonPath(tree))

	// These tests place their journals with XDG_CACHE_HOME alone.
	env = append(env, "XDG_STATE_HOME=")

	// Tests that predate the profile assert where replicas are, which the memory manager changes by the clock.
	env = append(env, testprofile.Environ()...)
	start(t, env, python(t), args...).succeeds(t)
}
