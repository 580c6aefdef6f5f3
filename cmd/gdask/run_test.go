//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
)

// computeAndExit acts as a user program that finds its cluster through the environment.
func computeAndExit(ctx context.Context, code string) error {
	c, err := gdask.NewClient(ctx)
	if err != nil {
		return err
	}

	result, err := double.Submit(c, 21).Result(ctx)
	if err != nil {
		return err
	}
	fmt.Println("the cluster says", result)

	if code == "shutdown" {
		return c.Admin().Shutdown(ctx)
	}

	n, err := strconv.Atoi(code)
	if err = errors.Join(err, c.Close()); err == nil {
		os.Exit(n)
	}
	return err
}

// smallCluster holds the flags for a cluster that starts quickly.
var smallCluster = []string{"--no-processes", "--n-workers=1", "--threads-per-worker=1", "--dashboard-address=none", "--log-level=error"}

// spawnRun starts `gdask run` with a program on a small cluster.
func spawnRun(t *testing.T, flags []string, program ...string) *child {
	t.Helper()
	return spawn(t, append(append(append([]string{"run"}, smallCluster...), flags...), append([]string{"--"}, program...)...)...)
}

func userProgram(t *testing.T, code string) []string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return []string{"env", "-u", commandEnv, userEnv + "=" + code, self}
}

func TestRun_StartsCluster(t *testing.T) {
	report := filepath.Join(t.TempDir(), "report.html")
	c := spawnRun(t, []string{"--progress", "--report", report}, userProgram(t, "7")...)

	c.expectExit(t, 7)
	if c.out.String() != "the cluster says 42\n" {
		t.Errorf("standard output has %q", c.out)
	}
	if !strings.HasPrefix(c.err.String(), "cmdtest.double 1/1 after ") || strings.Count(c.err.String(), "\n") != 1 {
		t.Errorf("standard error has %q", c.err)
	}
	if page, err := os.ReadFile(report); err != nil || !strings.Contains(string(page), "cmdtest.double") {
		t.Errorf("the report has no task: %v", err)
	}
}

func TestRun_ProgramStopsCluster(t *testing.T) {
	c := spawnRun(t, nil, userProgram(t, "shutdown")...)
	c.expectExit(t, exitOK)
	if c.err.String() != "" {
		t.Errorf("standard error has %q", c.err)
	}
}

// spawnRunOfScript runs a shell script in dir, in which "$0" is the gdask command.
func spawnRunOfScript(t *testing.T, dir, script string) *child {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return spawnRun(t, nil, "env", commandEnv+"=1", "sh", "-c", `cd "$1" && `+script, self, dir)
}

const submitGated = `"$0" submit -- sh -c 'until [ -e gate ]; do sleep 0.05; done; touch saved'`

