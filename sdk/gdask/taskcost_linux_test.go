//go:build !race

package gdask_test

import (
	"os"
	"runtime"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/worker"
)

// taskCost is what the client, the scheduler and the workers together spend on a task.
type taskCost struct {
	allocations, bytes float64
	systemCalls        float64 // reads and writes, which are the only ones that Linux counts
}

func costSoFar(t *testing.T) taskCost {
	t.Helper()

	text, err := os.ReadFile(procfs.Self.Path("io"))
	if err != nil {
		t.Logf("this kernel does not count system calls: %v", err)
	}
	counters := procfs.Status(text)

	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return taskCost{
		allocations: float64(memory.Mallocs),
		bytes:       float64(memory.TotalAlloc),
		systemCalls: float64(counters.Count("syscr") + counters.Count("syscw")),
	}
}

// Unlike times, these counts are steady enough to show a loss of a few percent. Before raising a budget, run
// make compare-release.
func TestShortTasks_StayWithinBudget(t *testing.T) {
	// The whole cluster is in this process, but encodes its messages. TCP would become a Unix socket, whose calls are not counted.
	o := cluster.LocalOptions{Workers: 2, Threads: 1, WorkerClass: worker.Threadpool, Protocol: "ws"}
	ctx, c := benchClient(t, o)

	next := 0
	run := func(tasks int) {
		xs := make([]int, tasks)
		for i := range xs {
			next++
			xs[i] = next
		}

		futures := inc.Map(c, xs)
		defer gdask.Release(futures...)
		if err := gdask.Wait(ctx, futures...); err != nil {
			t.Fatal(err)
		}
	}

	for _, tt := range []struct {
		name         string
		graphs, size int
		budget       taskCost
	}{
		{"one at a time", 300, 1, taskCost{allocations: 88, bytes: 8200, systemCalls: 8}},
		{"map", 1, 5000, taskCost{allocations: 27, bytes: 5600, systemCalls: 0.5}},
	} {
		// Warming up and heartbeats only add to the counts, so the lowest are those of the tasks.
		var lowest taskCost
		for round := range 10 {
			before := costSoFar(t)
			for range tt.graphs {
				run(tt.size)
			}
			after := costSoFar(t)

			lower := func(least *float64, total float64) {
				if each := total / float64(tt.graphs*tt.size); round == 0 || each < *least {
					*least = each
				}
			}
			lower(&lowest.allocations, after.allocations-before.allocations)
			lower(&lowest.bytes, after.bytes-before.bytes)
			lower(&lowest.systemCalls, after.systemCalls-before.systemCalls)
		}

		t.Logf("%s: %+.4v", tt.name, lowest)
		if b := tt.budget; lowest.allocations > b.allocations || lowest.bytes > b.bytes || lowest.systemCalls > b.systemCalls {
			t.Errorf("%s: a task exceeds its budget of %+v", tt.name, b)
		}
	}
}
