package main

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/status"
)

// leakMemory leaks n bytes and returns the ID of its process.
var leakMemory = gdask.Func[int]("cmdtest.leakMemory", func(n int) (int, error) {
	_, err := syscall.Mmap(-1, 0, n, syscall.PROT_READ|syscall.PROT_WRITE,
		syscall.MAP_ANON|syscall.MAP_PRIVATE|syscall.MAP_POPULATE)
	return os.Getpid(), err
})

// connectTo returns a client of the command's scheduler, and a function that reads its status.
func connectTo(t *testing.T, ctx context.Context, c *child) (*gdask.Client, func() *status.Cluster) {
	t.Helper()

	client, err := gdask.NewClient(ctx, c.out.await(t, "Scheduler at:", c.done),
		gdask.ClientOptions{NotDefault: true, ReconnectTimeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() }) // the scheduler may be gone

	return client, func() *status.Cluster {
		s, err := client.Admin().Status(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
}

func TestHealth_LeakReplacementKeepsResults(t *testing.T) {
	t.Parallel() // it mostly waits

	ctx, cancel := context.WithTimeout(t.Context(), 3*testTimeout)
	defer cancel()

	config := write(t, "memory.yaml", "distributed: {worker: {memory: {target: 0.3, spill: 0.35, pause: 0.4}}}")
	c := spawn(t, "--n-workers=1", "--threads-per-worker=1", "--dashboard-address=none", "--memory-limit=1GiB", "--config="+config)
	client, current := connectTo(t, ctx, c)
	c.out.await(t, "Interrupt (Ctrl-C)", c.done)

	large := strings.Repeat("x", 3<<20)
	scattered, err := gdask.Scatter(ctx, client, []string{large}, gdask.ScatterOptions{})
	if err != nil {
		t.Fatal(err)
	}

	testprofile.Eventually(t, "the worker runs", func() bool { return current().Workers[0].Status == "running" })
	leaked := leakMemory.Submit(client, 420<<20)

	testprofile.Eventually(t, "the worker is replaced", func() bool { return current().Exits.Count > 0 })
	if got, err := scattered[0].Result(ctx); err != nil || got != large {
		t.Errorf("scattered value: %d bytes, %v", len(got), err)
	}

	first := pids(t, c.out.String())[0]
	if got, err := leaked.Result(ctx); err != nil || got != first {
		t.Errorf("result of process %d: %d, %v", first, got, err)
	}
	if got, err := leakMemory.Submit(client, 1).Result(ctx); err != nil || got == first {
		t.Errorf("the next task ran in process %d: %v", got, err)
	}

	address := current().Address
	command(t, environ(t), "status", address).want(t, exitOK, "replaced because 4",
		"probably leaking, which caused 1 worker replacement")
	command(t, environ(t), "history", address).want(t, exitOK, "worker 0 was replaced because 4",
		"of its memory were not results")

	c.signal(t, syscall.SIGINT)
	c.expectExit(t, exitOK)
}

// The worker runs in the killed process, so no gdask code is left to clean up.
func TestHealth_KilledWorkerLeavesNoSpillFiles(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()

	dir := t.TempDir()
	client, current := connectTo(t, ctx, spawn(t, "scheduler", "--port=0", "--dashboard-address=none"))
	config := write(t, "memory.yaml", "distributed: {worker: {memory: {target: 0.001}}}")
	w := spawn(t, "worker", current().Address,
		"--no-nanny", "--nthreads=1", "--memory-limit=1GiB", "--local-directory="+dir, "--config="+config)
	w.out.await(t, "Worker at:", w.done)

	scattered, err := gdask.Scatter(ctx, client, []string{strings.Repeat("x", 3<<20)}, gdask.ScatterOptions{})
	if err != nil {
		t.Fatal(err)
	}

	spilled := func() bool {
		files, _ := filepath.Glob(filepath.Join(dir, "*", "storage", "*")) // the pattern is well formed
		return len(files) > 0
	}
	testprofile.Eventually(t, "the value is spilled", spilled)
	w.signal(t, syscall.SIGKILL)
	testprofile.Eventually(t, "the file is removed", func() bool { return !spilled() })
	runtime.KeepAlive(scattered)
}

func TestStop_RestartingWorker(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()

	_, current := connectTo(t, ctx, spawn(t, "scheduler", "--port=0", "--dashboard-address=none"))
	address := current().Address
	w := spawn(t, "worker", address, "--nthreads=1", "--worker-class=subprocess")
	first, _, _ := strings.Cut(w.out.await(t, "Worker at:", w.done), " ")

	if err := syscall.Kill(pids(t, w.out.String())[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}

	testprofile.Eventually(t, "the worker is lost", func() bool {
		return !slices.ContainsFunc(current().Workers, func(w status.Worker) bool { return w.Address == first })
	})
	command(t, environ(t), "stop", address).want(t, exitOK)
	w.expectExit(t, exitOK)
}
