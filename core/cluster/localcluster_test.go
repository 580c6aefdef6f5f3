package cluster

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/schedulertest"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/worker"
)

// TestMain is also the entry point for jobs and for built-in plugins that run in a
// separate process.
func TestMain(m *testing.M) {
	if name := os.Getenv(mainEnv); name != "" {
		runMain(name)
		return
	}
	if requestedRole().main != nil {
		Main(nil)
		return
	}
	if os.Getenv(parentEnv) != "" {
		runParent()
		return
	}

	testprofile.Use()
	goleak.VerifyTestMain(m)
}

// withProfile returns o with the test profile applied.
func withProfile(o LocalOptions) LocalOptions {
	schedulertest.ApplyProfile(&o.Scheduler, &o.Worker)
	return o
}

// fakeScheduler is a scheduler without tasks. Its workers come from fakeWorkers.
type fakeScheduler struct {
	reports  sync.Mutex // guards exits and removed, since pools report concurrently
	workers  *fakeWorkers
	fail     error
	ending   bool
	closed   int
	done     chan struct{}
	retire   func(ctx context.Context, names []string) (map[string]string, error) // nil lets every worker retire
	cheapest []string
	tasks    map[string][]string
	removed  []string // addresses
	exits    []state.WorkerExit
	address  string // "" means a fake:// address
}

func (s *fakeScheduler) Start(context.Context) error { return s.fail }
func (s *fakeScheduler) Address() string             { return cmp.Or(s.address, "fake://1") }
func (s *fakeScheduler) InProcessAddress() string    { return "" }
func (s *fakeScheduler) DashboardLink() string       { return "http://127.0.0.1:1/status" }
func (s *fakeScheduler) Workers(context.Context) (workers []scheduler.ConnectedWorker, changed <-chan struct{}, err error) {
	s.workers.mu.Lock()
	defer s.workers.mu.Unlock()

	for _, w := range s.workers.all {
		if !hasExited(w) {
			workers = append(workers, scheduler.ConnectedWorker{Name: w.name, Address: w.Address(), Pid: 1, Ready: true})
		}
	}
	return workers, s.workers.changed.Next(), nil
}

func (*fakeWorkers) Resolve(class string) (catalog.Entry, error) {
	if class == "entry-point" {
		return catalog.Entry{Name: class, Builtin: true, Python: &catalog.PythonClass{}}, nil
	}
	return catalog.Entry{Name: class, Builtin: class == worker.Python}, nil
}

func (*fakeWorkers) DescribeClass(context.Context, string) (worker.Description, error) {
	return worker.Description{}, nil
}

func hasExited(w worker.Handle) bool {
	select {
	case <-w.Done():
		return true
	default:
		return false
	}
}

func (*fakeScheduler) PoolLoads(_ context.Context, pools []state.WorkerPool) ([]state.PoolLoad, error) {
	return make([]state.PoolLoad, len(pools)), nil
}

func (s *fakeScheduler) CheapestToClose(_ context.Context, _ []string, n int) ([]string, error) {
	return s.cheapest[:min(n, len(s.cheapest))], nil
}

func (*fakeScheduler) DrainWorker(context.Context, string, bool) error { return errors.ErrUnsupported }

func (*fakeScheduler) SetTrial(string, trial.Members) {}

func (*fakeScheduler) Evidence(context.Context, string) (trial.Evidence, error) {
	return trial.Evidence{}, errors.ErrUnsupported
}

func (s *fakeScheduler) RetireWorkers(ctx context.Context, names []string, _ time.Duration) (map[string]string, error) {
	if s.retire == nil {
		return nil, nil
	}
	return s.retire(ctx, names)
}

func (s *fakeScheduler) WorkerExited(e state.WorkerExit) {
	s.reports.Lock()
	defer s.reports.Unlock()
	s.exits = append(s.exits, e)
}

func (s *fakeScheduler) RemoveWorker(address string) {
	s.reports.Lock()
	defer s.reports.Unlock()
	s.removed = append(s.removed, address)
}

func (s *fakeScheduler) SetPools(scheduler.Pools)                       {}
func (s *fakeScheduler) Assigned(context.Context) map[string][]string   { return s.tasks }
func (s *fakeScheduler) Logs() []string                                 { return nil }
func (s *fakeScheduler) WorkerLogs(context.Context) map[string][]string { return nil }
func (s *fakeScheduler) RecordChange(state.Changed)                     {}
func (s *fakeScheduler) Suspend(context.Context, time.Duration) error   { return nil }
func (s *fakeScheduler) SkipRetirement()                                { s.ending = true }
func (s *fakeScheduler) Close(context.Context) error {
	s.closed++
	return nil
}
func (s *fakeScheduler) Done() <-chan struct{} { return s.done }

