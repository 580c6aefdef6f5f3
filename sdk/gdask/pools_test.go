package gdask_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// draw returns a different number on each run.
var draw = gdask.Func[int]("draw", func(int) int { return rand.Int() })

var total = gdask.Func[int]("total", func(xs []int) (sum int) {
	for _, x := range xs {
		sum += x >> 8 // avoid overflow
	}
	return sum
})

var managers = []string{"local", "subprocess"}

func TestPools_ScaleDownKeepsResults(t *testing.T) {
	for how, shrink := range map[string]func(*cluster.LocalCluster) error{
		"by hand": func(c *cluster.LocalCluster) error { return c.Scale(1) },
		"automatically": func(c *cluster.LocalCluster) error {
			return c.Adapt("", &scaling.Adaptive{Minimum: 1, Interval: 50 * time.Millisecond})
		},
	} {
		for _, manager := range managers {
			t.Run(manager+" "+how, func(t *testing.T) { testFewerWorkers(t, manager, shrink) })
		}
	}
}

func testFewerWorkers(t *testing.T, manager string, shrink func(*cluster.LocalCluster) error) {
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, cluster.LocalOptions{Manager: manager, Workers: 3, Threads: 1})
	lc := c.Cluster().(*cluster.LocalCluster)
	results := draw.With(gdask.Options{Impure: true}).Map(c, repeat(0, 30))
	scattered, err := gdask.Scatter(ctx, c, repeat(7<<8, 9), gdask.ScatterOptions{NoHash: true})
	must(t, err)

	want, err := total.Submit(c, slices.Concat(results, scattered)).Result(ctx)
	must(t, err)
	must(t, shrink(lc))
	testprofile.Eventually(t, "the end of two workers", func() bool { return len(lc.Pools()[0].Workers) == 1 })
	must(t, lc.Settled(ctx))

	got, err := total.With(gdask.Options{Impure: true}).Submit(c, slices.Concat(results, scattered)).Result(ctx)
	if err != nil || got != want {
		t.Errorf("the sum was %d and is %d, %v: something was computed again", want, got, err)
	}
}

func TestPools_ReplaceKilledJob(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, cluster.LocalOptions{Manager: "subprocess", Workers: 2, Threads: 1, WorkerClass: worker.Threadpool})
	lc := c.Cluster().(*cluster.LocalCluster)
	victim := lc.Workers()[0]
	must(t, syscall.Kill(victim.Pid, syscall.SIGKILL))

	testprofile.Eventually(t, "another worker", func() bool {
		now := lc.Workers()
		return len(now) == 2 && now[0].Job != victim.Job && now[0].State == scaling.Running
	})

	must(t, lc.Settled(ctx))
	if name := lc.Workers()[0].Name; name != victim.Name {
		t.Errorf("worker %s has replaced %s", name, victim.Name)
	}
}

func TestPools_Heterogeneous(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, cluster.LocalOptions{Threads: 1, Pools: []cluster.PoolOptions{
		{Name: "cpu", Workers: 2, WorkerClass: worker.Threadpool},
		{Name: "gpu", Workers: 1, Manager: "subprocess", Resources: map[string]float64{"GPU": 1}},
	}})

	lc := c.Cluster().(*cluster.LocalCluster)
	var names []string
	for _, w := range lc.Workers() {
		names = append(names, w.Name)
	}
	if got := strings.Join(names, " "); got != "cpu-0 cpu-1 gpu-0" {
		t.Errorf("workers %s", got)
	}

	gpu := lc.Workers()[2].Pid
	onGPU := pid.With(gdask.Options{Resources: map[string]float64{"GPU": 1}, Impure: true})
	for _, f := range onGPU.Map(c, repeat(0, 4)) {
		if got, err := f.Result(ctx); err != nil || got != gpu {
			t.Errorf("a task for a GPU ran in process %d, %v", got, err)
		}
	}

	must(t, lc.ScaleTo("gpu", scaling.Target{Workers: 2}))
	must(t, lc.ScaleTo("cpu", scaling.Target{Cores: 1}))
	must(t, lc.Settled(ctx))

	pools := lc.Pools()
	if len(pools[0].Workers) != 1 || len(pools[1].Workers) != 2 || pools[0].MemoryLimit != pools[1].MemoryLimit {
		t.Errorf("%+v", pools)
	}
	if err := lc.Scale(1); err == nil || !strings.Contains(err.Error(), "has multiple pools (cpu, gpu); use ScaleTo") {
		t.Errorf("Scale: %v", err)
	}
	if err := lc.ScaleTo("tpu", scaling.Target{}); err == nil ||
		!strings.Contains(err.Error(), `no pool "tpu"; available pools: cpu, gpu`) {
		t.Errorf("ScaleTo: %v", err)
	}
}

// The cluster neither replaces nor counts a worker that a client has retired.
func TestPools_TrackRetiredWorkers(t *testing.T) {
	for _, manager := range managers {
		for _, closing := range []bool{true, false} {
			ctx := testContext(t, time.Minute)
			c := newClient(t, ctx, cluster.LocalOptions{Manager: manager, Workers: 2, Threads: 1})
			lc := c.Cluster().(*cluster.LocalCluster)
			report, err := c.Admin().RetireWorkers(ctx, gdask.RetireOptions{Workers: []string{"0"}, Close: closing})
			if err != nil || len(report.Retired) != 1 {
				t.Fatalf("%+v, %v", report, err)
			}
			must(t, lc.Settled(ctx))

			threads, err := c.Admin().NThreads(ctx)
			if p := lc.Pools()[0]; err != nil || len(threads) != 1 || p.Target != 1 || len(p.Workers) != 1 ||
				p.Workers[0].Name != "1" {
				t.Errorf("%s, close %t: the scheduler has %v, the cluster %+v, %v", manager, closing, threads, p, err)
			}
		}
	}
}

func TestPools_WorkerLogs(t *testing.T) {
	for _, manager := range managers {
		ctx := testContext(t, time.Minute)
		o := cluster.LocalOptions{Manager: manager, Workers: 1, Threads: 1}
		c := newClient(t, ctx, o)
		_, err := printOut.Submit(c, "a line").Result(ctx)
		must(t, err)

		testprofile.Eventually(t, "the line in the log of "+manager, func() bool {
			lines, err := c.Admin().JobLogs(ctx, "0", 10)
			return err == nil && slices.ContainsFunc(lines, func(l string) bool { return strings.Contains(l, "out a line") })
		})
	}
}
