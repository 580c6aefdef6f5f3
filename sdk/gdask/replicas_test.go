package gdask_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMemoryManager_KeepsRequestedReplicas(t *testing.T) {
	testprofile.EnablePolicies(t)

	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			c := newClient(t, ctx, o)
			everywhere, err := gdask.Scatter(ctx, c, []int{1, 2}, gdask.ScatterOptions{Broadcast: true})
			if err != nil {
				t.Fatal(err)
			}

			one := inc.Submit(c, 40)
			if err := c.Admin().Replicate(ctx, gdask.ReplicateOptions{N: 2}, one); err != nil {
				t.Fatal(err)
			}

			for range 2 {
				if err := c.Admin().MemoryManager().RunOnce(ctx); err != nil {
					t.Fatal(err)
				}
			}

			for _, f := range []gdask.AnyFuture{everywhere[0], everywhere[1], one} {
				if n := countCopies(t, ctx, c, f); n != 2 {
					t.Errorf("%s has %d copies, want 2", f.Key(), n)
				}
			}
			if err := c.Admin().Replicate(ctx, gdask.ReplicateOptions{N: 1}, one); err != nil ||
				countCopies(t, ctx, c, one) != 1 {
				t.Errorf("after asking for one copy there are %d: %v", countCopies(t, ctx, c, one), err)
			}
			if got, err := one.Result(ctx); err != nil || got != 41 {
				t.Errorf("result %d, %v", got, err)
			}
			if err := c.Admin().Replicate(ctx, gdask.ReplicateOptions{N: -1}, one); err == nil ||
				!strings.Contains(err.Error(), "invalid n -1") {
				t.Errorf("less than no copies: %v", err)
			}

			if err := c.Admin().Replicate(ctx, gdask.ReplicateOptions{Workers: []string{"nobody"}}, one); err == nil || !strings.Contains(err.Error(), "nobody") {
				t.Errorf("replicate to an unknown worker: %v", err)
			}
		})
	}
}

func TestMemoryManager_Control(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testprofile.EnablePolicies(t)

		ctx := testContext(t, 30*time.Second)
		c := newClient(t, ctx, clusterKinds["threads"])
		m := c.Admin().MemoryManager()
		for _, step := range []struct {
			call func(context.Context) error
			want bool
		}{{func(context.Context) error { return nil }, true}, {m.Stop, false}, {m.RunOnce, false}, {m.Start, true}} {
			if err := step.call(ctx); err != nil {
				t.Fatal(err)
			}
			if got, err := m.Running(ctx); err != nil || got != step.want {
				t.Errorf("running: %v, %v; want %v", got, err, step.want)
			}
		}
	})
}

func TestInspection(t *testing.T) {
	ctx := testContext(t, 30*time.Second)
	c := newClient(t, ctx, clusterKinds["threads"])
	f := inc.Submit(c, 1)
	if _, err := f.Result(ctx); err != nil {
		t.Fatal(err)
	}

	threads, err := c.Admin().NThreads(ctx)
	if err != nil || len(threads) != 2 {
		t.Fatalf("threads %v, %v", threads, err)
	}

	held, err := c.Admin().HasWhat(ctx)
	if err != nil || len(held) != 2 {
		t.Fatalf("held %v, %v", held, err)
	}

	for address, keys := range held {
		if threads[address] != 1 {
			t.Errorf("threads %v", threads)
		}

		one, err := c.Admin().HasWhat(ctx, address)
		if err != nil || len(one) != 1 || len(one[address]) != len(keys) {
			t.Errorf("held by %s: %v, %v", address, one, err)
		}
		if len(keys) == 1 && keys[0] != f.Key() {
			t.Errorf("held %v, want %s", keys, f.Key())
		}
	}

	sizes, err := c.Admin().NBytes(ctx, f)
	if err != nil || sizes[f.Key()] <= 0 {
		t.Errorf("sizes %v, %v", sizes, err)
	}

	sums, err := c.Admin().NBytesByPrefix(ctx)
	if err != nil || sums["inc"] != sizes[f.Key()] {
		t.Errorf("sums %v, %v; sizes %v", sums, err, sizes)
	}
	if busy, err := c.Admin().Processing(ctx); err != nil || len(busy) != 2 {
		t.Errorf("processing %v, %v", busy, err)
	}
	if _, err := c.Admin().NBytes(ctx); err == nil {
		t.Error("sizes of nothing")
	}
}

