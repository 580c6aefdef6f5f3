//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
	"github.com/gdask/gdask/sdk/helper/testing/sshtest"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/status"
)

const exitProblems = 5

// restartCluster kills the cluster's process, and starts another with the same command line.
func (r *reloadable) restartCluster() {
	r.t.Helper()

	r.cluster.signal(r.t, syscall.SIGKILL)
	<-r.cluster.done
	if !r.keepsJobs {
		testprofile.Eventually(r.t, "the plugins to exit", func() bool { return len(r.runningLabels()) == 0 })
	}

	r.cluster = r.startAgain()
	r.cluster.out.await(r.t, "Scheduler at:", r.cluster.done)
	r.stopAtCleanup()
}

func (r *reloadable) configuration() *status.Configuration {
	r.t.Helper()
	return decodeResult[struct{ Configuration *status.Configuration }](r.t, r.run("status", "--json")).Configuration
}

// keepBusy submits enough commands for a trial.
func (r *reloadable) keepBusy() {
	r.t.Helper()
	r.run("submit", "--array=1-100000", "--retries=1000", "--", "sleep", "0.05").want(r.t, exitOK)
}

func TestReload_UntestedUntilEachRuntimeFinishes(t *testing.T) {
	r := startReloadable(t, labelClass("a"), "--n-workers=1", "--state-directory", t.TempDir())
	r.run("submit", "--wait", "--", "false").want(t, exitFailed)
	if first := r.run("status", "--check"); first.code != exitOK || strings.Contains(first.out, "untested") {
		t.Fatalf("the first version: %+v", first)
	}

	r.install("worker", "2.0.0")
	r.run("reload").want(t, exitOK, "untested", "--previous")
	r.run("status", "--check").want(t, exitOK, "untested for these runtimes: command, go", "label 2.0.0")

	r.run("submit", "--wait", "--", "true").want(t, exitOK)
	r.run("submit", "--wait", "--", "false").want(t, exitFailed)
	r.run("status", "--check").want(t, exitOK, "untested for these runtimes: go")

	r.edit(labelClass("a") + "admission: [label]") // the workers stay
	r.run("reload").want(t, exitOK)
	r.restartCluster()
	r.run("status").want(t, exitOK, "untested for these runtimes: go")
}

func TestReload_PreviousReturnsFromBrokenVersion(t *testing.T) {
	forEachManager(t, func(t *testing.T, manager string) {
		r := startReloadable(t, labelClass("a")+"admission: [label]", manager, "--n-workers=1", "--state-directory", t.TempDir())
		r.run("reload", "--previous").want(t, exitFailed, "no version from before")

		r.edit(labelClass("b") + "admission: [label]")
		r.install("worker", failingVersion)
		r.install("admission", "2.0.0")
		r.run("reload").want(t, exitOK, "untested")
		r.run("submit", "--wait", "--", "true").want(t, exitFailed)
		r.run("status", "--check").want(t, exitProblems, "1 task failed on it", "no device for b", "--previous")
		r.run("explain", "true-#1-1").want(t, exitOK, "failed: no device for b")

		r.run("reload", "--previous", "--dry-run").want(t, exitOK, failingVersion, "-> 1.0.0", "replace 1 worker")
		r.restartCluster()

		edited := textOf(t, r.file)
		r.edit("{") // the files play no part
		r.run("reload", "--previous").want(t, exitOK, "Reloaded")
		r.edit(edited)

		wantFirst := func() {
			t.Helper()
			r.run("submit", "--wait", "--", "true").want(t, exitOK)
			r.wantRunning("admission 1.0.0", "worker 1.0.0 a")
			r.run("status").want(t, exitOK, "worker class label", "worker-config.text", "because that version was rejected")
		}
		wantFirst()
		r.run("restart", "0").want(t, exitOK)
		wantFirst()
		r.restartCluster()
		wantFirst()

		r.run("reload", "--previous").want(t, exitFailed, "no version from before")
		r.edit(labelClass("c") + "admission: [label]")
		r.run("status").want(t, exitOK, "run `gdask reload` to apply it")
	})
}

