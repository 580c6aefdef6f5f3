//go:build compatible

package compatibility_test

import (
	"path/filepath"
	"testing"
)

// bothWays runs a test with a cluster of the candidate and guests of a release, and the reverse.
// It passes their source trees.
func bothWays(t *testing.T, commit string, test func(t *testing.T, cluster, guests string)) {
	t.Helper()
	t.Run("new cluster", func(t *testing.T) { test(t, candidate(t), releasedTree(t, commit)) })
	t.Run("released cluster", func(t *testing.T) { test(t, releasedTree(t, commit), candidate(t)) })
}

func TestMixedVersions_GoProgram(t *testing.T) {
	forReleases(t, firstRelease, func(t *testing.T, commit string) {
		bothWays(t, commit, func(t *testing.T, cluster, guests string) {
			env := privateEnv(t)
			address := startCluster(t, env, listingBinary(t, cluster), "--n-workers=1")

			runProgram(t, env, guests, address)
			run(t, "", env, listingBinary(t, guests), "status", address, "--json")
		})
	})
}

func TestMixedVersions_GoPlugins(t *testing.T) {
	forReleases(t, firstRelease, func(t *testing.T, commit string) {
		bothWays(t, commit, func(t *testing.T, cluster, guests string) {
			gdask := listingBinary(t, cluster)
			env := privateEnv(t, pluginPath(t, guests, commit, "worker-mine", "comm-mine", "cluster-mine", "worker-mycustom"))

			generated := startCluster(t, env, gdask, "--n-workers=1", "--worker-class=mine", "--protocol=mine", "--cluster=mine")
			runProgram(t, env, guests, generated)

			example := startCluster(t, env, gdask, "--n-workers=1", "--worker-class=mycustom")
			runProgram(t, env, guests, example)
		})
	})
}

func TestMixedVersions_Workers(t *testing.T) {
	const daskProgram = `import distributed, sys
with distributed.Client(sys.argv[1]) as client:
    print(client.submit(abs, -1).result(), *set(client.run(abs, -2).values()))`

	forReleases(t, firstRelease, func(t *testing.T, commit string) {
		bothWays(t, commit, func(t *testing.T, cluster, guests string) {
			env := privateEnv(t)
			address := startCluster(t, env, listingBinary(t, cluster), "scheduler")

			plain := startWorker(t, env, listingBinary(t, guests), address)
			runProgram(t, env, guests, address)
			plain.interrupt()

			startWorker(t, env, listingBinary(t, guests), address, "--worker-class=python")
			if out := run(t, "", env, python(t), "-c", daskProgram, address); string(out) != "1 2\n" {
				t.Errorf("the Dask program printed %q", out)
			}
		})
	})
}

// pythonPlugin builds a worker class of a release that runs Python tasks. Each such plugin
// embeds the Python host of the SDK in tree.
func pythonPlugin(t *testing.T, tree, commit string) (class, pathVariable string) {
	t.Helper()
	class = "mycustom"
	if commit == firstWithPackage {
		class = "inspect" // its examples run only Go functions
	}
	return class, pluginPath(t, tree, commit, "worker-"+class)
}

func TestMixedVersions_PythonClient(t *testing.T) {
	forReleases(t, firstWithPackage, func(t *testing.T, commit string) {
		bothWays(t, commit, func(t *testing.T, cluster, guests string) {
			class, path := pythonPlugin(t, releasedTree(t, commit), commit)
			env := privateEnv(t, path)
			address := startCluster(t, env, listingBinary(t, cluster), "--n-workers=1", "--worker-class="+class)

			runPython(t, env, guests, "tasks", address)
			runProgram(t, env, guests, address)
		})
	})
}

func TestMixedVersions_LocalCluster(t *testing.T) {
	forReleases(t, firstWithPackage, func(t *testing.T, commit string) {
		bothWays(t, commit, func(t *testing.T, cluster, guests string) {
			class, path := pythonPlugin(t, guests, commit)
			env := privateEnv(t, path, "GDASK_BIN="+listingBinary(t, cluster))

			args := []string{"local_cluster", class}
			if filepath.Base(cluster) != firstWithPackage { // that package gives plugins neither sys.path nor dask.config
				args = append(args, "inherits")
			}
			runPython(t, env, cluster, args...)
		})
	})
}
