//go:build unix

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
)

// backgroundUser runs commands with one home directory. They name the background cluster,
// since they would otherwise find the clusters of other tests.
type backgroundUser struct {
	t           *testing.T
	home, state string
}

func newBackgroundUser(t *testing.T) *backgroundUser {
	t.Helper()

	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}

	u := &backgroundUser{t: t, home: t.TempDir()}
	u.state = filepath.Join(u.home, ".local", "state", "gdask", "background", host)
	t.Cleanup(u.stop)
	return u
}

func (u *backgroundUser) start(verb string, args ...string) *child {
	return spawnChanged(u.t, func(cmd *exec.Cmd) {
		cmd.Dir = u.home
		cmd.Env = append(cmd.Env, "HOME="+u.home, "GDASK_CLUSTER__HOST=127.0.0.1", "SLURM_CONF="+os.Getenv("SLURM_CONF"))
	}, append([]string{verb, "background"}, args...)...)
}

func (c *child) result(t *testing.T) result {
	t.Helper()

	select {
	case <-c.done:
	case <-time.After(2 * testTimeout):
		t.Fatalf("it did not end:\n%s\n%s", c.out, c.err)
	}
	return result{c.cmd.ProcessState.ExitCode(), c.out.String(), c.err.String()}
}

func (u *backgroundUser) run(verb string, args ...string) result {
	u.t.Helper()
	return u.start(verb, args...).result(u.t)
}

// cluster returns zero values if the cluster has shut down.
func (u *backgroundUser) cluster() (c struct {
	Address string
	Pid     int
}) {
	text, _ := os.ReadFile(filepath.Join(u.state, "cluster.json"))
	_ = json.Unmarshal(text, &c)
	return c
}

func (u *backgroundUser) stop() {
	if address := u.cluster().Address; address != "" {
		spawn(u.t, "stop", address).result(u.t) // fails if it is already stopping
	}
	u.awaitExit()
}

func (u *backgroundUser) kill() {
	u.t.Helper()
	if pid := u.cluster().Pid; pid == 0 || syscall.Kill(pid, syscall.SIGKILL) != nil {
		u.t.Fatal("the cluster is not running")
	}
}

func (u *backgroundUser) awaitExit() {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout) // also runs during cleanup
	defer cancel()

	unlock, err := lockeddir.Lock(ctx, filepath.Join(u.state, "cluster.lock"))
	if err != nil {
		u.kill()
		u.t.Fatal(err)
	}
	unlock()
}

// gated returns a script that reports each start, and then waits for the file "open".
func (u *backgroundUser) gated() (script string, awaitStart func()) {
	path := filepath.Join(u.home, "starts")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		u.t.Fatal(err)
	}

	starts, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		u.t.Fatal(err)
	}
	u.t.Cleanup(func() { _ = starts.Close() })

	lines := bufio.NewReader(starts)
	return "echo >>runs; echo >starts; until test -e open; do sleep 0.05; done", func() {
		u.t.Helper()
		_ = starts.SetReadDeadline(time.Now().Add(testTimeout)) // not supported on macOS
		if _, err := lines.ReadString('\n'); err != nil {
			u.t.Fatal(err)
		}
	}
}

func TestBackgroundCluster_ConcurrentSubmits(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	u.run("batches").want(t, operate.ExitNoCluster, "no cluster is running")

	var submits []*child
	for i := range 5 {
		submits = append(submits, u.start("submit", "--name=b"+strconv.Itoa(i), "--wait", "--", "echo", "hello"))
	}

	notes := ""
	for _, c := range submits {
		r := c.result(t)
		r.want(t, exitOK, "hello")
		notes += r.err
	}
	if strings.Count(notes, "started a cluster with ") != 1 || !strings.Contains(notes, "10 idle minutes") {
		t.Errorf("standard error:\n%s", notes)
	}

	u.stop()
	u.run("output", "b3").want(t, exitOK, "hello")

	u.run("wait", "b3").want(t, exitOK, "1 done")
	if u.cluster().Pid != 0 {
		t.Error("a finished batch started the cluster")
	}
}

