//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
)

// session is a scheduler, two workers in separate processes, and a client.
type session struct {
	address, port      string
	config             string // scheduler configuration
	states             string // state directory
	scheduler, workers *child
	client             *gdask.Client
}

// lastingToken outlasts a restart. Each spawned scheduler has a new home directory, and would generate another token there.
const lastingToken = "the-same-token-after-a-restart"

func startSession(ctx context.Context, t *testing.T, scheme string, workerFlags ...string) *session {
	t.Helper()

	s := &session{port: freePort(t), states: t.TempDir()}
	s.address = scheme + "://127.0.0.1:" + s.port
	s.config = write(t, "scheduler.json", fmt.Sprintf(`{"security": %t, "token": %q, "scheduler": {"state-directory": %q}}`,
		scheme == "tls", lastingToken, s.states))
	s.startScheduler(t)
	s.workers = spawn(t, append([]string{"worker", s.address, "--nworkers=2", "--nthreads=1", "--memory-limit=0"}, workerFlags...)...)

	client, err := gdask.NewClient(ctx, s.address, gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}

	s.client = client
	t.Cleanup(func() { _ = client.Close() }) // the scheduler may be gone

	if err := client.WaitForWorkers(ctx, 2); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *session) startScheduler(t *testing.T) {
	t.Helper()
	s.scheduler = spawn(t, "scheduler", "--port="+s.port, "--dashboard-address=none", "--config="+s.config)
	s.scheduler.out.await(t, "Scheduler at:", s.scheduler.done)
}

func (s *session) stopScheduler(t *testing.T) {
	t.Helper()

	s.scheduler.signal(t, syscall.SIGTERM)
	s.scheduler.expectExit(t, exitOK)
	for _, want := range []string{"wait for a new scheduler", "gdask stop", "waiting for up to"} {
		if !strings.Contains(s.scheduler.err.String(), want) {
			t.Errorf("%q is missing in the log:\n%s", want, s.scheduler.err)
		}
	}
}

func (s *session) killScheduler(t *testing.T) {
	t.Helper()
	s.scheduler.signal(t, syscall.SIGKILL)
	<-s.scheduler.done
}

func TestRestart_LosesNothing(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()

	shareProgramStore(t)
	s := startSession(ctx, t, "tcp")
	g := testgate.New(t)

	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%v\n%s\n%s", err, s.scheduler.err, s.workers.err)
		}
	}

	scattered, err := gdask.Scatter(ctx, s.client, []int{7}, gdask.ScatterOptions{})
	check(err)

	open := openGate(t)
	finished := []*gdask.Future[int]{waitAtGate.Submit(s.client, 5, open)}
	_, err = finished[0].Result(ctx)
	check(err)
	check(gdask.Publish(ctx, s.client, "dataset", finished))

	graph := []*gdask.Future[int]{waitAtGate.Submit(s.client, 9, g.Address())}
	for range 20 {
		graph = append(graph, waitAtGate.Submit(s.client, graph[len(graph)-1], open))
	}

	g.Await(t)
	lock := gdask.NewLock(s.client, "lock")
	check(lock.Lock(ctx))
	check(gdask.NewVariable[int](s.client, "variable").Set(ctx, 3))

	queue := gdask.NewQueue[int](s.client, "queue", 0)
	check(queue.Put(ctx, 4))

	waiting := make(chan error, 1)
	event := gdask.NewEvent(s.client, "event")
	go func() { waiting <- event.Wait(ctx) }()

	put := make(chan error)
	for _, stop := range []func(*testing.T){s.killScheduler, s.stopScheduler} {
		stop(t)
		go func() { put <- queue.Put(ctx, 8) }() // no scheduler is running
		s.startScheduler(t)
		check(<-put)
		check(s.client.WaitForWorkers(ctx, 2)) // stopScheduler expects a log message about them
	}

	g.Open()
	for i, f := range graph {
		if got, err := f.Result(ctx); err != nil || got != 9 {
			t.Fatalf("task %d: %d, %v\n%s\n%s", i, got, err, s.scheduler.err, s.workers.err)
		}
	}

	s.checkStored(ctx, t, scattered[0], queue)
	if free, err := gdask.NewLock(s.client, "lock").TryLock(ctx); err != nil || free {
		t.Errorf("the lock that is held is free: %v, %v", free, err)
	}
	check(lock.Unlock(ctx))
	check(event.Set(ctx))
	check(<-waiting)

	select {
	case <-s.workers.done:
		t.Errorf("the workers have ended:\n%s", s.workers.err)
	default:
	}
	check(s.client.Close()) // close while the scheduler is running
}

