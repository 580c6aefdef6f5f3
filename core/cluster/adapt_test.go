package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// stamp returns the time at which it ran, so a recomputed result differs from the original.
var stamp = gdask.Func[string]("clustertest.stamp", func(n int) string { return fmt.Sprint(n, " ", time.Now().UnixNano()) })

// heldStamp is like stamp but blocks until a gate opens.
var heldStamp = gdask.Func[string]("clustertest.heldstamp", func(ctx context.Context, n int, gate string) (string, error) {
	return fmt.Sprint(n, " ", time.Now().UnixNano()), testgate.Wait(ctx, gate)
})

// withMain pretends that the test binary called Main, which it really does only in worker
// processes.
func withMain(t *testing.T) {
	mainCalled.Store(true)
	t.Cleanup(func() { mainCalled.Store(false) })
}

// awaitPool waits until the cluster's only pool satisfies done.
func awaitPool(ctx context.Context, t *testing.T, c interface{ Pools() []scaling.Pool }, what string, done func(p scaling.Pool) bool) {
	t.Helper()

	for {
		p := c.Pools()[0]
		if done(p) {
			return
		}
		if wait.Sleep(ctx, 10*time.Millisecond) != nil {
			t.Fatalf("%s: the pool is %+v", what, p)
		}
	}
}

func isSize(n int) func(p scaling.Pool) bool {
	return func(p scaling.Pool) bool { return p.Target == n && len(p.Workers) == n }
}

// The cluster starts empty, grows with the load and shrinks again without losing or
// recomputing results.
func TestAdapt_FollowsLoad(t *testing.T) {
	testprofile.EnablePolicies(t) // new workers steal tasks
	withMain(t)

	for _, manager := range []string{localManagerName, subprocessManagerName} {
		t.Run(manager, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
			defer cancel()

			c, err := Local(ctx, withProfile(LocalOptions{
				Manager: manager,
				Workers: NoWorkers,
				Threads: 1,
				Adapt:   &scaling.Adaptive{Maximum: 3, Interval: 50 * time.Millisecond, TargetDuration: 500 * time.Millisecond},
			}))
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := c.Close(); err != nil {
					t.Error(err)
				}
			}()

			client, err := gdask.NewClient(ctx, c)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = client.Close() }()
			testAutoscaling(ctx, t, c, client)
		})
	}
}

func testAutoscaling(ctx context.Context, t *testing.T, c *LocalCluster, client *gdask.Client) {
	gate := testgate.New(t)
	var results []*gdask.Future[string]
	for i := range 30 {
		results = append(results, heldStamp.Submit(client, i, gate.Address()))
	}

	for range 3 { // one task per worker
		gate.Await(t)
	}

	awaitPool(ctx, t, c, "work for three workers", isSize(3))
	gate.Open()

	before, err := gdask.Gather(ctx, results)
	if err != nil {
		t.Fatal(err)
	}

	scattered, err := gdask.Scatter(ctx, client, []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}, gdask.ScatterOptions{})
	if err != nil {
		t.Fatal(err)
	}

	awaitPool(ctx, t, c, "no work, but results", isSize(1))
	after, err := gdask.Gather(ctx, results)
	if err != nil || !slices.Equal(before, after) {
		t.Errorf("results have changed: %v\n%q\n%q", err, before, after)
	}
	if data, err := gdask.Gather(ctx, scattered); err != nil || strings.Join(data, "") != "abcdefghi" {
		t.Errorf("scattered data: %q, %v", data, err)
	}

	for _, f := range results {
		f.Release()
	}

	for _, f := range scattered {
		f.Release()
	}

	awaitPool(ctx, t, c, "nothing at all", isSize(0))
	for _, d := range c.Pools()[0].Decisions {
		if d.Reason == "" || d.To > 3 {
			t.Errorf("decision %+v", d)
		}
	}
}

