//go:build compatible

package compatibility_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// programPrints is what testdata/program prints with every version.
const programPrints = `30 <nil>
{screws 42 map[M4:0.5]} <nil>
49 <nil>
10485760 <nil>
as planned
110 <nil>
[1 2] <nil>
`

// TestVersionsWorkTogether runs programs, plugins and workers of the released commit on clusters of this tree, and the other
// way round. They are written against the API of the released commit.
func TestVersionsWorkTogether(t *testing.T) {
	for _, commit := range releases(t) {
		t.Run(commit, func(t *testing.T) { testVersionsTogether(t, releasedTree(t, commit)) })
	}
}

func testVersionsTogether(t *testing.T, old string) {
	t.Helper()
	for _, c := range []struct{ name, cluster, guests string }{
		{"released programs and plugins on a cluster of today", thisTree, old},
		{"programs and plugins of today on a released cluster", old, thisTree},
	} {
		t.Run(c.name, func(t *testing.T) {
			gdask, guestGdask, guests := listingBinary(t, c.cluster), listingBinary(t, c.guests), buildGuests(t, c.guests, old)
			t.Run("program", func(t *testing.T) {
				env := privateEnv(t)
				address := startCluster(t, env, gdask, "--n-workers=1")
				runProgram(t, env, guests, address)
				run(t, "", env, guestGdask, "status", address, "--json")
			})
			t.Run("worker", func(t *testing.T) {
				env := privateEnv(t)
				address := startCluster(t, env, gdask, "scheduler")
				start(t, env, guestGdask, "worker", address, "--nthreads=1").says(t, "Worker at:")
				runProgram(t, env, guests, address)
			})
			t.Run("plugins", func(t *testing.T) {
				env := privateEnv(t, "GDASK_PLUGIN_PATH="+guests)
				address := startCluster(t, env, gdask, "--n-workers=1", "--worker-class=mine", "--protocol=mine", "--cluster=mine")
				runProgram(t, env, guests, address)
			})
			t.Run("example plugin", func(t *testing.T) {
				env := privateEnv(t, "GDASK_PLUGIN_PATH="+guests)
				runProgram(t, env, guests, startCluster(t, env, gdask, "--n-workers=1", "--worker-class=mycustom"))
			})
		})
	}
}

// A released scheduler sends the functions, plugins and shuffles of Python only to Dask's own workers.
func TestPythonWorkersOfTodayServeAReleasedScheduler(t *testing.T) {
	for _, commit := range releases(t) {
		t.Run(commit, func(t *testing.T) {
			env := privateEnv(t, "GDASK_PYTHON="+python(t))
			address := startCluster(t, env, listingBinary(t, releasedTree(t, commit)), "scheduler")
			start(t, env, listingBinary(t, thisTree), "worker", address, "--worker-class=python", "--nthreads=1").says(t, "Worker at:")
			out := run(t, "", env, python(t), "-c", `import distributed, sys
with distributed.Client(sys.argv[1]) as client:
    print(client.submit(abs, -1).result(), *client.run(abs, -2).values())`, address)
			if string(out) != "1 2\n" {
				t.Errorf("the client printed %q", out)
			}
		})
	}
}

func startCluster(t *testing.T, env []string, gdask string, args ...string) (address string) {
	t.Helper()
	return start(t, env, gdask, append(args, "--port=0", "--dashboard-address=none")...).says(t, "Scheduler at:")
}

func runProgram(t *testing.T, env []string, guests, address string) {
	t.Helper()
	out := run(t, "", append(slices.Clip(env), "GDASK_SCHEDULER_ADDRESS="+address), filepath.Join(guests, "program"))
	if string(out) != programPrints {
		t.Errorf("the program printed:\n%s\nwant:\n%s", out, programPrints)
	}
}

var guestBinaries = map[[2]string]string{} // by source tree and release

// buildGuests builds what users of the released commit have written with the sdk of a source tree: a program, the examples, and
// plugins that begin with what `gdask plugin new` has made.
func buildGuests(t *testing.T, tree, old string) (binaries string) {
	t.Helper()
	tree, err := filepath.Abs(tree)
	if err != nil {
		t.Fatal(err)
	}
	if guestBinaries[[2]string{tree, old}] != "" {
		return guestBinaries[[2]string{tree, old}]
	}
	module := filepath.Join(tree, "bin", "guests", filepath.Base(old))
	if err := os.RemoveAll(module); err != nil {
		t.Fatal(err)
	}
	for from, to := range map[string]string{
		"testdata/program": "program", old + "/examples": "examples", old + "/examples/worker-minimal": "gdask-plugin-worker-mycustom",
	} {
		if err := os.CopyFS(filepath.Join(module, to), os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
	}
	for _, kind := range []string{"worker", "comm", "cluster"} {
		run(t, module, privateEnv(t), listingBinary(t, old), "plugin", "new", kind, "mine")
	}
	keepOneModule(t, module)
	text, err := os.ReadFile(filepath.Join(tree, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(module, "go.mod"), strings.Replace(string(text), "module "+modulePath+"\n", "module example.com/guests\n", 1))
	copyFile(t, filepath.Join(tree, "go.sum"), filepath.Join(module, "go.sum"))
	run(t, module, nil, "go", "mod", "edit", "-require="+modulePath+"@v0.0.0", "-replace="+modulePath+"="+tree)
	if tree != old { // what was written for the released commit still compiles, also the tests of plugins
		run(t, module, nil, "go", "vet", "-trimpath", "./...")
	}
	binaries = filepath.Join(tree, "bin", "guest-binaries", filepath.Base(old))
	guestBinaries[[2]string{tree, old}] = binaries
	run(t, module, nil, "go", "build", "-trimpath", "-o", binaries+"/", "./program", "./gdask-plugin-worker-mycustom",
		"./gdask-plugin-worker-mine", "./gdask-plugin-comm-mine", "./gdask-plugin-cluster-mine")
	return binaries
}

// keepOneModule removes the go.mod files of plugins and examples, which become packages of one module. What needs more modules
// than gdask does is left out, as are tests of examples, which use helpers that are not public.
func keepOneModule(t *testing.T, module string) {
	t.Helper()
	var remove []string
	for _, pattern := range []string{"*/go.mod", "*/go.sum", "examples/comm-quic", "examples/worker-minimal", "examples/*/*_test.go"} {
		found, err := filepath.Glob(filepath.Join(module, pattern))
		if err != nil {
			t.Fatal(err)
		}
		remove = append(remove, found...)
	}
	for _, path := range remove {
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
}
