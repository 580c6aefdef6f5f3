//go:build unix

package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// waitAtGate is a task that returns n once the gate at the given address opens.
var waitAtGate = gdask.Func[int]("cmdtest.waitAtGate", func(ctx context.Context, n int, gate string) (int, error) {
	return n, testgate.Wait(ctx, gate)
})

// busyCluster starts a cluster in a separate process, with a job that runs until the gate opens.
func busyCluster(t *testing.T, ctx context.Context, flags ...string) (c *child, workers []int, job []*gdask.Future[int], g *testgate.Gate) {
	t.Helper()

	g = testgate.New(t)
	c = spawn(t, append(flags, "--n-workers=2", "--threads-per-worker=1", "--dashboard-address=none", "--memory-limit=0")...)
	address := c.out.await(t, "Scheduler at:", c.done)
	c.out.await(t, "Interrupt (Ctrl-C)", c.done)

	client, err := gdask.NewClient(ctx, address, gdask.ClientOptions{NotDefault: true, ReconnectTimeout: 2 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() }) // the scheduler may be gone

	for i := range 100 {
		job = append(job, waitAtGate.Submit(client, i, g.Address()))
	}

	workers = pids(t, c.out.String())
	if len(workers) != 2 {
		t.Fatalf("%v in\n%s", workers, c.out)
	}

	for range workers {
		g.Await(t)
	}
	return c, workers, job, g
}

// After the command is killed with SIGKILL, the client gets a typed error, and the worker
// and cluster manager processes exit.
func TestCluster_KillLeaksNothing(t *testing.T) {
	ownProcess := write(t, "process.yaml", "plugins: {cluster: {subprocess: {run: process}}}")
	for name, flags := range map[string][]string{
		"local":                   nil,
		"subprocess":              {"--cluster=subprocess"},
		"subprocess in a process": {"--cluster=subprocess", "--config=" + ownProcess},
	} {
		t.Run(name, func(t *testing.T) { testKilledCluster(t, flags) })
	}
}

func testKilledCluster(t *testing.T, flags []string) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	private := filepath.Join(runtimeDirectory(t), "gdask")
	c, processes, fs, _ := busyCluster(t, ctx, flags...)
	if len(filesBelow(t, private)) == 0 {
		t.Fatalf("the cluster does not use %s", private)
	}

	for _, pid := range processes[:2] { // add the processes between the worker and the command
		for pid = parentOf(t, pid); pid != c.cmd.Process.Pid; pid = parentOf(t, pid) {
			processes = append(processes, pid)
		}
	}
	if len(flags) > 0 && len(processes) < 4 {
		t.Errorf("the workers are no children of jobs: %v", processes)
	}

	c.signal(t, syscall.SIGKILL)
	var lost *gdask.ConnectionError
	if _, err := gdask.Gather(ctx, fs); !errors.As(err, &lost) {
		t.Errorf("the job ends with %v", err)
	}

	for _, pid := range processes {
		for syscall.Kill(pid, 0) == nil {
			if wait.Sleep(ctx, 20*time.Millisecond) != nil {
				t.Fatalf("the process %d lives on", pid)
			}
		}
	}

	if files := filesBelow(t, private); len(files) > 0 {
		t.Errorf("the processes have left %q", files)
	}
}

// runtimeDirectory returns a directory for the sockets and scheduler files of the test's
// processes.
func runtimeDirectory(t *testing.T) string {
	t.Helper()

	dir, err := os.MkdirTemp("/tmp", "gdask-run-") //nolint:usetesting // socket paths must be short
	if err == nil {
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		err = os.Mkdir(filepath.Join(dir, "gdask"), 0o700) // otherwise an existing directory would be used
	}
	if err != nil {
		t.Fatal(err)
	}

	t.Setenv("XDG_RUNTIME_DIR", dir)
	return dir
}

func filesBelow(t *testing.T, dir string) (files []string) {
	t.Helper()

	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files = append(files, path)
		}
		if errors.Is(err, fs.ErrNotExist) { // removed concurrently
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func parentOf(t *testing.T, pid int) int {
	t.Helper()

	text, err := programWithin(t, testTimeout, "ps", "-o", "ppid=", "-p", strconv.Itoa(pid)).Output()
	parent, parseErr := strconv.Atoi(strings.TrimSpace(string(text)))
	if err = errors.Join(err, parseErr); err != nil || parent <= 1 {
		t.Fatalf("the process %d has the parent %d, %v", pid, parent, err)
	}
	return parent
}

// A job completes correctly if the command is suspended and resumed while it runs.
func TestCluster_SuspendAndResume(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	c, _, fs, g := busyCluster(t, ctx)
	c.signal(t, syscall.SIGSTOP)
	<-time.After(time.Second)
	c.signal(t, syscall.SIGCONT)
	g.Open()

	got, err := gdask.Gather(ctx, fs)
	if err != nil {
		t.Fatal(err)
	}

	for i, x := range got {
		if x != i {
			t.Fatalf("result %d is %d", i, x)
		}
	}

	c.signal(t, syscall.SIGINT)
	c.expectExit(t, exitOK)
}

// A job completes correctly, and nothing leaks, if both worker processes are killed while
// it runs.
func TestCluster_BusyWorkersKilled(t *testing.T) {
	testprofile.EnablePolicies(t) // replacements steal tasks
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	c, workers, fs, g := busyCluster(t, ctx)
	for _, pid := range workers {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	g.Open()

	if _, err := gdask.Gather(ctx, fs); err != nil {
		t.Fatal(err)
	}

	c.signal(t, syscall.SIGINT)
	c.expectExit(t, exitOK)
}
