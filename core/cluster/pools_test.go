package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// fakeManager is a cluster manager whose jobs stay queued.
type fakeManager struct {
	mu     sync.Mutex
	frozen chan struct{} // calls block until it is closed, ignoring their context
	jobs   []clustermanager.JobStatus
}

func (m *fakeManager) Manager(context.Context, string) (clustermanager.Manager, error) { return m, nil }

func (m *fakeManager) response() {
	if m.frozen != nil {
		<-m.frozen
	}
}

func (m *fakeManager) Submit(_ context.Context, _ clustermanager.Pool, jobs []clustermanager.Job) error {
	m.response()
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, j := range jobs {
		m.jobs = append(m.jobs, clustermanager.JobStatus{ID: j.ID, State: clustermanager.Queued, Reason: "Priority"})
	}
	return nil
}

func (m *fakeManager) List(context.Context, string) ([]clustermanager.JobStatus, error) {
	m.response()
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.jobs), nil
}

func (m *fakeManager) Cancel(_ context.Context, _ string, ids []string, _ time.Duration) error {
	m.response()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.jobs = slices.DeleteFunc(m.jobs, func(j clustermanager.JobStatus) bool { return slices.Contains(ids, j.ID) })
	return nil
}

func (m *fakeManager) Close(context.Context) error {
	m.response()
	return nil
}

// twoPools returns a cluster with one worker in pool "here" and n workers in pool "far",
// which is managed by m.
func twoPools(n int, m *fakeManager) *LocalCluster {
	workers := newFakeWorkers()
	c := newCluster(LocalOptions{Name: "foo", Logger: hclog.NewNullLogger()}, []poolSettings{
		{
			PoolOptions: PoolOptions{Name: "here", Manager: localManagerName, Workers: 1, WorkerClass: "x"},
			worker:      worker.StartOptions{NThreads: 2},
		},
		{
			PoolOptions: PoolOptions{Name: "far", Manager: "slurm", Workers: n, WorkerClass: "x"},
			worker:      worker.StartOptions{NThreads: 2},
		},
	}, &fakeScheduler{workers: workers}, workers)
	c.base.managers = m
	return c
}

func TestPools_StartSkipsQueueWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoPools(3, &fakeManager{})
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}

		far := c.Pools()[1]
		if w := far.Workers; len(w) != 3 || w[2].Name != "far-2" || w[2].State != scaling.Queued || w[2].Reason != "Priority" {
			t.Errorf("workers %+v", w)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestPools_FrozenManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &fakeManager{frozen: make(chan struct{})}
		c := twoPools(0, m)
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}

		if err := errors.Join(c.ScaleTo("far", scaling.Target{Workers: 2}), c.ScaleTo("here", scaling.Target{Cores: 6})); err != nil {
			t.Fatal(err)
		}

		begin := time.Now()
		if err := c.WaitForWorkers(t.Context(), 3); err != nil || time.Since(begin) > 0 {
			t.Errorf("the other pool took %v, %v", time.Since(begin), err)
		}

		<-time.After(2 * managerTimeout)
		if p := c.Pools()[1].Problem; !strings.Contains(p, "no response within 1m0s") {
			t.Errorf("problem %q", p)
		}

		begin = time.Now()
		err := c.Close()
		if err == nil || !strings.Contains(err.Error(), "cluster manager slurm did not stop these jobs in time: job-1 (worker far-0)") {
			t.Errorf("close: %v", err)
		}
		if took := time.Since(begin); took > closeTimeout+abandonAfter {
			t.Errorf("Close took %v", took)
		}
		close(m.frozen)
	})
}

// Tasks must not be blamed when a batch system stops a worker for its own reasons.
func TestPools_ReportJobExitCause(t *testing.T) {
	testJobExit(t, clustermanager.Preempted, nil)
}

// Losing a machine does not close its worker's connection.
func TestPools_LostMachines(t *testing.T) {
	testJobExit(t, clustermanager.NodeLost, []string{"fake://wfar-0"})
}

func testJobExit(t *testing.T, cause clustermanager.Cause, removed []string) {
	t.Helper()

	synctest.Test(t, func(t *testing.T) {
		m := &fakeManager{}
		c := twoPools(1, m)
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}

		s := c.scheduler.(*fakeScheduler)
		w, err := s.workers.StartWorker(t.Context(), "x", false, worker.StartOptions{Options: worker.Options{}, Name: "far-0"})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Settled(t.Context()); err != nil {
			t.Fatal(err)
		}

		m.mu.Lock()
		m.jobs[0].State = clustermanager.Ended
		m.jobs[0].Cause = cause
		m.mu.Unlock()

		w.(*fakeWorker).end()
		<-time.After(2 * listInterval)

		synctest.Wait()
		if len(s.exits) != 1 || !s.exits[0].Expected || s.exits[0].Reason != string(cause) ||
			s.exits[0].Address != "fake://wfar-0" {
			t.Errorf("the scheduler was told %+v", s.exits)
		}
		if !slices.Equal(s.removed, removed) {
			t.Errorf("the scheduler has removed %q", s.removed)
		}
		if w := c.Pools()[1].Workers; len(w) != 1 || w[0].Job != "job-2" {
			t.Errorf("the worker was not replaced: %+v", w)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestPools_Options(t *testing.T) {
	eight := machine.Capacity{Cores: 8, Memory: 8 << 30}
	o := LocalOptions{Threads: 2, Pools: []PoolOptions{
		{Name: "cpu", Workers: 3},
		{Name: "gpu", Workers: 1, Manager: "subprocess", Resources: map[string]float64{"GPU": 1}},
		{Name: "slurm", Manager: "slurm", Threads: 16, MemoryLimit: "64GiB"},
		{Name: "later", Adapt: &scaling.Adaptive{Maximum: 9}, Manager: "slurm"},
	}}
	o.Worker.Resources = map[string]float64{"disk": 1}

	o, pools, err := o.withDefaults(eight)
	if err != nil {
		t.Fatal(err)
	}

	for i, want := range []struct {
		workers, threads int
		memory           int64
		resource         string
	}{{3, 2, 2 << 30, "disk"}, {1, 2, 2 << 30, "GPU"}, {1, 16, 64 << 30, "disk"}, {0, 2, 0, "disk"}} {
		p := pools[i]
		if p.Workers != want.workers || p.worker.NThreads != want.threads || p.worker.MemoryLimit != want.memory ||
			p.worker.Resources[want.resource] != 1 {
			t.Errorf("pool %s: %+v, %+v", p.Name, p.PoolOptions, p.worker)
		}
	}

	if o.Scheduler.Listen[0] != "tcp://127.0.0.1:0" {
		t.Errorf("nobody has asked for the address %s", o.Scheduler.Listen[0])
	}

	for want, pools := range map[string][]PoolOptions{
		`Pools[]: invalid pool name`:       {{}},
		`Pools[My GPU]: invalid pool name`: {{Name: "My GPU"}},
		`duplicate pool name "a`:           {{Name: "a"}, {Name: "a"}},
	} {
		if _, _, err := (LocalOptions{Pools: pools}).withDefaults(eight); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", pools, err, want)
		}
	}
}