func TestRebalance(t *testing.T) {
	ctx := testContext(t, 30*time.Second)
	o := clusterKinds["threads"]
	machine := state.DefaultConfig()
	machine.Rebalance = state.RebalanceConfig{Measure: "managed", RecipientMax: 1}
	o.Scheduler.State = &machine

	c := newClient(t, ctx, o)
	threads, err := c.Admin().NThreads(ctx)
	if err != nil {
		t.Fatal(err)
	}

	var all []gdask.AnyFuture
	for address := range threads {
		fs, err := gdask.Scatter(ctx, c, make([][]byte, 10), gdask.ScatterOptions{Workers: []string{address}, NoHash: true})
		if err != nil {
			t.Fatal(err)
		}

		for _, f := range fs {
			all = append(all, f)
		}
		break
	}

	if err := c.Admin().Rebalance(ctx, gdask.RebalanceOptions{}); err != nil {
		t.Fatal(err)
	}

	held, err := c.Admin().HasWhat(ctx)
	if err != nil {
		t.Fatal(err)
	}

	for address, keys := range held {
		if len(keys) != 5 {
			t.Errorf("%s holds %d, want 5", address, len(keys))
		}
	}
	if err := c.Admin().Rebalance(ctx, gdask.RebalanceOptions{}, all...); err != nil {
		t.Error(err)
	}

	var missing *gdask.CopiesError
	if err := gdask.RebalanceKeys(ctx, c, wire.StrKey("nothing"), all[0].TaskKey()); !errors.As(err, &missing) ||
		len(missing.Keys) != 1 {
		t.Errorf("rebalance of what is gone: %v", err)
	}
	if err := c.Admin().Rebalance(ctx, gdask.RebalanceOptions{Workers: []string{"nobody"}}); err == nil ||
		!strings.Contains(err.Error(), "nobody") {
		t.Errorf("rebalance of an unknown worker: %v", err)
	}
}

func TestRetire_KeepsResults(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			c := newClient(t, ctx, o)
			made := pid.With(gdask.Options{Impure: true}).Map(c, repeat(0, 20))
			before, err := gdask.Gather(ctx, made)
			if err != nil {
				t.Fatal(err)
			}

			sent, err := gdask.Scatter(ctx, c, []int{1, 2, 3, 4}, gdask.ScatterOptions{})
			if err != nil {
				t.Fatal(err)
			}

			report, err := c.Admin().RetireWorkers(ctx, gdask.RetireOptions{N: 1, Close: true})
			if err != nil || len(report.Retired) != 1 || len(report.Kept) != 0 {
				t.Fatalf("report %+v, %v", report, err)
			}

			after, err := gdask.Gather(ctx, made)
			if err != nil {
				t.Fatal(err)
			}

			for i := range before {
				if before[i] != after[i] {
					t.Errorf("result %d was made again", i)
				}
			}
			if got, err := gdask.Gather(ctx, sent); err != nil || len(got) != 4 {
				t.Errorf("scattered %v, %v", got, err)
			}

			threads, err := c.Admin().NThreads(ctx)
			if err != nil || len(threads) != 1 {
				t.Fatalf("threads %v, %v", threads, err)
			}

			report, err = c.Admin().RetireWorkers(ctx, gdask.RetireOptions{N: 1})
			if err != nil || len(report.Retired) != 0 || len(report.Kept) != 1 {
				t.Errorf("the last worker holds everything: %+v, %v", report, err)
			}
			if got, err := inc.Submit(c, 5).Result(ctx); err != nil || got != 6 {
				t.Errorf("afterwards: %d, %v", got, err)
			}
			if _, err := c.Admin().RetireWorkers(ctx, gdask.RetireOptions{}); err == nil {
				t.Error("RetireWorkers without workers and number returns no error")
			}
		})
	}
}

func TestScale_KeepsScatteredData(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	o := clusterKinds["processes"]
	o.Workers = 3
	c := newClient(t, ctx, o)
	lc := c.Cluster().(*cluster.LocalCluster)

	sent, err := gdask.Scatter(ctx, c, repeat(7, 12), gdask.ScatterOptions{NoHash: true})
	if err != nil {
		t.Fatal(err)
	}

	for _, n := range []int{10, 3, 1} {
		if err := lc.Scale(n); err != nil {
			t.Fatal(err)
		}
		if err := lc.Settled(ctx); err != nil {
			t.Fatal(err)
		}
		if got := len(lc.Workers()); got != n {
			t.Errorf("%d workers, want %d", got, n)
		}
	}

	got, err := gdask.Gather(ctx, sent)
	if err != nil || len(got) != 12 || got[11] != 7 {
		t.Errorf("scattered data: %v, %v", got, err)
	}
	if err := lc.Scale(0); err != nil {
		t.Fatal(err)
	}
	if err := lc.Settled(ctx); err != nil || len(lc.Workers()) != 0 {
		t.Errorf("scaled to nothing: %v with %d workers", err, len(lc.Workers()))
	}
}
