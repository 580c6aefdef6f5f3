package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
)

func TestApplyPools_AddsRemovesAndOrders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, workers := newFake(t, 1)
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Close() }()

		first := c.base.pools[0]
		second := first
		second.Name = "second"
		kept := c.allPools()[0]

		apply := func(want string, pools ...poolSettings) {
			t.Helper()
			err := c.applyPools(t.Context(), pools)
			synctest.Wait()
			if got := poolNames(c.allPools()); err != nil || got != want {
				t.Fatalf("the pools are %q, want %q: %v", got, want, err)
			}
		}

		apply("second, ", second, first)
		if c.allPools()[1] != kept || len(c.Workers()) != 2 {
			t.Errorf("after adding a pool, the workers are %+v", c.Workers())
		}

		apply("second", second)
		running := slices.DeleteFunc(slices.Clone(workers.all), func(w *fakeWorker) bool { return hasExited(w) })
		if len(running) != 1 || running[0].name != "second-0" {
			t.Errorf("after removing a pool, %d workers are running", len(running))
		}
	})
}

func TestApplyPools_GroupsDoNotShrinkEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, workers := newFake(t, 2)
		c.base.pools[0].sharedMemory = 2 << 30
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = c.Close() }()

		other := c.base.pools[0]
		other.Name = "other"
		other.group = "other"
		err := c.applyPools(t.Context(), append(c.runningSettings(), other))
		synctest.Wait()

		isSmaller := func(w *fakeWorker) bool { return w.memory != 1<<30 }
		if err != nil || len(workers.all) != 4 || slices.ContainsFunc(workers.all, isSmaller) {
			t.Errorf("the workers are %+v, %v", c.Workers(), err)
		}
	})
}
