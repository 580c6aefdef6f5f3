//go:build unix

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"
)

// startWithPidFile starts a single-worker cluster and returns its pid file and the worker's pid.
func startWithPidFile(t *testing.T, change func(cmd *exec.Cmd)) (c *child, pidFile string, worker int) {
	t.Helper()
	pidFile = filepath.Join(t.TempDir(), "pid")
	c = spawnChanged(t, change,
		"--n-workers=1", "--threads-per-worker=1", "--dashboard-address=none", "--memory-limit=0", "--pid-file", pidFile)
	c.out.await(t, "Interrupt (Ctrl-C)", c.done)
	return c, pidFile, pids(t, c.out.String())[0]
}

func checkCleanedUp(t *testing.T, pidFile string, worker int) {
	t.Helper()

	if _, err := os.Stat(pidFile); !os.IsNotExist(err) {
		t.Errorf("the pid file is still there: %v", err)
	}
	if err := syscall.Kill(worker, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("the worker process %d lives on: %v", worker, err)
	}
}

// slownessWarnings matches the lines that only a busy machine causes.
var slownessWarnings = regexp.MustCompile(`(?m)^.*(?:waiting for workers to (?:start|exit)|creating the local directory was slow).*\n`)

// When a terminal or SSH session closes, both the shell and the terminal send SIGHUP.
func TestHangup_GracefulShutdown(t *testing.T) {
	c, pidFile, worker := startWithPidFile(t, func(*exec.Cmd) {})
	if err := syscall.Kill(worker, syscall.SIGHUP); err != nil { // as a logout may do
		t.Fatal(err)
	}

	c.signal(t, syscall.SIGHUP)
	c.err.await(t, "gdask: shutting down", c.done)
	_ = c.cmd.Process.Signal(syscall.SIGHUP) // the process may have exited

	c.expectExit(t, exitOK)
	if got := slownessWarnings.ReplaceAllString(c.err.String(), ""); got != "gdask: shutting down; interrupt again to kill\n" {
		t.Errorf("standard error has %q", got)
	}
	checkCleanedUp(t, pidFile, worker)
}

func TestHangup_Nohup(t *testing.T) {
	c, pidFile, worker := startWithPidFile(t, func(cmd *exec.Cmd) { // mimic nohup
		cmd.Args = append([]string{"sh", "-c", `trap "" HUP; exec "$0" "$@"`, cmd.Path}, cmd.Args[1:]...)
		cmd.Path = "/bin/sh"
	})
	c.signal(t, syscall.SIGHUP)

	if err := syscall.Kill(worker, syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}

	compute(t, c.out.await(t, "Scheduler at:", c.done), 1)
	if err := syscall.Kill(worker, 0); err != nil {
		t.Errorf("the worker has ended: %v", err)
	}

	c.signal(t, syscall.SIGINT)
	c.expectExit(t, exitOK)
	checkCleanedUp(t, pidFile, worker)
}

// In `gdask | tee log`, tee may exit first.
func TestHangup_ClosedOutput(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}

	c, pidFile, worker := startWithPidFile(t, func(cmd *exec.Cmd) { cmd.Stderr = w })
	_ = w.Close()
	_ = r.Close()

	if err := syscall.Kill(worker, syscall.SIGKILL); err != nil { // makes the cluster write a log message
		t.Fatal(err)
	}

	c.expectExit(t, exitOK)
	for end := time.Now().Add(testTimeout); syscall.Kill(worker, 0) == nil && time.Now().Before(end); {
		<-time.After(10 * time.Millisecond)
	}
	checkCleanedUp(t, pidFile, worker)
}
