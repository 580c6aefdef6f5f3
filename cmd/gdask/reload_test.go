//go:build unix

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/clusterconfig"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
	"github.com/gdask/gdask/sdk/status"
)

// reloadable is a running project that has the plugin label of each kind.
type reloadable struct {
	*project
	labels  string // see labelEnv
	cluster *child
	address string

	startAgain func() *child
	keepsJobs  bool // they outlive the cluster's process
}

func newReloadable(t *testing.T, configuration string) *reloadable {
	t.Helper()
	if testing.Short() {
		t.Skip("starts many processes")
	}

	r := &reloadable{project: newProject(t, ""), labels: t.TempDir()}
	r.env = append(r.env, "GDASK_PLUGIN_PATH="+r.plugins)
	for _, name := range []string{"GDASK_PYTHON", "KUBECONFIG", "PATH", "SLURM_CONF"} {
		r.env = append(r.env, name+"="+os.Getenv(name))
	}

	r.edit(configuration)
	for _, kind := range []string{"worker", "comm", "admission"} {
		r.install(kind, "1.0.0")
	}
	return r
}

func startReloadable(t *testing.T, configuration string, args ...string) *reloadable {
	t.Helper()

	r := newReloadable(t, configuration)
	r.startWith(func(flags []string) *child { return r.start("", slices.Concat(args, flags)...) })
	return r
}

// startWith starts the cluster's process, which gets the project's flags. The other commands must not read its file.
func (r *reloadable) startWith(start func(flags []string) *child) {
	r.t.Helper()

	flags := r.flags
	r.flags = nil
	r.startAgain = func() *child { return start(flags) }

	r.cluster = r.startAgain()
	r.cluster.out.await(r.t, "Scheduler at:", r.cluster.done)
	_, rest, _ := strings.Cut(r.cluster.out.String(), "Scheduler at:")
	r.address = strings.Fields(rest)[0]
	r.stopAtCleanup()
}

// stopAtCleanup stops the cluster's current process, and checks that it leaves no plugin behind.
func (r *reloadable) stopAtCleanup() {
	process := r.cluster
	r.t.Cleanup(func() {
		if process != r.cluster {
			return
		}

		r.run("stop").want(r.t, exitOK)
		process.expectExit(r.t, exitOK)
		r.wantRunning()
		if r.t.Failed() {
			r.t.Log(process.err)
		}
	})
}

func (r *reloadable) connect() *gdask.Client {
	client := connect(r.t, r.t.Context(), r.address)
	r.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (r *reloadable) edit(configuration string) {
	r.check(os.WriteFile(r.file, []byte(configuration), 0o600))
}

func (r *reloadable) install(kind, version string) {
	name := "gdask-plugin-" + kind + "-label"
	script := r.script(name, fmt.Sprintf("%s= %s='%s %s %s'", commandEnv, labelEnv, kind, version, r.labels))
	r.check(os.Rename(script, filepath.Join(r.plugins, name)))
}

func (r *reloadable) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *reloadable) run(verb string, args ...string) result {
	r.t.Helper()
	return r.start(verb, append([]string{r.address}, args...)...).result(r.t)
}

// runningLabels returns the labels of the plugins' live processes, by PID.
func (r *reloadable) runningLabels() map[int]string {
	r.t.Helper()

	files, err := os.ReadDir(r.labels)
	r.check(err)

	labels := map[int]string{}
	for _, file := range files {
		pid, _ := strconv.Atoi(file.Name())
		if text, _ := os.ReadFile(filepath.Join(r.labels, file.Name())); syscall.Kill(pid, 0) == nil {
			labels[pid] = strings.TrimSpace(string(text))
		}
	}
	return labels
}

// wantRunning checks those labels, and returns the PIDs.
func (r *reloadable) wantRunning(want ...string) (pids []int) {
	r.t.Helper()

	labels := r.runningLabels()
	pids = slices.Sorted(maps.Keys(labels))
	got := slices.Collect(maps.Values(labels))

	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Fatalf("running %q, want %q", got, want)
	}
	return pids
}