func TestReload_PreviousUndoesWhatWasNeverAccepted(t *testing.T) {
	r := startReloadable(t, labelClass("a"), "--n-workers=2")
	r.install("worker", "2.0.0")
	r.run("reload").want(t, exitOK)

	r.install("worker", failingVersion)
	r.run("restart", "0", "1").want(t, exitOK)
	r.run("status", "--check").want(t, exitOK, "2 workers (0, 1), which no reload has accepted", "label "+failingVersion)
	r.run("submit", "--wait", "--", "true").want(t, exitFailed)
	r.run("status", "--check").want(t, exitProblems, "--previous")

	r.run("reload", "--previous").want(t, exitOK, "replace 2 workers")
	r.run("restart", "0").want(t, exitOK)
	r.wantRunning("worker 2.0.0 a", "worker 2.0.0 a")

	// It also ends a trial, and interrupts a canary that hangs.
	r.install("worker", hangingVersion)
	r.run("submit", "--array=1-100000", "--limit=1", "--", "sleep", "0.05").want(t, exitOK)
	hung := r.start("reload", r.address)
	hung.err.await(t, "to finish its first task", hung.done)
	r.run("reload", "--previous").want(t, exitOK)
	hung.result(t).want(t, exitFailed, "a later reload")

	r.run("scale", "3", "--wait").want(t, exitOK)
	r.wantRunning("worker 2.0.0 a", "worker 2.0.0 a", "worker 2.0.0 a")
}

func TestReload_RevertReplacesRestartedProcesses(t *testing.T) {
	r := startReloadable(t, labelClass("a")+"admission: [label]", "--n-workers=2")
	r.keepBusy()
	admission := r.pidOf("admission 1.0.0")

	r.install("worker", failingVersion)
	r.install("admission", "2.0.0")
	r.run("restart", "0").want(t, exitOK)
	r.check(syscall.Kill(admission, syscall.SIGKILL))
	r.run("submit", "--", "true").want(t, exitOK)
	r.wantRunning("admission 2.0.0", "worker 1.0.0 a", "worker "+failingVersion+" a")

	r.run("reload").want(t, exitFailed, "keeps its previous configuration")
	r.run("submit", "--", "true").want(t, exitOK)
	r.wantRunning("admission 1.0.0", "worker 1.0.0 a", "worker 1.0.0 a")

	// Only that version is rejected.
	r.install("worker", "3.0.0")
	r.run("restart", "1").want(t, exitOK)
	r.wantRunning("admission 1.0.0", "worker 1.0.0 a", "worker 3.0.0 a")

	// Once that is accepted, it is what the worker goes back to.
	r.run("reload").want(t, exitOK, "replace 1 worker: 0")
	r.install("worker", brokenVersion)
	r.run("reload").want(t, exitFailed, "no license")
	r.run("restart", "1").want(t, exitOK)
	r.run("submit", "--", "true").want(t, exitOK)
	r.wantRunning("admission 2.0.0", "worker 3.0.0 a", "worker 3.0.0 a")
}

func (r *reloadable) pidOf(label string) int {
	r.t.Helper()
	for pid, text := range r.runningLabels() {
		if text == label {
			return pid
		}
	}
	r.t.Fatalf("no process is %q", label)
	return 0
}

