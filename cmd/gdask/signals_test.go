//go:build unix

package main

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testsignals"
	"github.com/gdask/gdask/sdk/program"
)

// stubborn signals that it has started by connecting to an address, and then blocks forever.
var stubborn = gdask.Func[int]("cmdtest.stubborn", func(address string) (int, error) {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	n, _ := c.Read(make([]byte, 1)) // nothing is ever written
	return n, nil
})

// child is the command running in a separate process.
type child struct {
	cmd      *exec.Cmd
	out, err *transcript
	done     chan struct{}
}

func spawn(t *testing.T, args ...string) *child {
	t.Helper()
	return spawnChanged(t, func(*exec.Cmd) {}, args...)
}

// spawnChanged applies change to the command and starts it.
func spawnChanged(t *testing.T, change func(cmd *exec.Cmd), args ...string) *child {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	c := &child{cmd: exec.Command(self, args...), out: new(transcript), err: new(transcript), done: make(chan struct{})}
	c.cmd.Env = environ(t, commandEnv+"=1", "GORACE=atexit_sleep_ms=0", "XDG_RUNTIME_DIR="+os.Getenv("XDG_RUNTIME_DIR"))
	if store := os.Getenv(program.DirectoryEnv); store != "" {
		c.cmd.Env = append(c.cmd.Env, program.DirectoryEnv+"="+store)
	}

	c.cmd.Stdout = c.out
	c.cmd.Stderr = c.err
	c.cmd.WaitDelay = time.Second
	change(c.cmd)

	if err := testsignals.Start(c.cmd); err != nil {
		t.Fatal(err)
	}

	go func() {
		_ = c.cmd.Wait() // ProcessState has the details
		close(c.done)
	}()

	t.Cleanup(func() {
		_ = c.cmd.Process.Kill()
		<-c.done
	})
	return c
}

// shareProgramStore gives the test's clients and processes one program store, as one user's have.
// A client that leaves tasks behind then copies the test binary when it closes. Uploading it
// under the race detector can take longer than Close allows.
func shareProgramStore(t *testing.T) {
	t.Helper()
	t.Setenv(program.DirectoryEnv, filepath.Join(t.TempDir(), "programs"))
}

func (c *child) signal(t *testing.T, s os.Signal) {
	t.Helper()
	if err := c.cmd.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// expectExit waits for the command to exit and checks the exit code.
func (c *child) expectExit(t *testing.T, code int) {
	t.Helper()

	select {
	case <-c.done:
	case <-time.After(testTimeout):
		t.Fatalf("it did not end:\n%s\n%s", c.out, c.err)
	}
	if got := c.cmd.ProcessState.ExitCode(); got != code {
		t.Fatalf("it ended with %s, want exit code %d:\n%s\n%s", c.cmd.ProcessState, code, c.out, c.err)
	}
}

func TestSignals_GracefulSchedulerShutdown(t *testing.T) {
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		t.Run(s.String(), func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "scheduler.json")
			c := spawn(t, "scheduler", "--port=0", "--dashboard-address=none", "--scheduler-file", file)
			c.out.await(t, "Scheduler at:", c.done)

			if _, err := os.Stat(file); err != nil {
				t.Fatal(err)
			}

			c.signal(t, s)
			c.expectExit(t, exitOK)
			if _, err := os.Stat(file); !os.IsNotExist(err) {
				t.Errorf("the scheduler file is still there: %v", err)
			}
			if c.err.String() != "" {
				t.Errorf("standard error has %q", c.err)
			}
		})
	}
}

// An interrupted cluster must not leave anything behind.
func TestSignals_InterruptStopsWorkers(t *testing.T) {
	c := spawn(t, "--n-workers=2", "--threads-per-worker=1", "--dashboard-address=none", "--memory-limit=0", "--log-level=error")
	address := c.out.await(t, "Scheduler at:", c.done)
	c.out.await(t, "Interrupt (Ctrl-C)", c.done)
	compute(t, address, 2)
	c.signal(t, syscall.SIGINT)

	c.expectExit(t, exitOK)
	if got := c.err.String(); got != "gdask: shutting down; interrupt again to kill\n" {
		t.Errorf("standard error has %q", got)
	}

	workers := pids(t, c.out.String())
	if len(workers) != 2 {
		t.Fatalf("%v in\n%s", workers, c.out)
	}

	for _, pid := range workers {
		if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
			t.Errorf("the worker process %d lives on: %v", pid, err)
		}
	}
}

// A task that never finishes must not prevent the command from exiting.
func TestSignals_SecondInterruptKills(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()

	if err := ln.(*net.TCPListener).SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}

	c := spawn(t, "--no-processes", "--n-workers=1", "--threads-per-worker=1", "--dashboard-address=none")
	address := c.out.await(t, "Scheduler at:", c.done)
	c.out.await(t, "Interrupt (Ctrl-C)", c.done)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	client := connect(t, ctx, address)
	defer func() { _ = client.Close() }() // the scheduler gets killed

	f := stubborn.Submit(client, ln.Addr().String())
	running, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = running.Close() }()

	c.signal(t, syscall.SIGINT)
	c.err.await(t, "gdask: shutting down; interrupt again to kill", c.done)

	waiting := c.err.await(t, "waiting for workers to exit", c.done) // logged after a second, so the next signal is not ignored
	if !strings.Contains(waiting, "cmdtest.stubborn") {
		t.Errorf("it does not say which task is waited for: %s", waiting)
	}

	c.signal(t, syscall.SIGINT)
	c.expectExit(t, 130)
	if !strings.Contains(c.err.String(), "gdask: killed by a second interrupt") {
		t.Errorf("standard error has %q", c.err)
	}
	f.Release()
}

// pids returns the worker pids listed in a cluster's banner.
func pids(t *testing.T, banner string) []int {
	t.Helper()

	var all []int
	for _, m := range regexp.MustCompile(`\(process (\d+)\)`).FindAllStringSubmatch(banner, -1) {
		n, err := strconv.Atoi(m[1])
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, n)
	}
	return all
}