func (r *reloadable) wantWorkers(want string) {
	r.t.Helper()

	var c status.Cluster
	r.check(json.Unmarshal([]byte(r.run("status", "--json").out), &c))

	var got []string
	for _, w := range c.Workers {
		got = append(got, fmt.Sprintf("%s:%d", w.Name, w.Threads))
	}
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		r.t.Fatalf("the workers and their threads are %q, want %q", got, want)
	}
}

func (r *reloadable) wantNoWarning() {
	r.t.Helper()
	if out := r.run("status").out; strings.Contains(out, "what runs") {
		r.t.Fatal(out)
	}
}

func labelClass(text string) string {
	return "worker-class: label\nworker-config: {text: " + text + "}\n"
}

// forEachManager runs a test with workers that are children of the cluster, and with jobs.
func forEachManager(t *testing.T, test func(t *testing.T, flag string)) {
	for _, manager := range []string{"local", "subprocess"} {
		t.Run(manager, func(t *testing.T) { test(t, "--cluster="+manager) })
	}
}

func TestReload_FinishesTasksAndKeepsValues(t *testing.T) {
	forEachManager(t, func(t *testing.T, manager string) {
		r := startReloadable(t, labelClass("january"), manager, "--n-workers=1", "--threads-per-worker=3")
		before := r.wantRunning("worker 1.0.0 january")

		r.install("worker", "1.0.0")
		r.wantNoWarning()
		r.run("reload").want(t, exitOK, "Nothing to replace")

		ctx := t.Context()
		client := r.connect()
		values, err := gdask.Scatter(ctx, client, []int{41}, gdask.ScatterOptions{})
		r.check(err)

		runs := t.TempDir()
		gate := testgate.New(t)
		task := countedParent.Submit(client, runs, gate.Address())
		gate.Await(t)

		r.edit(labelClass("february"))
		r.install("worker", "2.0.0")
		r.run("status").want(t, exitOK, "cluster.yaml", "worker-config.text")
		r.run("reload", "--dry-run").want(t, exitOK, "worker class label: 1.0.0", "-> 2.0.0", "replace 1 worker: 0")
		if after := r.wantRunning("worker 1.0.0 january"); !slices.Equal(after, before) {
			t.Fatal("the worker was restarted without a reason")
		}

		reload := r.start("reload", r.address, "--json")
		reload.err.await(t, "waiting for worker 0 to finish", reload.done)
		gate.Open()
		reload.result(t).want(t, exitOK, `"state": "done"`)

		r.wantRunning("worker 2.0.0 february")
		r.wantWorkers("0:3")
		r.wantNoWarning()
		r.run("history").want(t, exitOK, "started a reload", "finished the reload")

		got, err := gdask.Gather(ctx, append(values, task))
		started, _ := os.ReadDir(runs)
		if !slices.Equal(got, []int{41, 101}) || len(started) != 2 {
			t.Errorf("got %v, %v after %d runs of 2 tasks", got, err, len(started))
		}
	})
}