func TestReload_RestartRemembersRejection(t *testing.T) {
	const warning = "starting the last accepted version"
	state := t.TempDir()
	secret := write(t, "secret", "hunter2-hunter2")
	file := func(workers int, text string) string {
		return fmt.Sprintf("cluster: {n-workers: %d, threads-per-worker: 1}\nworker-class: label\n%s", workers, text)
	}

	r := startReloadable(t, file(1, "worker-secrets: {text: {file: '"+secret+"'}}"), "--state-directory", state)
	r.edit(file(1, "worker-config: {text: b}"))
	r.install("worker", brokenVersion)
	r.run("reload").want(t, exitFailed, "no license")

	stored, _ := filepath.Glob(filepath.Join(state, "schedulers", "*.journal", "versions.json"))
	if len(stored) != 1 || strings.Contains(textOf(t, stored[0]), "hunter2") {
		t.Fatalf("the versions are in %v, or have the secret", stored)
	}

	r.edit(file(2, "worker-config: {text: b}"))
	r.restartCluster()
	r.cluster.err.await(t, warning, r.cluster.done)
	r.wantRunning("worker 1.0.0 hunter2-hunter2", "worker 1.0.0 hunter2-hunter2")

	r.install("worker", "2.0.0")
	r.restartCluster()
	r.wantRunning("worker 2.0.0 b", "worker 2.0.0 b")
	r.run("status").want(t, exitOK, "untested")
	if strings.Contains(r.cluster.err.String(), warning) {
		t.Error(r.cluster.err)
	}

	// The store has only what the cluster could return to.
	for _, version := range []string{"3.0.0", "4.0.0", "5.0.0", "6.0.0"} {
		r.install("worker", version)
		r.run("reload").want(t, exitOK)
	}
	if copies, _ := filepath.Glob(filepath.Join(filepath.Dir(stored[0]), "versions/*/*/files/*")); len(copies) != 4 {
		t.Errorf("the store has %v", copies)
	}
}

func TestReload_RestartReplacesJobsOfRejectedVersion(t *testing.T) {
	slurmtest.Start(t, 2)
	r := startReloadable(t, smallJobs+labelClass("a"), "--cluster=slurm", "--state-directory", t.TempDir())
	r.keepsJobs = true
	r.run("scale", "2", "--wait").want(t, exitOK)

	// The worker's task keeps the revert from finishing.
	r.install("worker", "2.0.0")
	r.run("restart", "0", "1").want(t, exitOK)
	r.run("submit", "--wait", "--", "true").want(t, exitOK)
	release := filepath.Join(t.TempDir(), "release")
	r.run("submit", "--", "sh", "-c", `until [ -e "$0" ]; do sleep 0.1; done`, release).want(t, exitOK)

	revert := r.start("reload", r.address, "--previous", "--no-surge")
	revert.err.await(t, "to finish sh", revert.done)
	revert.signal(t, os.Interrupt)
	<-revert.done

	r.restartCluster()
	r.check(os.WriteFile(release, nil, 0o600))
	testprofile.Eventually(t, "the revert", func() bool {
		c := r.configuration()
		return c.Reload != nil && c.Reload.State == status.ReloadDone
	})
	r.run("scale", "2", "--wait").want(t, exitOK)
	r.wantRunning("worker 1.0.0 a", "worker 1.0.0 a")
}

func TestReload_UndecidedAdmissionIsProblem(t *testing.T) {
	r := startReloadable(t, "admission: [label]\nplugins: {admission: {label: {config: {text: date}}}}", "--n-workers=1")
	for range 3 { // a rejection is a decision
		r.run("submit", "--", "date").want(t, exitFailed, "date is forbidden")
	}
	r.run("status", "--check").want(t, exitOK)

	r.install("admission", brokenVersion)
	r.run("reload").want(t, exitOK)
	r.run("submit", "--", "true").want(t, exitFailed, "could not decide")
	r.run("status", "--check").want(t, exitProblems, "admission plugin label is failing", "no license")

	r.run("reload", "--previous").want(t, exitOK, "replace admission plugin label")
	r.run("submit", "--wait", "--", "true").want(t, exitOK)
	r.run("status", "--check").want(t, exitOK)
}

func TestReload_FailingPolicyKeepsNoCanaryWaiting(t *testing.T) {
	r := startReloadable(t, labelClass("a")+"admission: [label]", "--n-workers=1")
	r.install("admission", brokenVersion)
	r.install("worker", "2.0.0")
	r.run("reload").want(t, exitFailed, "keeps its previous configuration", "admission plugin label does not work", "no license")
	r.run("submit", "--wait", "--", "true").want(t, exitOK)
	r.wantRunning("admission 1.0.0", "worker 1.0.0 a")
}