func TestBackgroundCluster_RestartsOnlyAfterCrash(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	script, awaitStart := u.gated()
	file := writeIn(t, u.home, "cluster.yaml", "cluster: {n-workers: 1, threads-per-worker: 3}")
	u.run("submit", "--config=cluster.yaml", "--name=long", "--", "sh", "-c", script).want(t, exitOK, "with 3 threads")

	awaitStart()
	verbose := writeIn(t, u.home, "verbose.yaml", "log-level: info")
	u.run("submit", "--config", verbose, "--", "true").want(t, exitFailed, "different log-level", "gdask cancel long")

	u.kill()
	u.awaitExit()
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	u.run("batches").want(t, exitOK, "not running", "gdask wait long")

	waiting := u.start("output", "long", "1", "--follow")
	for _, end := range []func(){u.kill, u.stop} {
		awaitStart()
		u.run("batches").want(t, exitOK) // waits until the cluster has started
		end()
	}

	r := waiting.result(t)
	u.run("wait", "long").want(t, operate.ExitTasksFailed, "1 cancelled")
	if strings.Count(r.err, "restarted the background cluster with 3 threads") != 2 || u.cluster().Pid != 0 {
		t.Errorf("standard error:\n%s", r.err)
	}
}

func TestBackgroundCluster_FollowsConfig(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	submit := func(yaml string) result {
		return u.run("submit", "--config", writeIn(t, u.home, "cluster.yaml", yaml), "--wait", "--", "true")
	}
	submit("admission: [missing]").want(t, exitFailed, "cannot start the background cluster", "missing")
	submit("cluster: {n-workers: 1, threads-per-worker: 3}").want(t, exitOK, "started a cluster with 3 threads")
	submit("cluster: {n-workers: 1, threads-per-worker: 5}").want(t, exitOK, "on this machine with 5 threads", "batch 2")
	submit("worker-class: missing.Class").want(t, exitFailed, "cannot start the batch's workers", "missing")
	submit("log-level: info").want(t, exitOK, "restarted the background cluster", "batch 3")
}

func TestBackgroundCluster_AdoptsAndGrowsSlurmJobs(t *testing.T) {
	slurmtest.Start(t, 2)
	u := newBackgroundUser(t)
	script, awaitStart := u.gated()
	u.run("submit", "--cluster=slurm", "--threads=64", "--", "true").want(t, exitFailed, "sbatch")
	u.run("submit", "--cluster=slurm", "--name=long", "--", "sh", "-c", script).want(t, exitOK, "on slurm with 0 to 10 jobs")

	awaitStart()
	u.kill()
	u.run("submit", "--threads=2", "--memory=1GiB", "--after=long", "--name=wide", "--", "true").want(t,
		exitOK, "jobs of 2 threads")

	writeIn(t, u.home, "open", "")
	u.run("wait", "wide").want(t, exitOK)
	if runs, _ := os.ReadFile(filepath.Join(u.home, "runs")); len(runs) != 1 {
		t.Errorf("the command ran %d times", len(runs))
	}
}

func TestBackgroundCluster_ChangePrecedesRestoredTasks(t *testing.T) {
	t.Parallel()

	u := newBackgroundUser(t)
	gate, awaitStart := u.gated()
	u.run("submit", "--name=typo", "--shell", "--", gate+"; echo old").want(t, exitOK)
	awaitStart()
	u.kill()
	u.awaitExit()

	writeIn(t, u.home, "open", "")
	u.run("retry", "typo", "--wait", "--", "echo new").want(t, exitOK)
	u.run("output", "typo").wantOut(t, exitOK, "new\n")
}

// The background cluster prints to its log, so the error must quote the plugin.
func TestBackground_QuotesFailedPlugin(t *testing.T) {
	u := newBackgroundUser(t)
	if err := os.WriteFile(filepath.Join(u.home, "gdask-plugin-worker-dies"), []byte("#!/bin/sh\necho no license >&2\nexit 3\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	u.run("submit", "--plugin-dir", u.home, "--worker-class=dies", "--", "true").want(t, exitFailed, "no license")
}
