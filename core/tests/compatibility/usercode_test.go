//go:build compatible

package compatibility_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The first releases with a feature that some tests need.
const (
	firstRelease     = "390ba1c3"
	firstWithPackage = "9995d8c7" // the Python package, and Python tasks in plugins
	firstWithJournal = "ddfad2f9" // the journal and batches
	firstWithLayers  = "e8ed144b" // plugins that can run on another engine
)

// forReleases runs a parallel subtest for the release first and for each later one.
func forReleases(t *testing.T, first string, test func(t *testing.T, commit string)) {
	t.Helper()
	t.Parallel()

	all := releases(t)
	for _, commit := range all[slices.Index(all, first):] {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			test(t, commit)
		})
	}
}

// userModule returns a module that uses the SDK in tree. It holds user code that was written for
// a release: its examples, the plugins that its `gdask plugin new` generates, and the Go code in testdata.
func userModule(t *testing.T, tree, commit string) string {
	t.Helper()
	old := releasedTree(t, commit)

	return create(t, filepath.Join(tree, "bin", "user-code", commit), func(module string) {
		removeAll(t, module)
		copyDirectory(t, filepath.Join(old, "examples"), filepath.Join(module, "examples"))
		copyDirectory(t, filepath.Join(old, "examples", "worker-minimal"), filepath.Join(module, "gdask-plugin-worker-mycustom"))
		copyDirectory(t, "testdata/program", filepath.Join(module, "program"))
		if commit == firstWithPackage {
			copyDirectory(t, "testdata/gdask-plugin-worker-inspect", filepath.Join(module, "gdask-plugin-worker-inspect"))
		}
		if all := releases(t); slices.Index(all, commit) >= slices.Index(all, firstWithLayers) {
			copyDirectory(t, "testdata/engines", filepath.Join(module, "engines"))
		}
		for _, kind := range []string{"worker", "comm", "cluster"} {
			run(t, module, privateEnv(t), listingBinary(t, old), "plugin", "new", kind, "mine")
		}

		// The plugins become packages of this module. The examples that are modules have other
		// dependencies, and the examples' tests use helpers that are not public.
		for _, path := range glob(t, module, "examples/*/go.mod") {
			removeAll(t, filepath.Dir(path))
		}
		for _, path := range slices.Concat(glob(t, module, "*/go.*"), glob(t, module, "examples/*/*_test.go")) {
			removeAll(t, path)
		}

		// Unlike a replace directive, a workspace shares the packages that were compiled for tree.
		run(t, module, nil, "go", "mod", "init", "example.com/user")
		run(t, module, append(os.Environ(), "GOWORK="+filepath.Join(module, "go.work")), "go", "work", "init", ".", tree)
	})
}

// userBinary builds a package of userModule. Each executable has its own directory.
func userBinary(t *testing.T, tree, commit, name string) string {
	t.Helper()
	return create(t, filepath.Join(tree, "bin", "user-binaries", commit, name, filepath.Base(name)), func(binary string) {
		run(t, userModule(t, tree, commit), nil, "go", "build", "-trimpath", "-buildvcs=false", "-o", binary, "./"+name)
	})
}

// pluginPath builds plugins of userModule, such as worker-mine, and returns the environment
// variable that makes gdask find them.
func pluginPath(t *testing.T, tree, commit string, plugins ...string) string {
	t.Helper()
	var directories []string
	for _, name := range plugins {
		directories = append(directories, filepath.Dir(userBinary(t, tree, commit, "gdask-plugin-"+name)))
	}
	return "GDASK_PLUGIN_PATH=" + strings.Join(directories, ":")
}

// programPrints is the expected output of testdata/program for every version.
const programPrints = `30 <nil>
{screws 42 map[M4:0.5]} <nil>
49 <nil>
10485760 <nil>
as planned
110 <nil>
[1 2] <nil>
`

// runProgram runs testdata/program, built with the SDK in tree, on a cluster.
func runProgram(t *testing.T, env []string, tree, address string) {
	t.Helper()
	out := run(t, "", with(env, "GDASK_SCHEDULER_ADDRESS="+address), userBinary(t, tree, firstRelease, "program"))
	if string(out) != programPrints {
		t.Errorf("the program printed:\n%s\nwant:\n%s", out, programPrints)
	}
}

// startPython starts a function of testdata/programs.py, with the Python package in tree.
func startPython(t *testing.T, env []string, tree string, args ...string) *process {
	t.Helper()
	script := absolute(t, "testdata/programs.py")
	return start(t, with(env, pythonPath(tree)), python(t), append([]string{"-W", "ignore", script}, args...)...)
}

// runPython is like startPython, but waits for success and returns the last line of output.
func runPython(t *testing.T, env []string, tree string, args ...string) string {
	t.Helper()
	program := startPython(t, env, tree, args...)
	program.succeeds(t)

	text := strings.TrimSpace(program.text())
	return text[strings.LastIndex(text, "\n")+1:]
}

func pythonPath(tree string) string {
	return "PYTHONPATH=" + filepath.Join(tree, "sdk", "python")
}

// with returns a copy of env with more variables.
func with(env []string, more ...string) []string { return slices.Concat(env, more) }

func copyDirectory(t *testing.T, from, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}

func removeAll(t *testing.T, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	return paths
}