func TestReload_RefusedSettingsRejectNothing(t *testing.T) {
	r := startReloadable(t, labelClass("a"), "--n-workers=1", "--state-directory", t.TempDir())
	r.install("worker", "2.0.0")
	r.edit(labelClass("a, txet: b"))
	r.run("reload").want(t, exitFailed, "txet")
	r.run("restart", "0").want(t, exitOK)
	r.wantRunning("worker 2.0.0 a")

	secret := filepath.Join(t.TempDir(), "secret")
	r.edit("worker-class: label\nworker-secrets: {text: {file: '" + secret + "'}}")
	r.run("reload").want(t, exitFailed, "no such file")
	r.check(os.WriteFile(secret, []byte("hunter2-hunter2"), 0o600))
	r.restartCluster()
	r.wantRunning("worker 2.0.0 hunter2-hunter2")
}

func TestReload_VariablesStayReferences(t *testing.T) {
	state := t.TempDir()
	r := newReloadable(t, "{worker-class: label, cluster: {n-workers: 1}}")
	withoutVariable := r.env
	r.env = append(slices.Clone(r.env), "GDASK_PLUGINS__WORKER__LABEL__CONFIG={text: hunter2}",
		"GDASK_PLUGINS__WORKER__LABEL__ENV={a.b: c}", "GDASK_DISTRIBUTED__WORKER__RESOURCES={example.com/gpu: 1}")
	r.startWith(func(flags []string) *child { return r.start("", append(flags, "--state-directory", state)...) })

	for _, version := range []string{"2.0.0", "3.0.0"} {
		r.install("worker", version)
		r.run("reload").want(t, exitOK)
	}
	r.run("reload", "--previous").want(t, exitOK)
	r.wantRunning("worker 2.0.0 hunter2")

	stored, _ := filepath.Glob(filepath.Join(state, "schedulers", "*.journal", "versions.json"))
	if len(stored) != 1 || strings.Contains(textOf(t, stored[0]), "hunter2") {
		t.Fatalf("the versions are in %v, or have the variable's value", stored)
	}

	r.env = withoutVariable
	r.restartCluster()
	r.run("reload", "--previous").want(t, exitFailed, "config.text", "GDASK_PLUGINS__WORKER__LABEL__CONFIG")
}

// After each step, the processes must agree with the status, and with what the commands have claimed.
func TestReload_SeededSteps(t *testing.T) {
	if testing.Short() {
		t.Skip("starts many processes")
	}

	t.Run("local", func(t *testing.T) { runSeededSteps(t, 1, "") })
	t.Run("ssh", func(t *testing.T) {
		hosts := sshtest.Start(t, 2)
		config, _ := json.Marshal(map[string]any{"hosts": hosts.Names, "connect-options": hosts.Options})
		runSeededSteps(t, 2, fmt.Sprintf("plugins: {cluster: {ssh: {config: %s}}}\n", config), "--cluster=ssh")
	})
}