func TestAdapt_WithScale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := newFake(t, 2)
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}()

		if err := c.Adapt("", &scaling.Adaptive{Minimum: 4, Interval: time.Second}); err != nil {
			t.Fatal(err)
		}

		synctest.Wait() // the first decision is immediate
		if p := c.Pools()[0]; p.Target != 4 || p.Adaptive == nil ||
			p.Decisions[len(p.Decisions)-1].Reason != "the minimum is 4 workers" {
			t.Errorf("adapting: %+v", p)
		}
		if text := strings.Join(c.Logs()["Cluster"], "\n"); !strings.Contains(text, "adaptive scaling from 2 to 4 workers: the minimum is 4 workers") {
			t.Errorf("logged %s", text)
		}
		if err := c.Adapt("", &scaling.Adaptive{Minimum: 4, Maximum: 1}); err == nil || c.Pools()[0].Adaptive.Maximum != 0 {
			t.Errorf("wrong options: %v, %+v", err, c.Pools()[0].Adaptive)
		}
		if err := c.Adapt("cpu", &scaling.Adaptive{}); err == nil || !strings.Contains(err.Error(), `no pool "cpu"`) {
			t.Errorf("no such pool: %v", err)
		}

		if err := c.Scale(1); err != nil {
			t.Fatal(err)
		}

		<-time.After(time.Minute)
		if p := c.Pools()[0]; p.Target != 1 || p.Adaptive != nil {
			t.Errorf("scaled by hand: %+v", p)
		}

		if err := c.Adapt("", &scaling.Adaptive{Minimum: 3}); err != nil {
			t.Fatal(err)
		}

		synctest.Wait()
		if err := c.Adapt("", nil); err != nil {
			t.Fatal(err)
		}

		<-time.After(time.Minute)
		if p := c.Pools()[0]; p.Target != 3 || p.Adaptive != nil {
			t.Errorf("no longer adapting: %+v", p)
		}
	})
}

// Tasks that require a resource scale up only the pool that provides it, and wait for it
// even if other workers are available.
func TestAdapt_PerPool(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()

	byLoad := &scaling.Adaptive{Maximum: 2, Interval: 50 * time.Millisecond}
	c, err := Local(ctx, withProfile(LocalOptions{WorkerClass: worker.Threadpool, Threads: 1, Pools: []PoolOptions{
		{Name: "cpu", Workers: 1},
		{Name: "gpu", Adapt: byLoad, Workers: NoWorkers, Resources: map[string]float64{"GPU": 1}},
		{Name: "big", Adapt: byLoad, Workers: NoWorkers},
	}}))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}()

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	onGPU := stamp.With(gdask.Options{Resources: map[string]float64{"GPU": 1}})
	first, second := onGPU.Submit(client, 1), onGPU.Submit(client, 2)
	if _, err := gdask.Gather(ctx, []*gdask.Future[string]{first, second}); err != nil {
		t.Fatal(err)
	}

	started := map[string]int{}
	for _, p := range c.Pools() {
		for _, d := range p.Decisions {
			started[p.Name] = max(started[p.Name], d.To)
		}
	}
	if started["cpu"] != 1 || started["gpu"] == 0 || started["big"] != 0 {
		t.Errorf("the pools had up to %v workers", started)
	}

	impossible := stamp.With(gdask.Options{Resources: map[string]float64{"GPU": 2}}).Submit(client, 3)
	if _, err := impossible.Result(ctx); err == nil || !strings.Contains(err.Error(), "GPU >= 2") {
		t.Errorf("a task that no pool can run: %v", err)
	}
}

func TestAdapt_WorkersReportTimeLimit(t *testing.T) {
	withMain(t)

	for _, manager := range []string{localManagerName, subprocessManagerName} {
		t.Run(manager, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
			defer cancel()

			options := LocalOptions{Pools: []PoolOptions{{Name: "p", Manager: manager, Workers: 1, Threads: 1, TimeLimit: time.Hour}}}
			client, err := gdask.NewClient(ctx, withProfile(options))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()

			for seconds, fits := range map[float64]bool{600: true, 7200: false} {
				limited := stamp.With(gdask.Options{Resources: map[string]float64{state.SecondsResource: seconds}})
				if _, err := limited.Submit(client, int(seconds)).Result(ctx); (err == nil) != fits ||
					(!fits && !strings.Contains(err.Error(), "no worker has more")) {
					t.Errorf("a task of %v seconds: %v", seconds, err)
				}
			}
		})
	}
}
