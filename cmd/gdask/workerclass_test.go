//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/testing/sshtest"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// classUser has the worker class "mark" installed, and selects it in one way.
type classUser struct {
	t      *testing.T
	self   string
	marker string // created by the class's setup
	env    []string
	flags  []string

	class, file string // for programs: the argument, and the configuration file
}

func newClassUser(t *testing.T) *classUser {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	u := &classUser{t: t, self: self, marker: filepath.Join(t.TempDir(), "marker")}
	plugin := u.script("gdask-plugin-worker-mark", fmt.Sprintf("%s= %s='%s'", commandEnv, markEnv, u.marker))
	u.env = []string{
		"HOME=" + t.TempDir(), "GDASK_PLUGIN_PATH=" + filepath.Dir(plugin),
		"GDASK_CLUSTER__DASHBOARD_ADDRESS=none", "GDASK_CLUSTER__HOST=127.0.0.1",
	}
	return u
}

// script returns the path of a script that runs the test binary with the given variables.
func (u *classUser) script(name, variables string) string {
	path := write(u.t, name, fmt.Sprintf("#!/bin/sh\n%s exec '%s' \"$@\"\n", variables, u.self))
	if err := os.Chmod(path, 0o700); err != nil {
		u.t.Fatal(err)
	}
	return path
}

// start runs a gdask command with the user's selection.
func (u *classUser) start(verb string, args ...string) *child {
	words := slices.Concat(u.flags, args)
	if verb != "" {
		words = append([]string{verb}, words...)
	}
	return spawnChanged(u.t, func(cmd *exec.Cmd) { cmd.Env = append(cmd.Env, u.env...) }, words...)
}

// serve runs a command until it prints text.
func (u *classUser) serve(text, verb string, args ...string) {
	c := u.start(verb, args...)
	c.out.await(u.t, text, c.done)
	c.signal(u.t, os.Interrupt)
	c.expectExit(u.t, exitOK)
}

// program runs a program that starts its own cluster.
func (u *classUser) program(env []string, path string, args ...string) result {
	return spawnChanged(u.t, func(cmd *exec.Cmd) {
		cmd.Path = path
		cmd.Args = append([]string{path}, args...)
		cmd.Env = slices.Concat(cmd.Env, u.env, []string{commandEnv + "="}, env)
	}).result(u.t)
}

func (u *classUser) goProgram(constructor string) result {
	return u.program([]string{constructorEnv + "=" + constructor, "GDASK_CONFIG=" + u.file}, u.self, u.class)
}

// pythonEnv lets a Python program find this tree's package and the test binary.
func (u *classUser) pythonEnv() []string {
	packages, err := filepath.Abs("../../sdk/python")
	if err != nil {
		u.t.Fatal(err)
	}
	return []string{"PYTHONPATH=" + packages, "GDASK_BIN=" + u.script("gdask", commandEnv+"=1")}
}

func (u *classUser) pythonProgram(call string) result {
	const source = `import gdask, sys
options = {name: value for name, value in zip(["worker_class", "config"], sys.argv[1:]) if value}
`
	return u.program(u.pythonEnv(), os.Getenv("GDASK_PYTHON"), "-c", source+"gdask."+call+".close()", u.class, u.file)
}

