//go:build unix

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
	"github.com/gdask/gdask/sdk/status"
)

// project is a directory with a configuration file and its own plugins: the classes mark and
// demo, and the admission plugin gate. It is never the working directory.
type project struct {
	*classUser
	dir, plugins string
}

func newProject(t *testing.T, configuration string) *project {
	t.Helper()

	p := &project{classUser: newClassUser(t), dir: filepath.Join(testdirs.Resolved(t), "my project, 2")}
	p.plugins = filepath.Join(p.dir, "plugins")
	p.file = filepath.Join(p.dir, "cluster.yaml")
	p.flags = []string{"--config", p.file}
	p.env = []string{"HOME=" + t.TempDir(), "GDASK_CLUSTER__DASHBOARD_ADDRESS=none"}

	errs := []error{os.MkdirAll(p.plugins, 0o700), os.WriteFile(p.file, []byte(configuration), 0o600)}
	for name, role := range map[string]string{
		"gdask-plugin-worker-mark":    fmt.Sprintf("%s='%s'", markEnv, p.marker),
		"gdask-plugin-worker-demo":    pluginEnv + "=1.2.3",
		"gdask-plugin-admission-gate": fmt.Sprintf("%s='%s.gate'", gateEnv, p.marker),
	} {
		errs = append(errs, os.Rename(p.script(name, commandEnv+"= "+role), filepath.Join(p.plugins, name)))
	}

	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	return p
}

// launchers returns a function for each way to start the project's cluster. It prints the cluster's status as JSON.
func (p *project) launchers() map[string]func() result {
	report := []string{p.script("gdask", commandEnv+"=1"), "status", "--json"}
	all := map[string]func() result{
		"run": func() result { return p.start("run", append([]string{"--"}, report...)...).result(p.t) },
		"Go":  func() result { return p.program([]string{configFileEnv + "=" + p.file}, p.self, report...) },
	}

	const source = `import gdask, subprocess, sys
cls = getattr(gdask, sys.argv[1])
with cls(config=sys.argv[2]) as started:
    client = started if cls is gdask.Client else gdask.Client(started)
    assert isinstance(started, cls) and client.submit(pow, 2, 5).result() == 32
    subprocess.run([*sys.argv[3:], client.scheduler.address], check=True)
    if client is not started:
        client.close()`

	if python := os.Getenv("GDASK_PYTHON"); python != "" {
		for _, class := range []string{"Client", "LocalCluster", "SubprocessCluster", "Cluster"} {
			all[class] = func() result {
				return p.program(p.pythonEnv(), python, append([]string{"-c", source, class, p.file}, report...)...)
			}
		}
	}
	return all
}

func TestLaunchers_StartTheSameCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster with each launcher")
	}

	const shared = "admission: [gate]\nplugins: {dirs: [plugins], worker: {mrak: {}}}\nscheduler: {state-directory: state}\n"
	for name, tt := range map[string]struct {
		file string
		want []string
	}{
		"one kind of worker": {
			"worker-class: mark\nsecurity: true\ncluster: {n-workers: 1, threads-per-worker: 3, memory-limit: 1GiB}",
			[]string{"tls mark 3 threads 1024 MiB"},
		},
		"pools": {
			"protocol: ws\ncluster: {n-workers: 1, threads-per-worker: 1, memory-limit: 1GiB}\n" +
				"pools: {a: {worker-class: [mark, demo]}, b: {worker-class: demo, threads-per-worker: 2, memory-limit: 2GiB}}",
			[]string{"ws demo 2 threads 2048 MiB", "ws mark,demo 1 threads 1024 MiB"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newProject(t, shared+tt.file)
			for launcher, start := range p.launchers() {
				r := start()

				var c status.Cluster
				if err := json.Unmarshal([]byte(r.out), &c); err != nil || r.code != exitOK {
					t.Fatalf("%s exited with %d and printed:\n%s%s", launcher, r.code, r.out, r.err)
				}

				var got []string
				for _, w := range c.Workers {
					scheme, _, _ := strings.Cut(w.Address, ":")
					got = append(got, fmt.Sprintf("%s %s %d threads %d MiB", scheme, w.Class, w.Threads, w.MemoryLimit>>20))
				}

				slices.Sort(got)
				if !slices.Equal(got, tt.want) {
					t.Errorf("%s started %q, want %q", launcher, got, tt.want)
				}
				if err := os.Remove(p.marker + ".gate"); err != nil {
					t.Errorf("%s did not ask the admission plugin: %v", launcher, err)
				}

				for _, warning := range []string{"cluster.yaml:2: plugins.worker.mrak has no effect", "ignoring scheduler.state-directory"} {
					if n := strings.Count(r.err, warning); n != 1 {
						t.Errorf("%s said %q %d times, want once:\n%s", launcher, warning, n, r.err)
					}
				}
			}
		})
	}
}

