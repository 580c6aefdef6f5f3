package bench

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/gdask/gdask/cmd/gdask/childprocess"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/sysusage"
)

// heldTasks is the number of finished tasks kept in memory to measure the per-task overhead.
const heldTasks = 100_000

// memory measures the memory use of an idle scheduler and worker, and the scheduler's
// growth per finished task. If everything runs in this process, it measures heap growth
// per task instead, which includes the worker and client.
func (r *benchmark) memory() error {
	if !r.Processes {
		return r.measureHeap()
	}

	idle := []samples{
		{metric: "scheduler idle", unit: "MiB"},
		{metric: "worker idle", unit: "MiB"},
		{metric: "scheduler per task", unit: "B", n: heldTasks},
	}
	return r.repeat(1, idle, r.measureProcesses)
}

func (r *benchmark) measureProcesses() (values []float64, err error) {
	c, err := r.startProcesses(true, 1)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.close()) }()

	before := footprint(c.scheduler)
	values = []float64{float64(before) / (1 << 20), float64(footprint(c.workers[0])) / (1 << 20)}

	fs := noop.Map(c.client, r.newArguments(heldTasks))
	if err := gdask.Wait(r.ctx, fs...); err != nil {
		return nil, err
	}
	if err := fs[len(fs)-1].Exception(r.ctx); err != nil {
		return nil, err
	}

	after, err := stableFootprint(r.ctx, c.scheduler)
	if err != nil {
		return nil, err
	}

	held := float64(int64(after)-int64(before)) / heldTasks
	gdask.Release(fs...)
	return append(values, held), nil
}

func (r *benchmark) measureHeap() error {
	if err := r.startCluster(2); err != nil {
		return err
	}

	before := liveHeap()
	fs := noop.Map(r.client, r.newArguments(heldTasks))
	err := gdask.Wait(r.ctx, fs...)
	if err == nil {
		err = fs[len(fs)-1].Exception(r.ctx)
	}

	held := float64(liveHeap()-before) / heldTasks
	gdask.Release(fs...)

	closeErr := r.closeCluster()
	if err != nil {
		return err
	}
	if closeErr != nil {
		return closeErr
	}

	s := samples{metric: "all per task", unit: "B", n: heldTasks, values: []float64{held}}
	return r.emit(s.record(r.name, r.mode()))
}

func liveHeap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// stableFootprint returns the footprint once it has changed by less than 1% for two
// seconds. An idle scheduler releases memory after a delay.
func stableFootprint(ctx context.Context, p *childprocess.Process) (uint64, error) {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()

	last := footprint(p)
	for unchanged := 0; unchanged < 4; {
		select {
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		case <-tick.C:
		}

		current := footprint(p)
		unchanged++

		if max(current, last)-min(current, last) > last/100 {
			unchanged = 0
			last = current
		}
	}

	return last, nil
}

// footprint returns the process's memory in bytes, or 0 if it has exited.
func footprint(c *childprocess.Process) uint64 {
	n, _ := sysusage.Footprint(c.Pid())
	return uint64(n)
}