func TestRestart_FireAndForgetAndLostState(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()

	shareProgramStore(t)
	s := startSession(ctx, t, "tcp")
	other, err := gdask.NewClient(ctx, s.address, gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}

	first, second := testgate.New(t), testgate.New(t)
	s.killScheduler(t)
	gdask.FireAndForget(waitAtGate.Submit(other, waitAtGate.Submit(other, 1, first.Address()), second.Address()))
	closed := make(chan error)
	go func() { closed <- other.Close() }()
	s.startScheduler(t)

	if err := <-closed; err != nil {
		t.Fatal(err)
	}

	s.killScheduler(t)
	s.startScheduler(t)
	first.Open()
	second.Await(t)
	second.Open()

	scattered, err := gdask.Scatter(ctx, s.client, []int{7}, gdask.ScatterOptions{})
	if err != nil {
		t.Fatal(err)
	}

	s.killScheduler(t)
	if err := os.RemoveAll(s.states); err != nil {
		t.Fatal(err)
	}

	s.startScheduler(t)
	if err := s.client.WaitForWorkers(ctx, 2); err != nil {
		t.Fatal(err)
	}
	if _, err := scattered[0].Result(ctx); err == nil ||
		!strings.Contains(err.Error(), "restarted without its predecessor's journal") {
		t.Errorf("without a journal, scattered data fails with %v", err)
	}
	if err := s.client.Close(); err != nil {
		t.Error(err)
	}
}

// checkStored checks the values that the client stored in a dataset, a variable and a
// queue, and the value it scattered.
func (s *session) checkStored(ctx context.Context, t *testing.T, scattered *gdask.Future[int], queue *gdask.Queue[int]) {
	t.Helper()

	if got, err := scattered.Result(ctx); err != nil || got != 7 {
		t.Errorf("scattered value: %d, %v", got, err)
	}

	published, err := gdask.Dataset[int](ctx, s.client, "dataset")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := published[0].Result(ctx); err != nil || got != 5 {
		t.Errorf("dataset: %d, %v", got, err)
	}
	if got, err := gdask.NewVariable[int](s.client, "variable").Get(ctx); err != nil || got != 3 {
		t.Errorf("variable: %d, %v", got, err)
	}
	if got, err := queue.Get(ctx); err != nil || got != 4 {
		t.Errorf("queue: %d, %v", got, err)
	}
	if n, err := queue.Len(ctx); err != nil || n != 2 {
		t.Errorf("%d items are left, %v", n, err)
	}
}

func TestRestart_KeepsTemporaryCertificates(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	runtimeDirectory(t)
	s := startSession(ctx, t, "tls")
	f := waitAtGate.Submit(s.client, 1, openGate(t))
	s.stopScheduler(t)

	s.startScheduler(t)
	if got, err := f.Result(ctx); err != nil || got != 1 {
		t.Errorf("%d, %v\n%s\n%s", got, err, s.scheduler.err, s.workers.err)
	}
	if err := s.client.Close(); err != nil {
		t.Error(err)
	}
}

// openGate returns the address of a gate that is already open.
func openGate(t *testing.T) string {
	g := testgate.New(t)
	g.Open()
	return g.Address()
}

func TestRestart_WorkersExitWithoutSuccessor(t *testing.T) {
	t.Parallel() // it mostly waits

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	// Otherwise the death timeout would also limit the start of each worker's process.
	slowStart := write(t, "worker.yaml", fmt.Sprintf("plugins: {worker: {subprocess: {start-timeout: %v}}}", testTimeout))
	s := startSession(ctx, t, "tcp", "--death-timeout=10s", "--config="+slowStart)
	s.stopScheduler(t)

	s.workers.expectExit(t, exitFailed)
	if got := s.workers.err.String(); !strings.Contains(got, "death timeout of 10s") {
		t.Errorf("the error does not say why:\n%s", got)
	}
}

func TestStop_SchedulerAndWorkers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	s := startSession(ctx, t, "tcp")
	command(t, environ(t), "stop", s.address).want(t, exitOK, "stopped "+s.address+" with 2 workers")

	s.scheduler.expectExit(t, exitOK)
	s.workers.expectExit(t, exitOK)
	if files, _ := filepath.Glob(filepath.Join(s.states, "*", "*", "*")); len(files) > 0 {
		t.Errorf("a cluster that was ended for good leaves %v", files)
	}
}

func TestReport_ExitsWithCluster(t *testing.T) {
	t.Parallel() // it mostly waits

	if testing.Short() {
		t.Skip("the command looks for the scheduler for 30 seconds")
	}

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	s := startSession(ctx, t, "tcp")
	report := spawn(t, "report", s.address, "--output", filepath.Join(t.TempDir(), "report.html"))
	report.err.await(t, "recording", report.done)
	command(t, environ(t), "stop", s.address).want(t, exitOK, "stopped "+s.address)

	report.expectExit(t, exitFailed)
	if got := report.err.String(); !strings.Contains(got, "cluster shut down before the report was written") {
		t.Errorf("the error does not say why:\n%s", got)
	}
}