type fakeWorker struct {
	name    string
	memory  int64 // memory limit
	workers *fakeWorkers
	end     func() // closes done
	done    chan struct{}
	mu      sync.Mutex
	stopped []string
	ending  time.Duration // how long Stop takes
	err     error
}

func (w *fakeWorker) Name() string    { return w.name }
func (w *fakeWorker) Address() string { return "fake://w" + w.name }
func (w *fakeWorker) Pid() int        { return 1 }
func (w *fakeWorker) Stop(_ context.Context, reason string) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.stopped = append(w.stopped, reason)
	if w.ending > 0 {
		<-time.After(w.ending)
	}

	w.end()
	return nil
}
func (w *fakeWorker) Done() <-chan struct{} { return w.done }
func (w *fakeWorker) Err() error            { return w.err }

// crash makes the worker exit with an error.
func (w *fakeWorker) crash() {
	w.err = errors.New("crashed")
	w.end()
}

type fakeWorkers struct {
	mu      sync.Mutex
	changed wait.Notifier // signaled when a worker joins or exits
	all     []*fakeWorker
	fail    map[string]error
	slow    time.Duration // startup time per worker
}

func (h *fakeWorkers) StartWorker(_ context.Context, _ string, _ bool, o worker.StartOptions) (worker.Handle, error) {
	if h.slow > 0 {
		<-time.After(h.slow)
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	if err := h.fail[o.Name]; err != nil {
		return nil, err
	}

	w := &fakeWorker{name: o.Name, memory: o.MemoryLimit, workers: h, done: make(chan struct{})}
	w.end = sync.OnceFunc(func() {
		close(w.done)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.changed.Notify()
	})

	h.all = append(h.all, w)
	h.changed.Notify()
	return w, nil
}

func (h *fakeWorkers) Printed(worker string, _ int) []string { return []string{"printed by " + worker} }

func (h *fakeWorkers) Close(context.Context) error { return nil }

// withDefaults returns the parts of the options' plan.
func (o LocalOptions) withDefaults(m machine.Capacity) (LocalOptions, []poolSettings, error) {
	p, err := newPlan(o, m)
	return p.options, p.pools, err
}

// newCluster returns an unstarted cluster with the given components.
func newCluster(o LocalOptions, pools []poolSettings, s schedulerServer, classes workerClasses) *LocalCluster {
	admission, _ := plugins.NewAdmissionPlugins(plugins.Settings{Logger: o.Logger})
	set := &pluginSet{plan: plan{options: o, pools: pools}, classes: classes, admission: admission, python: new(workersPython), log: o.newLog()}
	set.ownPools()
	return &LocalCluster{newAgent(set, s)}
}

// fakeCluster returns an unstarted cluster of n fake workers.
func fakeCluster(n int, s *fakeScheduler, classes workerClasses) *LocalCluster {
	o := LocalOptions{Name: "foo", Logger: hclog.NewNullLogger()}
	pool := PoolOptions{Manager: localManagerName, Workers: n, WorkerClass: "x"}
	w := worker.StartOptions{NThreads: 2, MemoryLimit: 1 << 30}
	return newCluster(o, []poolSettings{{PoolOptions: pool, worker: w}}, s, classes)
}

func newFakeWorkers() *fakeWorkers {
	return &fakeWorkers{fail: map[string]error{}}
}

func newFake(t *testing.T, n int) (*LocalCluster, *fakeScheduler, *fakeWorkers) {
	t.Helper()
	workers := newFakeWorkers()
	s := &fakeScheduler{workers: workers}
	return fakeCluster(n, s, workers), s, workers
}

func TestLocalCluster_Lifecycle(t *testing.T) {
	ctx := t.Context()
	c, s, workers := newFake(t, 2)
	if got := c.String(); got != "LocalCluster(foo, '<Not Connected>', workers=0, threads=0, memory=0 B)" {
		t.Error(got)
	}

	if err := c.start(ctx, func() {}); err != nil {
		t.Fatal(err)
	}
	if got := c.String(); got != "LocalCluster(foo, 'fake://1', workers=2, threads=4, memory=2.00 GiB)" {
		t.Error(got)
	}

	for _, n := range []int{4, 1, 3} {
		if err := c.Scale(n); err != nil {
			t.Fatal(err)
		}
		if err := c.Settled(ctx); err != nil {
			t.Fatal(err)
		}
		if got := len(c.Workers()); got != n {
			t.Errorf("scaled to %d, have %d", n, got)
		}
	}

	if got := c.Workers()[0].Name; got != "0" {
		t.Errorf("the first worker should survive, have %s", got)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil || s.closed != 1 || !s.ending {
		t.Errorf("second close: %v, scheduler closed %d times", err, s.closed)
	}

	for _, w := range workers.all {
		if len(w.stopped) != 1 {
			t.Errorf("worker %s was stopped %d times", w.name, len(w.stopped))
		}
	}
	if c.Status() != closed || c.Scale(1) == nil || c.WaitForWorkers(ctx, 1) == nil || c.SchedulerAddress() != "" {
		t.Errorf("a closed cluster still works: %s", c)
	}
	if logs := c.Logs()["Cluster"]; !strings.Contains(strings.Join(logs, "\n"), "worker 3 joined at fake://w3") {
		t.Errorf("logs: %q", logs)
	}
}

func TestStart_CleansUpOnFailure(t *testing.T) {
	c, s, workers := newFake(t, 3)
	workers.fail["1"] = errors.New("no luck")

	err := c.start(t.Context(), func() {})
	if err == nil || !strings.Contains(err.Error(), "worker 1 failed to start: class x: no luck") {
		t.Fatalf("start: %v", err)
	}

	for _, w := range workers.all {
		if len(w.stopped) != 1 {
			t.Errorf("worker %s was stopped %d times", w.name, len(w.stopped))
		}
	}
	if s.closed != 1 || c.Status() != failed {
		t.Errorf("scheduler closed %d times, status %s", s.closed, c.Status())
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func TestLocalCluster_ReplacesCrashedWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, workers := newFake(t, 2)
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}

		first := slices.IndexFunc(workers.all, func(w *fakeWorker) bool { return w.name == "0" })
		workers.all[first].crash()

		synctest.Wait()
		if err := c.Settled(t.Context()); err != nil {
			t.Error(err)
		}
		if len(workers.all) != 3 || workers.all[2].name != "0" || len(c.Workers()) != 2 {
			t.Errorf("%d workers were started, %d are there", len(workers.all), len(c.Workers()))
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestLocalCluster_RemovesStoppedWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, workers := newFake(t, 2)
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}

		workers.all[0].end()
		synctest.Wait()
		if n := len(c.Workers()); n != 1 || c.Pools()[0].Target != 1 {
			t.Errorf("%d workers left of %d, want 1", n, c.Pools()[0].Target)
		}
		if err := errors.Join(c.Settled(t.Context()), c.Close()); err != nil {
			t.Error(err)
		}
	})
}

