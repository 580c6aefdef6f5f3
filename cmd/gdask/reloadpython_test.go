//go:build unix && python

package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const editionClass = `import gdask, tables
class Model(gdask.WorkerClass):
    def startup_variables(self):
        import early
        return {"EARLY": early.NAME}
    def setup(self):
        import late
        self.late = late.NAME
    def execute(self, task): return task.run({"EDITION": tables.EDITION + self.late})`

// startEditionClass starts a cluster of a Python class whose helper modules decide what tasks see.
func startEditionClass(t *testing.T, cluster string) *reloadable {
	r := newReloadable(t, "{worker-class: model.Model, cluster: {n-workers: 1, threads-per-worker: 1, "+cluster+"}}")
	writeIn(t, r.dir, "model.py", editionClass)
	writeIn(t, r.dir, "tables.py", `EDITION = "january"`)
	writeIn(t, r.dir, "late.py", `NAME = ""`)
	writeIn(t, r.dir, "early.py", `NAME = ""`)

	r.cluster = spawnChanged(t, func(cmd *exec.Cmd) {
		cmd.Dir = r.dir
		cmd.Env = slices.Concat(cmd.Env, r.env, r.pythonEnv(), []string{"GDASK_PYTHON=" + os.Getenv("GDASK_PYTHON")})
	}, r.flags...)
	r.cluster.out.await(t, "Scheduler at:", r.cluster.done)
	_, rest, _ := strings.Cut(r.cluster.out.String(), "Scheduler at:")
	r.address = strings.Fields(rest)[0]
	r.flags = nil

	r.stopAtCleanup()
	return r
}

func (r *reloadable) wantEdition(want string) {
	r.t.Helper()
	r.run("submit", "--wait", "--", "sh", "-c", `echo "<$EDITION$EARLY>"`).want(r.t, exitOK, fmt.Sprintf("<%s>", want))
}

func TestPythonClass_ReloadFollowsItsModules(t *testing.T) {
	for _, cluster := range []string{"manager: local", "manager: local, send: code", "manager: subprocess, send: code"} {
		t.Run(cluster, func(t *testing.T) {
			r := startEditionClass(t, cluster)
			r.run("reload").want(t, exitOK, "Nothing to replace")

			writeIn(t, r.dir, "tables.py", `EDITION = "february"`)
			r.run("status").want(t, exitOK, "differs from what runs")
			r.run("reload").want(t, exitOK, "replace 1 worker")
			r.wantEdition("february")
			r.wantNoWarning()

			writeIn(t, r.dir, "late.py", `NAME = " 2"`)
			r.run("reload").want(t, exitOK, "replace 1 worker")
			r.wantEdition("february 2")

			writeIn(t, r.dir, "early.py", `NAME = "9"`)
			r.run("reload").want(t, exitOK, "replace 1 worker")
			r.wantEdition("february 29")
			r.run("reload").want(t, exitOK, "Nothing to replace")
		})
	}
}

func TestPythonClass_RollbackRestoresItsModules(t *testing.T) {
	for _, cluster := range []string{"manager: local", "manager: subprocess, send: code"} {
		t.Run(cluster, func(t *testing.T) {
			r := startEditionClass(t, cluster)
			writeIn(t, r.dir, "tables.py", `EDITION = "february"`)
			writeIn(t, r.dir, "model.py", strings.Replace(editionClass, "import late", "raise OSError('no license')", 1))

			r.run("reload", "--no-surge").want(t, exitFailed, "keeps its previous configuration", "no license")
			r.wantEdition("january")
			r.run("status").want(t, exitOK, "the last reload failed")

			writeIn(t, r.dir, "model.py", editionClass)
			r.run("reload").want(t, exitOK)
			r.wantEdition("february")
		})
	}
}

func TestPythonClass_RestartLoadsEditsAfterFailedReload(t *testing.T) {
	r := startEditionClass(t, "manager: local")
	restart := func(want string) {
		t.Helper()
		r.run("restart", "0").want(t, exitOK)
		r.wantEdition(want)
	}

	configuration := textOf(t, r.file)
	writeIn(t, r.dir, "tables.py", `EDITION = "february"`)
	r.edit("{")
	r.run("reload").want(t, exitFailed, "nothing was reloaded")
	restart("february")

	r.edit(configuration)
	writeIn(t, r.dir, "model.py", strings.Replace(editionClass, "import late", "raise OSError('no license')", 1))
	r.run("reload").want(t, exitFailed, "no license")
	restart("february")

	writeIn(t, r.dir, "model.py", editionClass)
	writeIn(t, r.dir, "tables.py", `EDITION = "march"`)
	restart("march")
	r.run("reload").want(t, exitOK, "Nothing to replace")
	r.wantNoWarning()
}

func TestPythonClass_ReloadFailsIfWorkersLoadOtherCode(t *testing.T) {
	r := startEditionClass(t, "manager: local")

	// This stands for a host with its own copy.
	own := t.TempDir()
	writeIn(t, own, "tables.py", `EDITION = "january"`)
	writeIn(t, r.dir, "tables.py", `EDITION = "february"`)
	prefix := fmt.Sprintf("import sys\nif 'gdask_tasks' in sys.modules: sys.path.insert(0, %q)\n", own)
	writeIn(t, r.dir, "model.py", prefix+editionClass)

	r.run("reload").want(t, exitFailed, "keeps its previous configuration", "another version of tables")
	r.run("reload", "--force").want(t, exitOK, "another version of tables")
	r.run("status").want(t, exitOK, "differs from what runs on 1 worker")
}
