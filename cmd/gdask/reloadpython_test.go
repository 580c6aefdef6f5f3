//go:build unix && python

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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
func startEditionClass(t *testing.T, cluster string, args ...string) *reloadable {
	r := newReloadable(t, "{worker-class: model.Model, cluster: {n-workers: 1, threads-per-worker: 1, "+cluster+"}}")
	r.writeEditionClass()
	r.flags = append(r.flags, args...)
	r.startInProject()
	return r
}

func (r *reloadable) writeEditionClass() {
	writeIn(r.t, r.dir, "model.py", editionClass)
	writeIn(r.t, r.dir, "tables.py", `EDITION = "january"`)
	writeIn(r.t, r.dir, "late.py", `NAME = ""`)
	writeIn(r.t, r.dir, "early.py", `NAME = ""`)
}

// startInProject starts the cluster in the project's directory, with Python.
func (r *reloadable) startInProject(env ...string) {
	r.startWith(func(flags []string) *child {
		return spawnChanged(r.t, func(cmd *exec.Cmd) {
			cmd.Dir = r.dir
			cmd.Env = slices.Concat(cmd.Env, r.env, r.pythonEnv(), []string{"GDASK_PYTHON=" + os.Getenv("GDASK_PYTHON")}, env)
		}, flags...)
	})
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
	r.wantEdition("january") // no reload has accepted the other
	restart("january")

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

// Each of these edits is rejected, and must not reach a process that starts later.
func TestPythonClass_RejectedEditNeverStarts(t *testing.T) {
	edits := map[string]func(r *reloadable){
		"setup's module": func(r *reloadable) { writeIn(t, r.dir, "late.py", `raise OSError("no license")`) },
		"import error":   func(r *reloadable) { writeIn(t, r.dir, "tables.py", `raise OSError("no license")`) },
		"deleted":        func(r *reloadable) { r.check(os.Remove(filepath.Join(r.dir, "tables.py"))) },
	}

	for _, cluster := range []string{"manager: local", "manager: subprocess", "manager: subprocess, send: code"} {
		for name, edit := range edits {
			t.Run(cluster+"/"+name, func(t *testing.T) {
				r := startEditionClass(t, cluster, "--state-directory", t.TempDir())
				r.wantEdition("january")
				edit(r)
				r.run("reload").want(t, exitFailed)

				r.run("restart", "0").want(t, exitOK)
				r.wantEdition("january")

				r.restartCluster()
				r.cluster.err.await(t, "starting the last accepted version", r.cluster.done)
				r.wantEdition("january")
			})
		}
	}
}

func TestPythonClass_PreviousRestoresItsModules(t *testing.T) {
	for _, cluster := range []string{"manager: subprocess", "manager: local, send: code"} {
		t.Run(cluster, func(t *testing.T) {
			r := startEditionClass(t, cluster)
			r.wantEdition("january")
			writeIn(t, r.dir, "tables.py", `EDITION = "february"`)
			writeIn(t, r.dir, "late.py", `NAME = " 2"`)
			r.run("reload").want(t, exitOK)
			r.wantEdition("february 2")

			r.run("reload", "--previous").want(t, exitOK)
			r.wantEdition("january")
			r.run("status").want(t, exitOK, "differs from what runs")
			r.run("reload").want(t, exitOK, "replace 1 worker")
			r.wantEdition("february 2")
		})
	}
}

func TestPythonClass_StatusNamesEditThatJobPickedUp(t *testing.T) {
	r := startEditionClass(t, "manager: subprocess")
	r.wantEdition("january")
	writeIn(t, r.dir, "late.py", `NAME = " 2"`)
	r.run("restart", "0").want(t, exitOK)
	r.run("status").want(t, exitOK, "1 worker (0), which no reload has accepted", "command, go, python")
	r.wantEdition("january 2")

	// The worker has tested it already.
	r.run("reload").want(t, exitOK, "Nothing to replace")
	r.run("status").want(t, exitOK, "the new version of the default pool is untested for these runtimes: go, python")
}

func TestPythonClass_RevertRestoresPackageVersion(t *testing.T) {
	r := newReloadable(t, "{worker-class: packaged, cluster: {n-workers: 1, threads-per-worker: 1}}")
	install := func(version, setup string) {
		metadata := filepath.Join(r.dir, "packaged-0.dist-info")
		r.check(os.MkdirAll(metadata, 0o700))
		writeIn(t, metadata, "METADATA", "Name: packaged\nVersion: "+version+"\n")
		writeIn(t, metadata, "entry_points.txt", "[gdask.worker_classes]\npackaged = packaged:Class\n")
		writeIn(t, r.dir, "packaged.py", "import gdask\nclass Class(gdask.WorkerClass):\n    def setup(self): "+setup)
	}

	install("1.1", "pass")
	packages, err := filepath.Abs("../../sdk/python")
	r.check(err)
	r.startInProject("PYTHONPATH=" + r.dir + string(os.PathListSeparator) + packages)
	install("1.2", "raise OSError('no license')")
	r.run("reload").want(t, exitFailed, "no license")

	r.run("scale", "2", "--wait").want(t, exitOK)
	if out := r.run("workers").out; strings.Count(out, " 1.1 ") != 2 {
		t.Error(out)
	}
}

func TestPythonClass_RevertRestoresDaskSubclass(t *testing.T) {
	r := newReloadable(t, "{worker-class: mine.Mine, cluster: {n-workers: 1, threads-per-worker: 1}}")
	const class = "import distributed\nclass Mine(distributed.Worker):\n    async def start_unsafe(self):\n        %s\n        return await super().start_unsafe()"
	writeIn(t, r.dir, "mine.py", fmt.Sprintf(class, "pass"))
	r.startInProject()

	writeIn(t, r.dir, "mine.py", fmt.Sprintf(class, "raise OSError('no license')"))
	r.run("reload").want(t, exitFailed, "no license")
	r.run("scale", "2", "--wait").want(t, exitOK)
}

func TestPythonClass_BesideFileIsSent(t *testing.T) {
	r := newReloadable(t, "{worker-class: model.Model, cluster: {n-workers: 1, threads-per-worker: 1, manager: subprocess, send: code}}")
	r.writeEditionClass()

	beside := r.dir
	r.dir = t.TempDir()
	r.startInProject()
	for _, name := range []string{"model.py", "tables.py", "late.py", "early.py"} {
		r.check(os.Remove(filepath.Join(beside, name)))
	}

	r.run("restart", "0").want(t, exitOK)
	r.wantEdition("january")
}

func TestPythonClass_SentOneFindsItsData(t *testing.T) {
	const readsData = "import importlib, os\nEDITION = open(os.path.dirname(__file__) + '/edition').read() + importlib.import_module('un' + 'seen').NAME"
	classes := map[string]string{"gdask": editionClass, "dask": "import distributed, tables\nclass Model(distributed.Worker): pass"}
	for kind, class := range classes {
		for _, manager := range []string{"local", "subprocess"} {
			t.Run(kind+"/"+manager, func(t *testing.T) {
				r := newReloadable(t, "{worker-class: model.Model, cluster: {n-workers: 1, send: code, manager: "+manager+"}}")
				r.writeEditionClass()
				for name, text := range map[string]string{"model.py": class, "tables.py": readsData, "unseen.py": "NAME = ''", "edition": "march"} {
					writeIn(t, r.dir, name, text)
				}

				beside := r.dir
				r.dir = t.TempDir()
				r.startInProject()

				writeIn(t, beside, "tables.py", `raise OSError("this edit was not sent")`)
				r.run("scale", "2", "--wait").want(t, exitOK)
			})
		}
	}
}

func TestPythonClass_MovesAndDeletionsAreEdits(t *testing.T) {
	r := startEditionClass(t, "manager: local")
	r.wantEdition("january")
	moveToPackage := func(name string) {
		r.check(os.Mkdir(filepath.Join(r.dir, name), 0o700))
		r.check(os.Rename(filepath.Join(r.dir, name+".py"), filepath.Join(r.dir, name, "__init__.py")))
	}

	moveToPackage("late")
	writeIn(t, filepath.Join(r.dir, "late"), "__init__.py", `raise OSError("no license")`)
	r.run("reload").want(t, exitFailed, "with other contents of late", "no license")
	r.run("restart", "0").want(t, exitOK)
	r.wantEdition("january")

	writeIn(t, filepath.Join(r.dir, "late"), "__init__.py", `NAME = " 2"`)
	moveToPackage("model")
	writeIn(t, r.dir, "tables.py", `EDITION = "february"`)
	r.run("restart", "0").want(t, exitOK)
	r.wantEdition("february 2")
	r.run("status").want(t, exitOK, "which no reload has accepted")

	r.run("reload").want(t, exitOK)
	r.wantEdition("february 2")
	r.wantNoWarning()
}

func TestPythonClass_IgnoresStaleBytecode(t *testing.T) {
	r := newReloadable(t, "{worker-class: model.Model, cluster: {n-workers: 1}}")
	r.writeEditionClass()
	r.startInProject("PYTHONDONTWRITEBYTECODE=")
	r.wantEdition("january")

	path := filepath.Join(r.dir, "tables.py")
	info, err := os.Stat(path)
	r.check(err)
	writeIn(t, r.dir, "edited", `EDITION = "october"`)
	r.check(os.Chtimes(filepath.Join(r.dir, "edited"), info.ModTime(), info.ModTime()))
	r.check(os.Rename(filepath.Join(r.dir, "edited"), path))

	r.run("reload").want(t, exitOK, "replace 1 worker")
	r.wantEdition("october")
}

// What the setup imports depends on the settings, so one version's modules say nothing about the next one's.
func TestPythonClass_SettingsChooseModules(t *testing.T) {
	const class = `import gdask, os, pathlib, sys
class Model(gdask.WorkerClass):
    release: str
    def setup(self):
        sys.path.insert(0, os.path.abspath(self.release))
        pathlib.Path("generated.py").write_text(f"NAME = {open('template').read()!r}")
        import chosen, generated
        os.environ["EDITION"] = chosen.NAME + generated.NAME`
	file := func(release string) string {
		return "{worker-class: model.Model, worker-config: {release: " + release + "}, cluster: {n-workers: 1}}"
	}

	r := newReloadable(t, file("v1"))
	writeIn(t, r.dir, "model.py", class)
	writeIn(t, r.dir, "template", "")
	release := func(name, text string) {
		r.check(os.MkdirAll(filepath.Join(r.dir, name), 0o700))
		writeIn(t, filepath.Join(r.dir, name), "chosen.py", text)
	}
	release("v1", `NAME = "january"`)
	r.startInProject()
	r.wantEdition("january")

	const needsData = `NAME = open(__file__ + ".txt").read()`
	release("v1", needsData)
	r.edit(file("./v1"))
	r.run("reload").want(t, exitFailed, "chosen.py.txt")
	r.run("restart", "0").want(t, exitOK)
	r.wantEdition("january")

	release("v1", `NAME = "january"`)
	release("v2", needsData)
	writeIn(t, filepath.Join(r.dir, "v2"), "chosen.py.txt", "february")
	r.edit(file("v2"))
	r.run("reload").want(t, exitOK)
	r.wantEdition("february")

	writeIn(t, r.dir, "template", " 2")
	r.run("reload", "--all").want(t, exitOK)
	r.wantEdition("february 2")
	r.wantNoWarning()
}

// A snapshot may contain what an earlier setup has generated.
func TestPythonClass_BesideFileRunsWhatItGenerates(t *testing.T) {
	const class = `import gdask, os, pathlib
class Model(gdask.WorkerClass):
    def setup(self):
        here = pathlib.Path(__file__).parent
        (here / "generated.py").write_text(f"NAME = {(here / 'template').read_text()!r}")
        import generated
        os.environ["EDITION"] = generated.NAME`

	r := newReloadable(t, "{worker-class: model.Model, cluster: {n-workers: 1, threads-per-worker: 1, send: code}}")
	writeIn(t, r.dir, "model.py", class)
	writeIn(t, r.dir, "generated.py", `NAME = "january"`)
	writeIn(t, r.dir, "template", "february")

	r.dir = t.TempDir()
	r.startInProject()
	r.wantEdition("february")
}