func runSeededSteps(t *testing.T, seed uint64, manager string, args ...string) {
	random := rand.New(rand.NewPCG(seed, 1))
	r := startReloadable(t, smallJobs+manager+labelClass("a"), append(args, "--state-directory", t.TempDir())...)
	r.keepBusy()

	installed, accepted := "1.0.0", "1.0.0"
	var earlier []string // latest first
	rejected := map[string]bool{}
	accept := func(version string) {
		if version != accepted {
			earlier = slices.Insert(earlier[:min(len(earlier), 2)], 0, accepted)
			accepted = version
		}
		delete(rejected, version)
	}

	size := 2
	running := []string{accepted}
	for step := range 40 {
		isGood := !strings.HasPrefix(installed, failingVersion)
		hasPickedUp := slices.ContainsFunc(running, func(v string) bool { return v != accepted })
		only := ""

		action := []string{"good", "bad", "reload", "reload", "previous", "crash", "scale", "restart"}[random.IntN(8)]
		switch {
		case action == "good":
			installed = fmt.Sprintf("2.%d.0", step)
			r.install("worker", installed)
		case action == "bad":
			installed = fmt.Sprintf("%s-%d", failingVersion, step)
			r.install("worker", installed)
		case action == "reload" && isGood:
			r.run("reload").want(t, exitOK)
			accept(installed)
			only = accepted
		case action == "reload" && slices.ContainsFunc(running, func(v string) bool { return !strings.HasPrefix(v, failingVersion) }):
			r.run("reload").want(t, exitFailed, "keeps its previous configuration")
			rejected[installed] = true
			only = accepted
		case action == "previous" && (hasPickedUp || len(earlier) > 0):
			r.run("reload", "--previous").want(t, exitOK)
			if !hasPickedUp {
				accepted, earlier = earlier[0], earlier[1:]
			}
			for _, version := range append(running, accepted) {
				rejected[version] = version != accepted
			}
			only = accepted
		case action == "crash":
			var names []string // which workers remain after scaling down depends on their load
			for _, v := range r.configuration().Versions {
				names = append(names, v.Workers...)
			}
			r.run("restart", slices.Min(names)).want(t, exitOK)
		case action == "scale":
			size = 5 - size
		case action == "restart" && (isGood || rejected[installed]):
			r.restartCluster()
			if !rejected[installed] {
				accept(installed)
			}
			only = accepted
		}

		r.run("scale", strconv.Itoa(size), "--wait").want(t, exitOK)
		testprofile.Eventually(t, "the old processes to exit", func() bool { return len(r.runningLabels()) == size })

		running = nil
		for _, label := range r.runningLabels() {
			running = append(running, strings.Fields(label)[1])
		}

		var named []string
		for _, v := range r.configuration().Versions {
			if v.Accepted && v.Classes[0].Version != accepted {
				t.Fatalf("step %d, %s: the status has %+v, but %s is accepted", step, action, v, accepted)
			}
			named = append(named, slices.Repeat([]string{v.Classes[0].Version}, len(v.Workers))...)
		}

		slices.Sort(named)
		slices.Sort(running)
		isWrong := func(v string) bool { return rejected[v] || (only != "" && v != only) }
		if !slices.Equal(named, running) || slices.ContainsFunc(running, isWrong) {
			t.Fatalf("step %d, %s: running %v, the status names %v; accepted %s, rejected %v", step, action, running, named, accepted, rejected)
		}
	}
}

// storingSource has the methods of a configuration's Source that store and restore its settings.
type storingSource interface {
	Settings() versions.Settings
	ReadStored(versions.Settings, bool) (cluster.LocalOptions, []status.Change, error)
}

func TestReload_StoredSettingsRestoreEachKey(t *testing.T) {
	if testing.Short() {
		t.Skip("loads thousands of configurations")
	}
	isolateConfiguration(t)

	samples := keySamples(t)
	isolateConfiguration(t) // one of them has set an environment variable

	for _, sample := range samples {
		file := write(t, "cluster.yaml", "")
		s, _, _ := commandLineOf{Args: []string{"--config", file}}.load(nil)
		empty := s.Source(func(*settings.Settings) error { return nil })
		if err := os.Rename(sample.file, file); err != nil {
			t.Fatal(err)
		}

		edited, changes, err := empty.Read()
		if err != nil {
			t.Fatalf("%s: %v", sample.key, err)
		}
		if slices.ContainsFunc(changes, func(c status.Change) bool { return c.NeedsRestart }) {
			continue
		}
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}

		restore := func(from, to cluster.Source, want cluster.LocalOptions) {
			got, _, err := from.(storingSource).ReadStored(to.(storingSource).Settings(), false)
			if err != nil || got.Source.(storingSource).Settings().Digest != to.(storingSource).Settings().Digest {
				t.Fatalf("%s: restored with another digest, or %v", sample.key, err)
			}

			got.Source, want.Source = nil, nil
			got.Scheduler.Version = want.Scheduler.Version
			wanted := flatOptions(want, s)
			for option, value := range flatOptions(got, s) {
				if value != wanted[option] && wanted[option] != "" {
					t.Errorf("%s: %s is restored as %q, want %q", sample.key, option, value, wanted[option])
				}
				delete(wanted, option)
			}
			if len(wanted) > 0 {
				t.Errorf("%s: these are not restored: %v", sample.key, wanted)
			}
		}
		restore(empty, edited.Source, edited)
		restore(edited.Source, empty, s.Options)
	}
}