func TestReload_FailureKeepsOldVersion(t *testing.T) {
	forEachManager(t, func(t *testing.T, manager string) {
		r := startReloadable(t, labelClass("a"), manager, "--n-workers=1")
		before := r.wantRunning("worker 1.0.0 a")

		for file, message := range map[string]string{
			"worker-class: [":                           "cluster.yaml",
			"worker-class: lable":                       "lable",
			labelClass("b, txet: c"):                    "txet",
			labelClass("b") + "admission: [nobody]":     "nobody",
			labelClass("b") + "cluster: {n-wrokers: 1}": "n-wrokers",
		} {
			r.edit(file)
			r.run("reload").want(t, exitFailed, "nothing was reloaded", message)
		}
		if after := r.wantRunning("worker 1.0.0 a"); !slices.Equal(after, before) {
			t.Fatal("an invalid file has restarted the worker")
		}

		r.edit(labelClass("a"))
		r.check(os.WriteFile(filepath.Join(r.plugins, "gdask-plugin-worker-label"), []byte("#!/bin/sh\nexit 3"), 0o600))
		r.run("reload").want(t, exitFailed, "nothing was reloaded", "exit code 3")
		r.run("restart", "0").want(t, exitOK)
		before = r.wantRunning("worker 1.0.0 a")

		r.edit("admission: [label]\nworker-class: label\nworker-secrets: {text: {file: '" + write(t, "secret", "hunter2-hunter2") + "'}}")
		r.install("worker", brokenVersion)
		failed := r.run("reload")
		failed.want(t, exitFailed, "keeps its previous configuration", "no license")
		if all := failed.out + failed.err + r.run("history").out + r.run("status", "--json").out; strings.Contains(all, "hunter2") {
			t.Errorf("a secret is shown:\n%s", all)
		}
		if after := r.wantRunning("worker 1.0.0 a"); !slices.Equal(after, before) {
			t.Fatal("the worker was restarted")
		}

		// The old file is no longer installed.
		r.run("restart", "0").want(t, exitOK, "cluster.yaml", "last reload failed")
		r.run("scale", "2", "--wait").want(t, exitOK)
		r.wantRunning("worker 1.0.0 a", "worker 1.0.0 a")

		r.edit(labelClass("a"))
		r.install("worker", "1.0.0")
		r.run("reload").want(t, exitOK, "Nothing to replace")

		// A restart picks up the installed file again, and a reload knows which workers have it.
		r.install("worker", "2.0.0")
		r.run("restart", "0").want(t, exitOK)
		r.run("reload").want(t, exitOK, "replace 1 worker: 1")
		r.wantRunning("worker 2.0.0 a", "worker 2.0.0 a")
	})
}

func TestReload_SecondTakesOver(t *testing.T) {
	r := startReloadable(t, labelClass("a"), "--n-workers=1")
	before := r.wantRunning("worker 1.0.0 a")

	gate := testgate.New(t)
	task := waitAtGate.Submit(r.connect(), 1, gate.Address())
	gate.Await(t)

	r.install("worker", "2.0.0")
	first := r.start("reload", r.address)
	first.err.await(t, "worker 1 to finish its first task", first.done)
	r.run("status", "--check").want(t, exitOK, "a reload is in progress")
	r.run("explain").want(t, exitOK, "a reload is in progress")

	r.install("worker", "1.0.0")
	r.run("reload").want(t, exitOK)
	first.result(t).want(t, exitFailed, "a later reload")
	if after := r.wantRunning("worker 1.0.0 a"); !slices.Equal(after, before) {
		t.Error("the worker was restarted")
	}

	gate.Open()
	_, err := task.Result(t.Context())
	r.check(err)
}

func TestReload_AllReplacesUnchangedProcesses(t *testing.T) {
	r := startReloadable(t, labelClass("a")+"admission: [label]", "--n-workers=1")
	r.run("submit", "--wait", "--", "true").want(t, exitOK)
	before := r.wantRunning("admission 1.0.0", "worker 1.0.0 a")

	r.run("reload", "--all").want(t, exitOK, "replace admission plugin label", "replace 1 worker", "untested, because there was no work")
	r.run("submit", "--wait", "--", "true").want(t, exitOK)
	for _, pid := range r.wantRunning("admission 1.0.0", "worker 1.0.0 a") {
		if slices.Contains(before, pid) {
			t.Errorf("process %d was not replaced", pid)
		}
	}
	r.run("reload").want(t, exitOK, "Nothing to replace")
}

func TestReload_WarnsOfEditedSource(t *testing.T) {
	r := startReloadable(t, labelClass("a"), "--n-workers=1")
	source := filepath.Dir(write(t, "main.go", "package main"))
	r.check(catalog.KeepBuild(filepath.Join(r.plugins, "gdask-plugin-worker-label"), "lock", "", catalog.ReadBuildSource(source)))

	writeIn(t, source, "main.go", "package main // edited")
	r.run("reload").want(t, exitOK, "Nothing to replace", "its source has changed", "plugin install", source)
	r.start("plugin", "list").result(t).want(t, exitOK, "its source has changed")
}

type keptNumber struct{ N int }

