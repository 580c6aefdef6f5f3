//go:build unix

package gdask_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// smallMemoryLimit returns options for a cluster with one worker process, limited to 512
// MiB, which is enough for the race detector. A task survives one worker death.
func smallMemoryLimit() cluster.LocalOptions {
	o := clusterKinds["processes"]
	o.Workers = 1
	o.Threads = 1
	o.MemoryLimit = "512MiB"

	machine := state.DefaultConfig()
	machine.AllowedFailures = 1
	o.Scheduler.State = &machine
	return o
}

func TestMemoryLimit_ReplacesWorker(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	for name, polite := range map[string]bool{"polite": true, "deaf": false} {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 120*time.Second)
			c := newClient(t, ctx, smallMemoryLimit())
			lc := c.Cluster().(*cluster.LocalCluster)
			before := lc.Workers()[0].Pid

			_, err := hog.Submit(c, 1<<30, polite).Result(ctx)
			var ke *gdask.KilledWorkerError
			if !errors.As(err, &ke) || strings.Count(err.Error(), "out of memory") != 2 {
				t.Fatalf("%v", err)
			}
			if n := strings.Count(err.Error(), "terminated by signal") + strings.Count(err.Error(), "exit code"); n != 2 {
				t.Errorf("the error says how %d processes ended, want 2: %v", n, err)
			}
			if got, err := inc.Submit(c, 1).Result(ctx); err != nil || got != 2 {
				t.Errorf("afterwards: %d, %v", got, err)
			}
			if now := lc.Workers()[0].Pid; now == before || syscall.Kill(before, 0) == nil {
				t.Errorf("process %d was replaced by %d", before, now)
			}
		})
	}
}

// The policy terminates a worker at 25% of its memory limit.
func TestMemoryPolicy(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	ctx := testContext(t, 120*time.Second)
	o := smallMemoryLimit()
	memory := worker.DefaultMemory()
	memory.Terminate = 0.25
	memory.Interval = 10 * time.Millisecond
	o.MemoryLimit = "2GiB"
	o.Worker.Memory = &memory

	c := newClient(t, ctx, o)
	var ke *gdask.KilledWorkerError
	if _, err := hog.Submit(c, 1<<30, false).Result(ctx); !errors.As(err, &ke) ||
		!strings.Contains(err.Error(), "out of memory") {
		t.Errorf("%v", err)
	}
}
