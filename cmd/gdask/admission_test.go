//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// newGateUser returns a user who has the admission plugin "gate" installed. It creates the user's marker.
func newGateUser(t *testing.T) *classUser {
	t.Helper()

	u := newClassUser(t)
	plugin := u.script("gdask-plugin-admission-gate", fmt.Sprintf("%s= %s='%s'", commandEnv, gateEnv, u.marker))
	u.env = append(u.env, "GDASK_PLUGIN_PATH="+filepath.Dir(plugin))
	return u
}

func (u *classUser) useBackground() {
	background := newBackgroundUser(u.t) // its cleanup waits for the cluster's process to exit
	u.env = append(u.env, "HOME="+background.home)
}

// Python's entry points are tested if GDASK_PYTHON names an interpreter with Dask.
func TestAdmission_EveryEntryPointUsesIt(t *testing.T) {
	sources := map[string]func(u *classUser){
		"flag": func(u *classUser) {
			u.flags = []string{"--admission=gate"}
			u.class = "gate"
		},
		"variable": func(u *classUser) { u.env = append(u.env, "GDASK_ADMISSION=gate") },
		"file": func(u *classUser) {
			u.file = write(u.t, "cluster.yaml", "admission: [gate]")
			u.flags = []string{"--config", u.file}
		},
	}

	goProgram := func(constructor string) func(u *classUser) {
		return func(u *classUser) {
			env := []string{constructorEnv + "=" + constructor, "GDASK_CONFIG=" + u.file}
			u.program(env, u.self, append([]string{""}, strings.Fields(u.class)...)...).want(u.t, exitOK)
		}
	}

	entryPoints := map[string]func(u *classUser){
		"gdask": func(u *classUser) { u.serve("Interrupt", "", "--n-workers=1") },
		"run":   func(u *classUser) { u.start("run", "--n-workers=1", "--", "true").expectExit(u.t, exitOK) },
		"scheduler": func(u *classUser) {
			scheduler := u.start("scheduler", "--port=0")
			scheduler.out.await(u.t, "Scheduler at:", scheduler.done)

			u.flags = nil
			u.serve("Worker at:", "worker", strings.Fields(scheduler.out.String())[2])
			scheduler.signal(u.t, os.Interrupt)
			scheduler.expectExit(u.t, exitOK)
		},
		"submit": func(u *classUser) {
			u.useBackground()
			u.start("submit", "background", "--wait", "--", "true").result(u.t).want(u.t, exitOK)
		},
		"cluster.Local":      goProgram("Local"),
		"cluster.Subprocess": goProgram("Subprocess"),
	}

	if python := os.Getenv("GDASK_PYTHON"); python != "" {
		const source = `import gdask, sys
options = {name: value for name, value in zip(["admission", "config"], sys.argv[1:]) if value}
`
		for name, call := range map[string]string{
			"Client":            "Client(n_workers=1, dashboard_address=None, **options)",
			"Cluster":           "Cluster(n_workers=1, **options)",
			"SubprocessCluster": `SubprocessCluster(n_workers=1, dashboard_address=None, admission=options.pop("admission", None), worker_kwargs=options)`,
		} {
			entryPoints["python "+name] = func(u *classUser) {
				u.program(u.pythonEnv(), python, "-c", source+"gdask."+call+".close()", u.class, u.file).want(u.t, exitOK)
			}
		}
	}

	for source, selectPlugin := range sources {
		for name, start := range entryPoints {
			t.Run(source+"/"+name, func(t *testing.T) {
				u := newGateUser(t)
				selectPlugin(u)
				start(u)
				if _, err := os.Stat(u.marker); err != nil {
					t.Errorf("the plugin was not asked: %v", err)
				}
			})
		}
	}
}

func TestAdmission_IsNeverDroppedSilently(t *testing.T) {
	u := newGateUser(t)
	u.start("scheduler", "--port=0", "--admission=gate,absent").result(t).want(t, exitFailed, "--admission", `"absent"`)
	u.start("run", "--admission=gate", "--admission=gate", "--", "true").result(t).want(t, exitFailed, `--admission lists "gate" twice`)
	u.start("submit", "tcp://127.0.0.1:1", "--admission=gate", "--", "true").result(t).
		want(t, exitUsage, "--admission applies to the background cluster")

	u.file = write(t, "cluster.yaml", "{admission: gate, plugins: {admission: {gate: {config: {batches: reject}}}}}")
	u.goProgram("Local").want(t, exitFailed, "selects admission plugin gate and sets plugins.admission.gate")

	if python := os.Getenv("GDASK_PYTHON"); python != "" {
		env := append(u.pythonEnv(), "GDASK_ADMISSION=absent")
		u.program(env, python, "-c", "import gdask; gdask.SSHCluster(['localhost', 'localhost'])").
			want(t, exitFailed, "selects admission plugin absent, but the scheduler reads the configuration on localhost")
		u.program(env, python, "-c", "import gdask; gdask.LocalCluster(n_workers=0, dashboard_address=None, admission=[]).close()").
			want(t, exitOK)
	}
}

func TestAdmission_ConfigErrorsHaveLines(t *testing.T) {
	u := newGateUser(t)
	file := write(t, "cluster.yaml", "admission: [gate]\nplugins:\n  admission:\n    gate:\n      config:\n        batchez: reject\n")

	const want = "cluster.yaml:6: plugins.admission.gate.config.batchez"
	u.start("config", "check", file).result(t).want(t, exitFailed, want)
	u.start("scheduler", "--config", file, "--port=0").result(t).want(t, exitFailed, want)
	u.start("run", "--config", file, "--", "true").result(t).want(t, exitFailed, want)

	u.start("config", "check", write(t, "cluster.yaml", "\nadmission: [gat]")).result(t).want(t, exitFailed, "cluster.yaml:2: admission", "gate")
}

// Each configuration also makes the idle background cluster restart.
func TestAdmission_SettingsApply(t *testing.T) {
	u := newGateUser(t)
	u.useBackground()
	submit := func(settings string) result {
		file := write(t, "cluster.yaml", "{admission: gate, plugins: {admission: {gate: {"+settings+"}}}}")
		return u.start("submit", "background", "--config", file, "--wait", "--", "true").result(t)
	}

	submit("config: {batches: reject}").want(t, exitFailed, "rejected by admission plugin gate: no true here")
	submit("config: {batches: fail}").want(t, exitFailed, "admission plugin gate could not decide", "the ledger is down")
	submit("config: {batches: fail}, on-failure: accept").want(t, exitOK)
}