func TestRun_WaitsForBatches(t *testing.T) {
	dir := t.TempDir()
	c := spawnRunOfScript(t, dir, submitGated)
	c.err.await(t, "waiting for 1 batch task to finish", c.done)
	if err := os.WriteFile(filepath.Join(dir, "gate"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	c.expectExit(t, exitOK)
	if _, err := os.Stat(filepath.Join(dir, "saved")); err != nil || strings.Contains(c.err.String(), "warning") {
		t.Errorf("%v; standard error has %q", err, c.err)
	}
}

func TestRun_DropsBatches(t *testing.T) {
	for name, test := range map[string]struct {
		script, reason string
		code           int
	}{
		"failure":   {submitGated + "; exit 3", "the program failed", 3},
		"handled":   {submitGated + `; trap "exit 0" INT; echo waiting for a signal >&2; while :; do sleep 0.05; done`, "interrupted", 130},
		"interrupt": {submitGated, "interrupted", 130},
		"no worker": {`"$0" submit --resources GPU=1 -- true`, "GPU", exitFailed},
		"blocked":   {`"$0" submit --name first -- false; "$0" submit --after first -- true`, "must run after", exitFailed},
	} {
		t.Run(name, func(t *testing.T) {
			c := spawnRunOfScript(t, t.TempDir(), test.script)
			if test.reason == "interrupted" {
				c.err.await(t, "waiting for", c.done)
				c.signal(t, syscall.SIGINT)
			}

			c.expectExit(t, test.code)
			if _, reason, _ := strings.Cut(c.err.String(), "gdask: dropping 1 batch task: "); !strings.Contains(reason, test.reason) {
				t.Errorf("standard error has %q", c.err)
			}
		})
	}
}

func TestRun_ForwardsSignals(t *testing.T) {
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGUSR1} {
		c := spawnRun(t, nil, "sh", "-c", `trap "echo end; exit 5" INT TERM USR1; echo ready; while :; do sleep 0.05; done`)
		c.out.await(t, "ready", c.done)
		c.signal(t, s)
		c.out.await(t, "end", c.done)
		c.expectExit(t, 5)
	}
}

// A signal can arrive after the program has started but before this process has noticed.
func TestRun_SignalsWaitForProgram(t *testing.T) {
	signals := catchSignals()
	defer signals.release()

	if err := syscall.Kill(os.Getpid(), syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}

	program := programWithin(t, testTimeout, "sleep", "600")
	if err := program.Start(); err != nil {
		t.Fatal(err)
	}
	defer signals.forwardTo(t.Context(), program.Process, func() {})()

	_ = program.Wait() // ProcessState has the details
	if code := exitCode(program.ProcessState); code != 128+int(syscall.SIGUSR1) {
		t.Errorf("the program ended with %s", program.ProcessState)
	}
}

func TestRun_ShellExitCodes(t *testing.T) {
	for code, program := range map[int][]string{
		128 + 9:           {"sh", "-c", "kill -KILL $$"},
		exitNotFound:      {"no-such-program"},
		exitNotExecutable: {t.TempDir()},
		exitUsage:         {},
	} {
		spawnRun(t, nil, program...).expectExit(t, code)
	}
}

// The command does not wait for processes that the program leaves behind, even if it is
// copying their output.
func TestRun_OrphansDoNotDelayExit(t *testing.T) {
	c := spawnRun(t, nil, "sh", "-c", `sleep 600 & echo left $! running; exit 3`)
	pid, err := strconv.Atoi(strings.Fields(c.out.await(t, "left", c.done))[0])
	if err != nil {
		t.Fatal(err)
	}

	c.expectExit(t, 3)
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Errorf("the process that was left behind: %v", err)
	}
}

// Python programs read a cluster's certificates only from Dask's environment variables.
func TestRun_PassesCertificates(t *testing.T) {
	c := spawnRun(t, []string{"--security"}, "sh", "-c", `echo "$DASK_SCHEDULER_ADDRESS `+
		`$DASK_DISTRIBUTED__COMM__TLS__CA_FILE"; echo "$DASK_DISTRIBUTED__COMM__TLS__CLIENT__CERT $DASK_DISTRIBUTED__COMM__TLS__CLIENT__KEY"`)
	c.expectExit(t, exitOK)
	if out := c.out.String(); !strings.HasPrefix(out, "tls://") || strings.Count(out, "BEGIN CERTIFICATE") != 2 ||
		!strings.Contains(out, "BEGIN PRIVATE KEY") {
		t.Errorf("the program has\n%s", out)
	}
}

func TestRun_ShowsRemoteOutput(t *testing.T) {
	for _, c := range []struct {
		options cluster.LocalOptions
		want    bool
	}{
		{cluster.LocalOptions{}, true},
		{cluster.LocalOptions{Manager: "subprocess", Pools: []cluster.PoolOptions{{Name: "a"}}}, true},
		{cluster.LocalOptions{Manager: "slurm"}, false},
		{cluster.LocalOptions{Pools: []cluster.PoolOptions{{Name: "a"}, {Name: "b", Manager: "ssh"}}}, false},
		{cluster.LocalOptions{Plugins: plugins.Settings{HideOutput: true}}, false},
	} {
		if got := showsOutput(&c.options); got != c.want {
			t.Errorf("%+v: %v, want %v", c.options, got, c.want)
		}
	}
}