func TestWaitForWorkers_ContextDone(t *testing.T) {
	c, _, workers := newFake(t, 1)
	if err := c.start(t.Context(), func() {}); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.WaitForWorkers(ctx, 3); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "1 of 3") {
		t.Errorf("wait: %v", err)
	}
	if c.WaitForWorkers(t.Context(), 0) == nil || c.Scale(-1) == nil {
		t.Error("nonsense accepted")
	}

	workers.fail["1"] = errors.New("no luck")
	if err := c.Scale(2); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitForWorkers(t.Context(), 2); err == nil || !strings.Contains(err.Error(), "no luck") {
		t.Errorf("wait: %v", err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func TestStart_PortInUse(t *testing.T) {
	c, s, _ := newFake(t, 1)
	s.fail = errors.New("port busy")
	if err := c.start(t.Context(), func() {}); err == nil || !strings.Contains(err.Error(), "port busy") {
		t.Errorf("start: %v", err)
	}
}

// slowWorkers starts worker 1 immediately. For other workers it blocks until the context
// is done and then fails.
type slowWorkers struct {
	*fakeWorkers
	startTime chan struct{}
}

func (s *slowWorkers) StartWorker(ctx context.Context, class string, in bool, o worker.StartOptions) (worker.Handle, error) {
	if o.Name == "1" {
		return s.fakeWorkers.StartWorker(ctx, class, in, o)
	}
	close(s.startTime)
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

func TestClose_DuringStart(t *testing.T) {
	workers := &slowWorkers{fakeWorkers: newFakeWorkers(), startTime: make(chan struct{})}
	s := &fakeScheduler{workers: workers.fakeWorkers}
	c := fakeCluster(2, s, workers)
	started := make(chan error, 1)
	go func() { started <- c.start(context.Background(), func() {}) }()

	<-workers.startTime
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if err := <-started; !errors.Is(err, context.Canceled) {
		t.Errorf("start: %v", err)
	}
	if s.closed != 1 || c.Status() != closed {
		t.Errorf("the scheduler was closed %d times, status %s", s.closed, c.Status())
	}

	for _, w := range workers.all {
		if len(w.stopped) != 1 {
			t.Errorf("worker %s was stopped %d times", w.name, len(w.stopped))
		}
	}
}
