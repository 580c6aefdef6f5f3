//go:build compatible

package compatibility_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// classConfig writes a configuration file for one worker of a class, and returns the variable that selects it.
func classConfig(t *testing.T, class, executable, settings string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "gdask.yaml")
	writeFile(t, file, fmt.Sprintf("{worker-class: %s, plugins: {worker: {%[1]s: {cmd: %q, %s}}}}", class, executable, settings))
	return "GDASK_CONFIG=" + file
}

func TestUpgrade_PluginEngines(t *testing.T) {
	forReleases(t, firstWithLayers, func(t *testing.T, commit string) {
		tree := releasedTree(t, commit)
		gdask := listingBinary(t, candidate(t))

		for settings, isLayer := range map[string]bool{
			"args: [plain]":              true,
			"args: [plain], engine: own": false,
			"args: [functions]":          false,
			"args: [chdir]":              false,
		} {
			env := privateEnv(t, classConfig(t, "engines", userBinary(t, tree, commit, "engines"), settings))
			address := startCluster(t, env, gdask, "--n-workers=1")
			runProgram(t, env, tree, address)
			run(t, "", env, gdask, "submit", address, "--wait", "--runtime=greet", "--", "name=you")

			var s struct {
				Build   string
				Warning string `json:"build_warning"`
				Workers []struct{ Build string }
			}
			if err := json.Unmarshal(run(t, "", env, gdask, "status", address, "--json"), &s); err != nil {
				t.Fatal(err)
			}
			if (s.Workers[0].Build == s.Build) != isLayer || (s.Warning == "") != isLayer {
				t.Errorf("with %s, the status is %+v", settings, s)
			}
		}
	})
}

func TestUpgrade_RollingRestartNamesOldWorkers(t *testing.T) {
	forReleases(t, firstWithLayers, func(t *testing.T, commit string) {
		env := privateEnv(t)
		gdask := listingBinary(t, candidate(t))
		address := startCluster(t, env, gdask, "scheduler")
		startWorker(t, env, listingBinary(t, releasedTree(t, commit)), address, "--name=old")

		restart := start(t, env, gdask, "restart", address, "--rolling")
		restart.succeeds(t)
		restart.says(t, "(old); to upgrade them, restart `gdask worker` itself")
	})
}

func TestUpgrade_CachedResults(t *testing.T) {
	forReleases(t, firstWithLayers, func(t *testing.T, commit string) {
		tree := releasedTree(t, commit)
		plugin := filepath.Join(t.TempDir(), "cache")
		run(t, tree, nil, "go", "build", "-trimpath", "-buildvcs=false", "-o", plugin, "./examples/worker-cache")
		config := classConfig(t, "cache", plugin, fmt.Sprintf("config: {directory: %q, prefixes: [square, mkdir]}", t.TempDir()))
		created := filepath.Join(t.TempDir(), "created")

		hitsOn := func(cluster string) string {
			env := privateEnv(t, config)
			gdask := listingBinary(t, cluster)
			address := startCluster(t, env, gdask, "scheduler")
			worker := startWorker(t, env, gdask, address)
			runProgram(t, env, tree, address)

			// A batch's prefix no longer has its number, so the list selects it. It must still run every time.
			run(t, "", env, gdask, "submit", address, "--wait", "--", "mkdir", created)
			run(t, "", env, "rmdir", created)

			worker.interrupt()
			before, _, _ := strings.Cut(worker.text(), " hits,")
			return before[strings.LastIndex(before, " ")+1:]
		}

		want := [3]string{"0", "5", "5"}
		if commit == firstWithLayers { // its fingerprints covered less
			want[1] = "0"
		}
		if got := [3]string{hitsOn(tree), hitsOn(candidate(t)), hitsOn(candidate(t))}; got != want {
			t.Errorf("the runs had %q hits, want %q", got, want)
		}
	})
}