func TestLaunchers_GoProgramNamesUnreadKeys(t *testing.T) {
	p := newProject(t, "cluster: {n_workers: 3}")
	p.goProgram("Local").want(t, exitOK, "keys=cluster.n-workers", "clusterconfig.File")
}

func TestBanner_ListsPlugins(t *testing.T) {
	p := newProject(t, "{worker-class: [mark, demo], admission: [gate], plugins: {dirs: [plugins]}}")
	c := p.start("", "--n-workers=0")
	c.out.await(t, "Interrupt", c.done)
	c.signal(t, os.Interrupt)

	c.result(t).want(t, exitOK, "Class:         demo 1.2.3 ("+p.plugins+"/gdask-plugin-worker-demo)", "Class:         mark",
		"Protocol:      tcp (built in)", "Admission:     gate", p.plugins+"/gdask-plugin-admission-gate")
}

func TestStartup_WarnsAboutSkippedBuild(t *testing.T) {
	p := newProject(t, "{worker-class: demo, cluster: {n-workers: 0}}")
	p.env = append(p.env, "GDASK_PLUGIN_PATH="+p.plugins)

	notExecutable := filepath.Dir(write(t, "gdask-plugin-worker-demo", ""))
	for dir, reason := range map[string]string{notExecutable: "is not executable", notExecutable + "/typo": "cannot be searched"} {
		warning := "using " + p.plugins + "/gdask-plugin-worker-demo, because"
		p.start("run", "--plugin-dir", dir, "--", "true").result(t).want(t, exitOK, warning, reason)
		p.start("config", "check", "--plugin-dir", dir).result(t).want(t, exitOK, warning, reason)
	}
}

func TestStartup_MissingClassFailsOnce(t *testing.T) {
	p := newProject(t, "{worker-class: demo, log-level: info, plugins: {worker: {demo: {}}}}")
	p.useBackground()

	for _, args := range [][]string{{""}, {"run", "--", "true"}, {"submit", "background", "--", "true"}} {
		r := p.start(args[0], args[1:]...).result(t)
		r.want(t, exitFailed, `no worker plugin "demo"`, "plugin install SOURCE", "--plugin-dir")
		if lines := strings.Count(r.out+unfolded(r.err), "\n"); lines != 1 {
			t.Errorf("gdask %s printed %d lines, want only the error:\n%s%s", args[0], lines, r.out, r.err)
		}
	}
}

func TestSubmit_RetryKeepsPluginDir(t *testing.T) {
	if testing.Short() {
		t.Skip("starts the background cluster twice")
	}

	p := newProject(t, "worker-class: mark")
	p.useBackground()

	dir := strconv.Quote(p.plugins) // the flag is a list, and the path has a comma
	script := `test "$MARKED" = yes && ! mkdir "$0"`
	p.start("submit", "background", "--plugin-dir", dir, "--wait", "--", "sh", "-c", script, p.marker+".ran").result(t).
		want(t, exitFailed, "1 failed")

	p.flags = nil
	p.start("stop", "background").result(t).want(t, exitOK)
	p.start("retry", "background", "1", "--wait").result(t).want(t, exitOK, "1 done")
}

