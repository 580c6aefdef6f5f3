package cluster

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// startFake starts a cluster of fake workers on a machine with 8 cores and 8 GiB.
func startFake(t *testing.T, o LocalOptions) (*LocalCluster, *fakeWorkers) {
	t.Helper()

	o, pools, err := o.withDefaults(machine.Capacity{Cores: 8, Memory: 8 << 30})
	if err != nil {
		t.Fatal(err)
	}

	workers := newFakeWorkers()
	c := newCluster(o, pools, &fakeScheduler{workers: workers}, workers)
	if err := c.start(t.Context(), func() {}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c, workers
}

// memoryLimits returns the memory limit of every started worker, in GiB.
func (h *fakeWorkers) memoryLimits() (all []int64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, w := range h.all {
		all = append(all, w.memory>>30)
	}
	return all
}

func TestMemoryShare_AddedWorkers(t *testing.T) {
	for limit, want := range map[string][]int64{"auto": {8, 2, 2, 2}, "3GiB": {3, 3, 3, 3}, "0": {0, 0, 0, 0}} {
		c, workers := startFake(t, LocalOptions{Workers: 1, WorkerClass: worker.Threadpool, MemoryLimit: limit})
		if err := c.Scale(4); err != nil {
			t.Fatal(err)
		}

		if err := c.Settled(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := workers.memoryLimits(); !slices.Equal(got, want) {
			t.Errorf("%s: the limits are %d GiB, want %d", limit, got, want)
		}
	}
}

func TestMemoryShare_LimitsWorkerCount(t *testing.T) {
	c, _ := startFake(t, LocalOptions{Workers: 1, WorkerClass: worker.Threadpool})
	if err := c.ScaleTo("", scaling.Target{Workers: 1_000_000_000}); err == nil ||
		!strings.Contains(err.Error(), "enough memory for at most 128") || c.Pools()[0].Target != 1 {
		t.Errorf("scale: %v, %+v", err, c.Pools()[0])
	}

	_, _, err := (LocalOptions{Workers: 1_000_000_000}).withDefaults(machine.Capacity{Cores: 8, Memory: 8 << 30})
	if err == nil || !strings.Contains(err.Error(), "Workers") ||
		!strings.Contains(err.Error(), "enough memory for at most 128") {
		t.Errorf("start: %v", err)
	}
}

func TestMemoryShare_WarnsOfOvercommit(t *testing.T) {
	eight := machine.Capacity{Cores: 8, Memory: 8 << 30}
	pools := func(manager string) []PoolOptions {
		return []PoolOptions{
			{Name: "a", Workers: 2, MemoryLimit: "3GiB"},
			{Name: "b", Workers: 1, MemoryLimit: "4GiB", Manager: manager},
		}
	}

	for name, c := range map[string]struct {
		options LocalOptions
		limits  string
	}{
		"an even share":    {LocalOptions{Workers: 5}, ""},
		"enough":           {LocalOptions{Workers: 2, MemoryLimit: "4GiB"}, ""},
		"no limits":        {LocalOptions{Workers: 20, MemoryLimit: "0"}, ""},
		"too many workers": {LocalOptions{Workers: 3, MemoryLimit: "4GiB"}, "12.00 GiB"},
		"too many workers later": {
			LocalOptions{Workers: 1, MemoryLimit: "4GiB", Adapt: &scaling.Adaptive{Maximum: 4}},
			"16.00 GiB",
		},
		"pools":                    {LocalOptions{Pools: pools("local")}, "10.00 GiB"},
		"one pool on this machine": {LocalOptions{Pools: pools("slurm")}, ""},
	} {
		var log bytes.Buffer
		c.options.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		if _, _, err := c.options.withDefaults(eight); err != nil {
			t.Fatal(name, err)
		}

		lines := strings.Count(log.String(), "\n")
		want := 0
		if c.limits != "" {
			want = 1
		}
		if lines != want || !strings.Contains(log.String(), c.limits) {
			t.Errorf("%s: the log says %q, want %q", name, log.String(), c.limits)
		}
	}
}