var keepNumber = gdask.ActorFunc[*keptNumber]("cmdtest.keepNumber", func(n int) *keptNumber { return &keptNumber{n} })

func TestReload_KeepsActorUnlessForced(t *testing.T) {
	r := startReloadable(t, labelClass("a"), "--n-workers=1")
	future := keepNumber.Submit(r.connect(), 7)
	defer future.Release()
	actor, err := future.Result(t.Context())
	r.check(err)

	r.edit(labelClass("b"))
	r.run("reload").want(t, exitFailed, "worker 0 was left running", "actor", "--force")
	r.run("status").want(t, exitOK, "1 worker: 0")
	r.wantRunning("worker 1.0.0 a")
	if n, err := gdask.Attribute[int](t.Context(), actor, "N"); n != 7 {
		t.Fatalf("got %d, %v", n, err)
	}

	r.run("reload", "--force").want(t, exitOK)
	r.wantRunning("worker 1.0.0 b")
}

func TestReload_ResizesPools(t *testing.T) {
	const threads = "cluster: {threads-per-worker: 1}\n"
	r := startReloadable(t, threads+"pools: {a: {n-workers: 1}, b: {n-workers: 1}}")
	values, err := gdask.Scatter(t.Context(), r.connect(), []int{1, 2}, gdask.ScatterOptions{})
	r.check(err)

	r.edit(threads + "pools: {a: {n-workers: 2}, b: {n-workers: 1, threads-per-worker: 2}}\nprotocol: ws")
	r.run("reload").want(t, exitOK, "scale pool a to 2 workers", "replace 1 worker: b-0", "ws (needs a new scheduler)")
	r.wantWorkers("a-0:1 a-1:1 b-0:2")
	r.run("status").want(t, exitOK, "protocol")

	r.edit(threads + "pools: {c: {adapt: '1:1'}}")
	r.run("reload").want(t, exitOK, "remove pool a", "remove pool b")
	r.wantWorkers("c-0:1")
	r.wantNoWarning()

	if got, err := gdask.Gather(t.Context(), values); !slices.Equal(got, []int{1, 2}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestReload_PoliciesOfStandaloneScheduler(t *testing.T) {
	r := startReloadable(t, "", "scheduler", "--port=0")
	byHand := r.start("worker", r.address, "--name=h4")
	byHand.out.await(t, "Worker at:", byHand.done)

	forbid := func(command string) {
		r.edit("admission: [label]\nplugins: {admission: {label: {config: {text: " + command + "}}}}")
	}

	forbid("date")
	r.run("reload").want(t, exitOK, "start admission plugin label", "did not start: h4")
	r.run("submit", "--", "date").want(t, exitFailed, "date is forbidden")
	r.run("submit", "--", "pwd").want(t, exitOK)

	forbid("pwd")
	r.install("admission", "2.0.0")
	r.run("status").want(t, exitOK, "admission label 1.0.0")
	r.run("reload").want(t, exitOK, "replace admission plugin label")
	r.run("workers").want(t, exitOK, "admission label 2.0.0")
	r.run("submit", "--", "pwd").want(t, exitFailed, "pwd is forbidden")
	r.run("submit", "--", "date").want(t, exitOK)
	r.wantRunning("admission 2.0.0 pwd")

	r.edit("")
	r.run("reload").want(t, exitOK, "stop admission plugin label")
	r.run("submit", "--", "pwd").want(t, exitOK)
	r.wantRunning()
}

func TestReload_FailingPoolDoesNotHoldUpPolicy(t *testing.T) {
	r := startReloadable(t, labelClass("a"), "--n-workers=0")
	r.install("worker", brokenVersion)
	r.run("reload").want(t, exitOK)
	r.run("scale", "1").want(t, exitOK)

	r.edit(labelClass("a") + "admission: [label]")
	r.run("reload").want(t, exitOK, "start admission plugin label")
}

func TestReload_CommPlugin(t *testing.T) {
	file := func(text string) string {
		return "protocol: label\nplugins: {comm: {label: {config: {text: " + text + "}}}}"
	}
	r := startReloadable(t, file("a"), "--n-workers=1")
	values, err := gdask.Scatter(t.Context(), r.connect(), []int{41}, gdask.ScatterOptions{})
	r.check(err)

	r.edit(file("b"))
	r.install("comm", "2.0.0")
	r.run("reload").want(t, exitOK, "replace comm plugin label")
	r.wantRunning("comm 2.0.0 b")

	r.install("comm", brokenVersion)
	r.run("reload").want(t, exitFailed, "does not work", "no license")
	r.run("reload", "--no-surge").want(t, exitFailed, "did not reach the scheduler")
	r.run("status").want(t, exitOK, "comm label 2.0.0")
	r.wantRunning("comm 2.0.0 b")

	if n, err := values[0].Result(t.Context()); n != 41 {
		t.Errorf("got %d, %v", n, err)
	}
}

func TestReload_NeedsRightToRestart(t *testing.T) {
	r := startReloadable(t, "distributed: {scheduler: {blocked-handlers: [restart]}}", "--n-workers=0")
	r.run("reload").want(t, exitFailed, "the right to restart")
}

func TestReload_FromGo(t *testing.T) {
	const file = "cluster: {n-workers: 9, processes: false, dashboard-address: none, threads-per-worker: %d}"
	path := write(t, "cluster.yaml", fmt.Sprintf(file, 1))
	t.Setenv("HOME", t.TempDir())

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	started, err := clusterconfig.File(path, func(o *cluster.LocalOptions) { o.Workers = 2 }).StartCluster(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = started.Close() }()

	if err := os.WriteFile(path, fmt.Appendf(nil, file, 3), 0o600); err != nil {
		t.Fatal(err)
	}
	report, err := started.(*cluster.LocalCluster).Reload(ctx, status.ReloadOptions{})
	if want := (status.Change{Subject: "cluster.threads-per-worker", From: "1", To: "3"}); err != nil || report.Changes[0] != want {
		t.Fatalf("got %+v, %v", report, err)
	}

	client := connect(t, ctx, started.SchedulerAddress())
	defer func() { _ = client.Close() }()

	s, err := client.Admin().Status(ctx)
	if err != nil || len(s.Workers) != 2 || s.Threads != 6 {
		t.Errorf("got %+v, %v", s, err)
	}
}

// A key that a reload accepts must set only options that it applies, and one that it leaves alone must set none.
func TestReload_KeysDoNotReachScheduler(t *testing.T) {
	if testing.Short() {
		t.Skip("loads thousands of configurations")
	}
	isolateConfiguration(t)

	applied := strings.Fields(`Worker Threads MemoryLimit Processes Adapt Pools Admission Plugins.Classes Plugins.Protocols
		Plugins.Admission Plugins.Dirs Plugins.Strict Plugins.Nanny Plugins.Lifetime Scheduler.Admission`)

	samples := keySamples(t)
	isolateConfiguration(t) // one of them has set an environment variable

	for _, sample := range samples {
		file := write(t, "cluster.yaml", "")
		s, _, _ := commandLineOf{Args: []string{"--config", file}}.load(nil)
		source := s.Source(func(*settings.Settings) error { return nil })
		if err := os.Rename(sample.file, file); err != nil {
			t.Fatal(err)
		}

		o, changes, err := source.Read()
		if err != nil || len(changes) == 0 {
			t.Errorf("%s: the change is not noticed: %v", sample.key, err)
		}

		o.Source = nil
		o.Scheduler.Version = s.Options.Scheduler.Version
		before := flatOptions(s.Options, s)
		isAccepted := slices.ContainsFunc(changes, func(c status.Change) bool { return !c.NeedsRestart })
		for option, value := range flatOptions(o, s) {
			isApplied := slices.ContainsFunc(applied, func(prefix string) bool { return strings.HasPrefix(strings.TrimPrefix(option, "."), prefix) })
			isEmptySection := before[option] == "" && slices.Contains([]string{"0", "0s", "false"}, value)
			if value != before[option] && !isEmptySection && (!isAccepted || !isApplied) {
				t.Errorf("%s changes %s in a reload", sample.key, option)
			}
		}
	}
}
