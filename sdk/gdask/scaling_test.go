package gdask_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// recordedPools holds fake pool state and records client requests.
type recordedPools struct {
	pools []scaling.Pool
	calls []string
}

func (r *recordedPools) Name() string { return "mine" }

func (r *recordedPools) Pools() []scaling.Pool { return r.pools }

func (r *recordedPools) Scale(pool string, t scaling.Target) error {
	r.calls = append(r.calls, fmt.Sprintf("scale %s %+v", pool, t))
	return nil
}

func (r *recordedPools) Adapt(pool string, o *scaling.Adaptive) error {
	if o == nil {
		r.calls = append(r.calls, "adapt "+pool+" off")
		return nil
	}
	r.calls = append(r.calls, fmt.Sprintf("adapt %s %d:%d %v", pool, o.Minimum, o.Maximum, o.Interval))
	return nil
}

func (r *recordedPools) JobLogs(_ context.Context, worker string, lines int) ([]string, error) {
	if worker != "gpu-0" {
		return nil, errors.New("no worker " + worker)
	}
	return []string{fmt.Sprint("last ", lines), "no GPU found"}, nil
}

func (r *recordedPools) ClusterLogs() []string { return []string{"first", "second"} }

func (r *recordedPools) WorkersRetired(names []string) {
	r.calls = append(r.calls, fmt.Sprintf("retired %q", names))
}

// startScheduler starts a standalone scheduler and a client that connects by address.
func startScheduler(t *testing.T, ctx context.Context) (*scheduler.Scheduler, *gdask.Client) {
	t.Helper()

	s, err := cluster.NewScheduler(scheduler.Options{DashboardAddress: "127.0.0.1:0"})
	must(t, err)
	must(t, s.Start(ctx))
	t.Cleanup(func() { must(t, s.Close(context.WithoutCancel(ctx))) })

	c, err := gdask.NewClient(ctx, s.Address())
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return s, c
}

func TestScale_PoolsFromClient(t *testing.T) {
	ctx := testContext(t, time.Minute)
	s, c := startScheduler(t, ctx)
	admin := c.Admin()

	r := &recordedPools{pools: []scaling.Pool{
		{Name: "cpu", Target: 2, Workers: []scaling.Worker{{Name: "cpu-0", State: scaling.Running}}},
		{Name: "gpu"},
	}}
	s.SetPools(r)

	pools, err := admin.Pools(ctx)
	if err != nil || !reflect.DeepEqual(pools, r.pools) {
		t.Errorf("pools %+v, error %v", pools, err)
	}

	must(t, admin.Scale(ctx, "gpu", scaling.Target{Workers: 3, Memory: 1 << 40}))
	must(t, admin.Adapt(ctx, "cpu", &scaling.Adaptive{Minimum: 1, Maximum: 10, Interval: time.Second}))
	must(t, admin.Adapt(ctx, "cpu", nil))

	want := []string{"scale gpu {Workers:3 Cores:0 Memory:1099511627776}", "adapt cpu 1:10 1s", "adapt cpu off"}
	if !reflect.DeepEqual(r.calls, want) {
		t.Errorf("calls %q, want %q", r.calls, want)
	}
	if lines, err := admin.JobLogs(ctx, "gpu-0", 5); err != nil || strings.Join(lines, "|") != "last 5|no GPU found" {
		t.Errorf("log %q, error %v", lines, err)
	}
	if lines, err := admin.ClusterLogs(ctx, 0); err != nil || strings.Join(lines, "|") != "first|second" {
		t.Errorf("log of the cluster %q, error %v", lines, err)
	}

	startWorker(t, ctx, plugins.Settings{}, worker.StartOptions{Scheduler: s.Address(), Name: "cpu-0"})
	if _, err := admin.RetireWorkers(ctx, gdask.RetireOptions{Workers: []string{"cpu-0"}}); err != nil {
		t.Fatal(err)
	}
	if last := r.calls[len(r.calls)-1]; last != `retired ["cpu-0"]` {
		t.Errorf("the cluster was told: %s", last)
	}

	for want, err := range map[string]error{
		"multiple pools; specify one of cpu, gpu":            admin.Scale(ctx, "", scaling.Target{Workers: 1}),
		`no pool "gpus"; available pools: cpu, gpu; did you`: admin.Adapt(ctx, "gpus", nil),
		"cannot scale to -1 workers":                         admin.Scale(ctx, "gpu", scaling.Target{Workers: -1}),
		"no worker gpu-1":                                    errorOf(admin.JobLogs(ctx, "gpu-1", 0)),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}

func TestScale_StandaloneScheduler(t *testing.T) {
	ctx := testContext(t, time.Minute)
	s, c := startScheduler(t, ctx)
	admin := c.Admin()
	if pools, err := admin.Pools(ctx); err != nil || len(pools) > 0 {
		t.Errorf("pools %v, error %v", pools, err)
	}

	err := admin.Scale(ctx, "", scaling.Target{Workers: 2})
	if err == nil || !strings.Contains(err.Error(), "`gdask worker "+s.Address()+"`") {
		t.Error(err)
	}
}

// A client created from an address describes its cluster from the scheduler's reports,
// and keeps up with changes.
func TestClient_DescribesCluster(t *testing.T) {
	t.Parallel() // it mostly waits

	ctx := testContext(t, 90*time.Second)
	s, c := startScheduler(t, ctx)
	if link := c.DashboardLink(); link == "" || link != s.DashboardLink() {
		t.Errorf("link %q, want %q", link, s.DashboardLink())
	}
	if !strings.Contains(c.String(), "processes=0 threads=0") {
		t.Error(c)
	}
	startWorker(t, ctx, plugins.Settings{}, worker.StartOptions{Scheduler: s.Address(), MemoryLimit: 1 << 30})

	testprofile.Eventually(t, "news of the worker", func() bool {
		return strings.Contains(c.String(), "processes=1 threads=1, memory=1.00 GiB")
	})
}
