package gdask_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/schedulertest"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker"
)

// clusterKinds lists the local cluster configurations: in-process workers and worker
// processes. TestMain adds one whose workers are a different program.
var clusterKinds = map[string]cluster.LocalOptions{
	"threads":   {WorkerClass: worker.Threadpool, Workers: 2, Threads: 1},
	"processes": {Workers: 2, Threads: 1},
}

// testContext returns a context that is cancelled after d, scaled, or when the test finishes.
func testContext(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(d))
	t.Cleanup(cancel)
	return ctx
}

// shortContext returns a context that expires after 50 ms.
func shortContext(t *testing.T, ctx context.Context) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

// withProfile returns o with the test profile applied.
func withProfile(o cluster.LocalOptions) cluster.LocalOptions {
	schedulertest.ApplyProfile(&o.Scheduler, &o.Worker)
	return o
}

// newClient starts a cluster for the test and returns its client.
//
// In-process clusters work in a synctest bubble, but futures do not: the garbage collector
// releases them from outside the bubble, which is a fatal error.
func newClient(t *testing.T, ctx context.Context, o cluster.LocalOptions) *gdask.Client {
	t.Helper()

	o.Scheduler.DashboardAddress = "none"
	c, err := gdask.NewClient(ctx, withProfile(o))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// twoWorkerProcesses starts a cluster with two worker processes and returns its client.
func twoWorkerProcesses(t *testing.T) (context.Context, *gdask.Client) {
	t.Helper()
	ctx := testContext(t, 90*time.Second)
	return ctx, newClient(t, ctx, clusterKinds["processes"])
}

// clientWithStderr starts a cluster, and returns a client whose warnings can be read.
func clientWithStderr(t *testing.T, o cluster.LocalOptions) (context.Context, *gdask.Client, *lineBuffer) {
	t.Helper()
	ctx := testContext(t, 90*time.Second)
	stderr := newLineBuffer()
	c, err := gdask.NewClient(ctx, newClient(t, ctx, o).Cluster(), gdask.ClientOptions{Stderr: stderr})
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return ctx, c, stderr
}

// oneWorkerProcess returns options for a cluster with one worker process.
func oneWorkerProcess() cluster.LocalOptions {
	return cluster.LocalOptions{Workers: 1, Threads: 1, Scheduler: scheduler.Options{DashboardAddress: "none"}}
}

// startWorker starts a standalone worker process that is stopped when the test finishes.
func startWorker(t *testing.T, ctx context.Context, s plugins.Settings, o worker.StartOptions) {
	t.Helper()

	host, err := cluster.NewHost(s)
	must(t, err)
	o.NThreads = 1
	w, err := host.StartWorker(ctx, worker.Subprocess, false, o)
	must(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testprofile.WaitTimeout())
		defer cancel()
		must(t, errors.Join(w.Stop(ctx, "the test is over"), host.Close(ctx)))
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// errorOf returns the error from a two-valued call.
func errorOf[V any](_ V, err error) error { return err }

// mustTimeOut checks that wait blocks until its context expires and returns the context's error.
func mustTimeOut(t *testing.T, ctx context.Context, wait func(ctx context.Context) error) {
	t.Helper()

	ctx, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()

	if err := wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error %v, want %v", err, context.DeadlineExceeded)
	}

	gone, leave := context.WithCancel(context.WithoutCancel(ctx))
	leave()
	if err := wait(gone); !errors.Is(err, context.Canceled) {
		t.Errorf("error %v, want %v", err, context.Canceled)
	}
}

// waitForFile waits until a task has written a file.
func waitForFile(t *testing.T, ctx context.Context, path string) {
	t.Helper()
	if err := fileAppears(ctx, path); err != nil {
		t.Fatalf("%s did not appear: %v", path, err)
	}
}

// fileAppears waits until a file exists.
func fileAppears(ctx context.Context, path string) error {
	for {
		if _, err := os.Stat(path); err == nil {
			return nil
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Millisecond):
		}
	}
}

// sequence returns the integers 0 through n-1.
func sequence(n int) []int {
	xs := make([]int, n)
	for i := range xs {
		xs[i] = i
	}
	return xs
}

// repeat returns a slice of n copies of x.
func repeat(x, n int) []int {
	xs := make([]int, n)
	for i := range xs {
		xs[i] = x
	}
	return xs
}

// checkSequence checks that got holds consecutive integers starting at 0.
func checkSequence(t *testing.T, got []int, err error) {
	t.Helper()

	if err != nil {
		t.Fatal(err)
	}

	for i, x := range got {
		if x != i {
			t.Fatalf("result %d is %d", i, x)
		}
	}
}

// toAny converts futures to function arguments.
func toAny(fs []*gdask.Future[int]) []any {
	out := make([]any, len(fs))
	for i, f := range fs {
		out[i] = f
	}
	return out
}

// countCopies returns the number of workers that hold f's result.
func countCopies(t *testing.T, ctx context.Context, c *gdask.Client, f gdask.AnyFuture) int {
	t.Helper()

	held, err := c.Admin().WhoHas(ctx, f)
	if err != nil || len(held) != 1 {
		t.Fatalf("who has: %v, %v", held, err)
	}

	for _, addresses := range held {
		return len(addresses)
	}
	return 0
}

// scatterAny scatters a value whose static type is any.
func scatterAny(t *testing.T, ctx context.Context, c *gdask.Client, v any) *gdask.Future[any] {
	t.Helper()
	fs, err := gdask.Scatter(ctx, c, []any{v}, gdask.ScatterOptions{NoHash: true})
	if err != nil {
		t.Fatal(err)
	}
	return fs[0]
}

// lineBuffer is a writer that lets tests wait for specific output.
type lineBuffer struct {
	mu   sync.Mutex
	text strings.Builder
	grew chan struct{}
}

func newLineBuffer() *lineBuffer { return &lineBuffer{grew: make(chan struct{}, 100)} }

func (l *lineBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.grew <- struct{}{}
	return l.text.Write(b)
}

func (l *lineBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *lineBuffer) wait(t *testing.T, ctx context.Context, want string) {
	t.Helper()

	for {
		text := l.String()
		if strings.Contains(text, want) {
			return
		}

		select {
		case <-l.grew:
		case <-ctx.Done():
			t.Fatalf("the text is %q; want %q in it", text, want)
		}
	}
}

// submitSleepingTasks submits n tasks that each sleep for 10 ms and return their index.
func submitSleepingTasks(c *gdask.Client, n int) []*gdask.Future[int] {
	results := make([]int, n)
	for i := range results {
		results[i] = i
	}
	return sleep.With(gdask.Options{Key: "sleepy"}).Map(c, repeat(10, n), results)
}