func TestSubmit_UsesEachProjectsAdmissionPlugin(t *testing.T) {
	if testing.Short() {
		t.Skip("starts the background cluster twice")
	}

	const file = "{admission: [gate], plugins: {dirs: [plugins]}}"
	first, second := newProject(t, file), newProject(t, file)
	first.useBackground()
	second.env = first.env

	for _, p := range []*project{first, second} {
		p.start("submit", "background", "--wait", "--", "true").result(t).want(t, exitOK)
		if _, err := os.Stat(p.marker + ".gate"); err != nil {
			t.Errorf("the project's own build was not asked: %v", err)
		}
	}

	second.start("submit", "background", "--", "sleep", "1000").result(t).want(t, exitOK)
	first.start("submit", "background", "--", "true").result(t).want(t, exitOK, "from another plugins.dirs")
}

func TestStatus_FindsProtocolInPluginDir(t *testing.T) {
	p := newProject(t, "")
	plugin := "#!/bin/sh\necho 'the protocol in the project ran' >&2\nexit 1\n"
	if err := os.WriteFile(filepath.Join(p.plugins, "gdask-plugin-comm-mine"), []byte(plugin), 0o700); err != nil {
		t.Fatal(err)
	}

	r := p.start("status", "--plugin-dir", strconv.Quote(p.plugins), "mine://127.0.0.1:1").result(t)
	if !strings.Contains(r.err, "the protocol in the project ran") {
		t.Errorf("the plugin was not started:\n%s", r.err)
	}
}

// installProtocol gives the project the comm plugin label.
func (p *project) installProtocol() {
	const name = "gdask-plugin-comm-label"
	script := p.script(name, fmt.Sprintf("%s= %s='comm 1.0.0 %s'", commandEnv, labelEnv, p.t.TempDir()))
	if err := os.Rename(script, filepath.Join(p.plugins, name)); err != nil {
		p.t.Fatal(err)
	}
}

func TestStatus_StartsProtocolWithItsSettings(t *testing.T) {
	for _, section := range []string{"config: {text: closed}", "secrets: {text: {env: LABEL_TEXT}}"} {
		p := newProject(t, "plugins: {dirs: [plugins], comm: {label: {"+section+"}}}")
		p.env = append(p.env, "LABEL_TEXT=closed")
		p.installProtocol()
		p.start("status", "label://127.0.0.1:1").result(t).want(t, operate.ExitNoCluster, "the label says")
	}
}

func TestWorker_ListensWithItsOwnProtocol(t *testing.T) {
	p := newProject(t, "plugins: {dirs: [plugins]}")
	p.installProtocol()

	file := filepath.Join(t.TempDir(), "scheduler.json")
	scheduler := p.start("scheduler", "--port=0", "--scheduler-file", file)
	scheduler.out.await(t, "Scheduler at: tcp://", scheduler.done)

	p.serve("Worker at: label://", "worker", "--scheduler-file", file, "--protocol=label", "--nthreads=1")
	scheduler.signal(t, os.Interrupt)
	scheduler.expectExit(t, exitOK)
}

func TestSubmit_UsesClassThatWasInstalledAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a background cluster")
	}

	p := newProject(t, "{worker-class: mark, plugins: {dirs: [plugins]}, cluster: {n-workers: 1}}")
	background := newBackgroundUser(t) // its cleanup waits for the cluster's process to exit
	p.env = append(p.env, "HOME="+background.home)
	submit := func() { p.start("submit", "background", "--wait", "--", "true").result(t).want(t, exitOK) }
	submit()

	marker := p.marker + ".rebuilt"
	rebuilt := p.script("gdask-plugin-worker-mark", fmt.Sprintf("%s= %s='%s'", commandEnv, markEnv, marker))
	if err := os.Rename(rebuilt, filepath.Join(p.plugins, "gdask-plugin-worker-mark")); err != nil {
		t.Fatal(err)
	}

	submit()
	if err := os.Remove(marker); err != nil {
		t.Fatalf("the new build did not set up a worker: %v", err)
	}

	submit()
	if _, err := os.Stat(marker); err == nil {
		t.Error("an unchanged class got new workers")
	}
}
