//go:build compatible

package compatibility_test

import (
	"path/filepath"
	"strings"
	"testing"
)

// The cluster and its clients are this tree's. Only the plugins come from the baseline, and are not rebuilt.

func TestPlugins_WorkerClassRunsAsLayer(t *testing.T) {
	t.Parallel()
	tree := thisTree(t)
	gdask := command(t, tree)
	env := privateEnv(t, classConfig(t, "engines", userBinary(t, baselineTree(t), "engines"), "args: [plain]"))
	address := startCluster(t, env, gdask, "--n-workers=1")

	runProgram(t, env, tree, address)
	runPython(t, env, tree, "tasks", address)
	if out := run(t, "", env, gdask, "submit", address, "--wait", "--runtime=greet", "--", "name=you"); !strings.Contains(string(out), "hello you") {
		t.Errorf("the plugin's runtime returned %q", out)
	}

	var status struct {
		Build   string
		Workers []struct{ Build string }
	}
	decodeJSON(t, run(t, "", env, gdask, "status", address, "--json"), &status)
	if len(status.Workers) != 1 || status.Workers[0].Build != status.Build {
		t.Errorf("the worker does not run the installed engine: %+v", status)
	}
}

func TestPlugins_GeneratedOfEveryKind(t *testing.T) {
	t.Parallel()

	var directories []string
	for _, kind := range []string{"worker", "comm", "cluster", "admission"} {
		directories = append(directories, filepath.Dir(generatedPlugin(t, baselineTree(t), kind)))
	}

	tree := thisTree(t)
	env := privateEnv(t, "GDASK_PLUGIN_PATH="+strings.Join(directories, ":"))
	address := startCluster(t, env, command(t, tree),
		"--n-workers=1", "--worker-class=mine", "--protocol=mine", "--cluster=mine", "--admission=mine")
	runProgram(t, env, tree, address)
}

func TestPlugins_GeneratedPythonClass(t *testing.T) {
	t.Parallel()
	baseline := baselineTree(t)
	source := filepath.Join(t.TempDir(), "mine")
	run(t, baseline, privateEnv(t), command(t, baseline), "plugin", "new", "mine", "--language=python", "--dir", source)

	tree := thisTree(t)
	env := privateEnv(t, pythonPath(tree)+":"+source)
	address := startCluster(t, env, command(t, tree), "--n-workers=1", "--worker-class=gdask_plugin_worker_mine.MineWorker")
	runPython(t, env, tree, "tasks", address)
}
