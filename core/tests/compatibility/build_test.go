//go:build compatible

package compatibility_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// build compiles a package or Go files with the SDK in tree, and returns the executable.
// Each executable has its own directory, so that gdask finds no plugins next to it.
func build(t *testing.T, tree, name string, sources ...string) string {
	t.Helper()
	return create(t, filepath.Join(tree, "bin", "compatibility", name, name), func(binary string) {
		run(t, tree, nil, "go", append([]string{"build", "-trimpath", "-buildvcs=false", "-o", binary}, sources...)...)
	})
}

// command returns the gdask command of a tree.
func command(t *testing.T, tree string) string {
	t.Helper()
	return build(t, tree, "gdask", "./cmd/gdask")
}

// userBinary returns a program or plugin in testdata, built with the SDK in tree.
func userBinary(t *testing.T, tree, name string) string {
	t.Helper()
	return build(t, tree, name, absolute(t, filepath.Join("testdata", name, "main.go")))
}

// generatedPlugin returns the plugin "mine" that `gdask plugin new KIND` creates in tree, built with that SDK.
func generatedPlugin(t *testing.T, tree, kind string) string {
	t.Helper()

	dir := filepath.Join(t.TempDir(), "source")
	run(t, tree, privateEnv(t), command(t, tree), "plugin", "new", kind, "mine", "--dir", dir)

	isTest := func(file string) bool { return strings.HasSuffix(file, "_test.go") }
	return build(t, tree, "gdask-plugin-"+kind+"-mine", slices.DeleteFunc(glob(t, dir, "*.go"), isTest)...)
}

// classConfig writes a configuration file that selects a worker class, and returns the environment variable that names it.
func classConfig(t *testing.T, class, executable, settings string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "gdask.yaml")
	writeFile(t, file, fmt.Sprintf("{worker-class: %s, plugins: {worker: {%[1]s: {cmd: %q, %s}}}}", class, executable, settings))
	return "GDASK_CONFIG=" + file
}

// privateEnv returns an environment that points a command at temporary directories instead of the user's.
func privateEnv(t *testing.T, more ...string) []string {
	t.Helper()
	return with(homeEnv(newHome(t)), append([]string{"PATH=" + os.Getenv("PATH"), "GDASK_PYTHON=" + python(t)}, more...)...)
}

// newHome returns an empty directory whose path is short enough for sockets, and always has the same length.
func newHome(t *testing.T) string {
	t.Helper()

	home := filepath.Join("/tmp", "gdask-home-"+strings.ToLower(rand.Text()[:8]))
	if err := os.Mkdir(home, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	return home
}

func homeEnv(home string) []string {
	return []string{"HOME=" + home, "TMPDIR=" + home, "XDG_RUNTIME_DIR=" + home}
}

// with returns a copy of env with more variables, which take precedence.
func with(env []string, more ...string) []string { return slices.Concat(env, more) }

// python returns the interpreter for all tests but those of journals.
func python(t *testing.T) string {
	t.Helper()
	return interpreter(t, "GDASK_PYTHON")
}

func interpreter(t *testing.T, variable string) string {
	t.Helper()
	path := os.Getenv(variable)
	if path == "" {
		t.Fatalf("set %s to a Python interpreter with Dask, or run make compatible", variable)
	}
	return path
}

// pythonPath returns the environment variable that selects the Python package in tree.
func pythonPath(tree string) string {
	return "PYTHONPATH=" + filepath.Join(tree, "sdk", "python")
}

// startPython starts a function of testdata/programs.py, with the Python package in tree and the interpreter that env names.
func startPython(t *testing.T, env []string, tree string, args ...string) *process {
	t.Helper()

	var executable string
	for _, variable := range env {
		if path, ok := strings.CutPrefix(variable, "GDASK_PYTHON="); ok {
			executable = path
		}
	}

	// Pickled functions name their file, and a fixture must not name the checkout.
	script := filepath.Join(newHome(t), "programs.py")
	copyFile(t, "testdata/programs.py", script)
	return start(t, with(env, pythonPath(tree)), executable, append([]string{script}, args...)...)
}

// runPython is like startPython, but waits for success.
func runPython(t *testing.T, env []string, tree string, args ...string) {
	t.Helper()
	startPython(t, env, tree, args...).succeeds(t)
}

// programPrints is the expected output of testdata/program.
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
	out := run(t, "", with(env, "GDASK_SCHEDULER_ADDRESS="+address), userBinary(t, tree, "program"))
	if string(out) != programPrints {
		t.Errorf("the program printed:\n%s\nwant:\n%s", out, programPrints)
	}
}

func decodeJSON(t *testing.T, text []byte, v any) {
	t.Helper()
	if err := json.Unmarshal(text, v); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
}

func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	paths, err := fs.Glob(os.DirFS(dir), pattern)
	if err != nil {
		t.Fatal(err)
	}

	for i, path := range paths {
		paths[i] = filepath.Join(dir, path)
	}
	return paths
}

// listFiles returns the paths of the regular files below dir, relative to it.
func listFiles(t *testing.T, dir string) []string {
	t.Helper()

	var files []string
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// copyFile creates a private copy of a file, which is executable if the original is.
func copyFile(t *testing.T, from, to string) {
	t.Helper()
	writeFile(t, to, readFile(t, from))

	info, err := os.Stat(from)
	if err == nil {
		err = os.Chmod(to, 0o600|info.Mode()&0o100)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func copyDirectory(t *testing.T, from, to string) {
	t.Helper()
	for _, file := range listFiles(t, from) {
		copyFile(t, filepath.Join(from, file), filepath.Join(to, file))
	}
}

func removeAll(t *testing.T, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}