// Python's entry points are tested if GDASK_PYTHON names an interpreter with Dask.
func TestWorkerClass_EveryEntryPointUsesIt(t *testing.T) {
	sources := map[string]func(u *classUser){
		"flag": func(u *classUser) {
			u.flags = []string{"--worker-class=mark"}
			u.class = "mark"
		},
		"variable": func(u *classUser) { u.env = append(u.env, "GDASK_WORKER_CLASS=mark") },
		"file": func(u *classUser) {
			u.file = write(u.t, "cluster.yaml", "worker-class: [mark]")
			u.flags = []string{"--config", u.file}
		},
	}

	scheduler := begin(t, environ(t), "scheduler", "--port=0", "--dashboard-address=none")
	address := scheduler.waitForOutput(t, "Scheduler at:")

	entryPoints := map[string]func(u *classUser){
		"gdask":  func(u *classUser) { u.serve("Interrupt", "", "--n-workers=1") },
		"run":    func(u *classUser) { u.start("run", "--n-workers=1", "--", "true").expectExit(u.t, exitOK) },
		"worker": func(u *classUser) { u.serve("Worker at:", "worker", address) },
		"submit": func(u *classUser) {
			background := newBackgroundUser(u.t) // its cleanup waits for the cluster's process to exit
			u.env = append(u.env, "HOME="+background.home)

			u.start("submit", "background", "--wait", "--", "sh", "-c", `test "$MARKED" = yes`).result(u.t).want(u.t, exitOK)
		},
		"cluster.Local":      func(u *classUser) { u.goProgram("Local").want(u.t, exitOK) },
		"cluster.Subprocess": func(u *classUser) { u.goProgram("Subprocess").want(u.t, exitOK) },
	}

	if !testing.Short() {
		entryPoints["ssh"] = func(u *classUser) {
			hosts := sshtest.Start(u.t, 1)
			config, err := json.Marshal(map[string]any{"connect-options": hosts.Options})
			if err != nil {
				u.t.Fatal(err)
			}

			u.env = append(u.env, "GDASK_PLUGINS__CLUSTER__SSH__CONFIG="+string(config))
			u.serve("Interrupt", "ssh", hosts.Names[0])
		}
	}

	if os.Getenv("GDASK_PYTHON") != "" {
		for name, call := range map[string]string{
			"Client":            "Client(n_workers=1, dashboard_address=None, **options)",
			"LocalCluster":      "LocalCluster(n_workers=1, dashboard_address=None, **options)",
			"Cluster":           "Cluster(n_workers=1, **options)",
			"SubprocessCluster": `SubprocessCluster(n_workers=1, dashboard_address=None, worker_class=options.pop("worker_class", None), worker_kwargs=options)`,
		} {
			entryPoints["python "+name] = func(u *classUser) { u.pythonProgram(call).want(u.t, exitOK) }
		}
	}

	for source, selectClass := range sources {
		for name, start := range entryPoints {
			t.Run(source+"/"+name, func(t *testing.T) {
				u := newClassUser(t)
				selectClass(u)
				start(u)
				if _, err := os.Stat(u.marker); err != nil {
					t.Errorf("the class was not set up: %v", err)
				}
			})
		}
	}

	scheduler.close(t)
}

func TestWorkerClass_IsNeverDroppedSilently(t *testing.T) {
	other := begin(t, environ(t), "--n-workers=1", "--no-processes", "--dashboard-address=none")
	address := other.waitForOutput(t, "Scheduler at:")

	u := newClassUser(t)
	u.start("run", "--n-workers=1", "--worker-class=audit", "--worker-class=mark", "--",
		"env", commandEnv+"=", constructorEnv+"=Local", u.self, "").result(t).
		want(t, exitFailed, "to use both, pass --worker-class=audit,mark", "would not run under mark")

	if python := os.Getenv("GDASK_PYTHON"); python != "" {
		const source = `import gdask
try:
    gdask.LocalCluster(n_workers=0, dashboard_address=None)
except TypeError as error:
    print(error)
gdask.LocalCluster(n_workers=0, dashboard_address=None, worker_class="dask").close()
with gdask.Client(n_workers=3) as client:
    print([worker["gdask_class"] for worker in client.scheduler_info()["workers"].values()])`
		u.env = append(u.env, u.pythonEnv()...)
		u.start("run", "--n-workers=1", "--worker-class=mark", "--", python, "-c", source).result(t).
			want(t, exitOK, "would not run under mark", "ignoring n_workers", "['mark']")

		u.file = write(t, "cluster.yaml", "worker-class: mark")
		u.pythonProgram("LocalCluster(processes=False, **options)").want(t, exitFailed, "conflicts with worker class mark")
	}

	u.file = write(t, "cluster.yaml", "{worker-class: mark, worker-config: {hangs: false}}")
	u.goProgram("Local").want(t, exitFailed, "selects worker class mark and sets worker-config")

	u.env = append(u.env, "GDASK_WORKER_CLASS=mark")
	u.start("submit", address, "--", "true").result(t).
		want(t, exitUsage, "selects worker class mark, but the cluster has workers of class threadpool")
	other.close(t)
}

func TestWorker_StartTimeoutExtendsSetup(t *testing.T) {
	scheduler := begin(t, environ(t), "scheduler", "--port=0", "--dashboard-address=none")
	address := scheduler.waitForOutput(t, "Scheduler at:")

	// The death timeout also limits the nanny's registration. That begins later, so with so small a
	// difference, the limit is reached first however slow the scheduler is.
	limit := testprofile.Scale(3 * time.Second)
	deathTimeout := limit - time.Microsecond

	u := newClassUser(t)
	file := write(t, "c.yaml", fmt.Sprintf("plugins: {worker: {mark: {start-timeout: %v, config: {hangs: true}}}}", limit))
	u.start("worker", address, "--config", file, "--worker-class=mark", "--nworkers=1", fmt.Sprint("--death-timeout=", deathTimeout)).result(t).
		want(t, exitFailed, fmt.Sprint("within ", limit), "raise plugins.worker.mark.start-timeout")
	scheduler.close(t)
}
