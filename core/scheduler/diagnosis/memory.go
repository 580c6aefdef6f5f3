package diagnosis

import (
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// highMemory is the fraction of its memory limit at which a worker starts spilling by
	// default.
	highMemory = 0.7
	// muchUnmanaged is the fraction of the memory limit at which unmanaged memory is reported.
	muchUnmanaged = 0.5
	// minResults is the total result size at which memory use is reported. minDisk is the
	// fraction of thread time at which disk I/O is reported.
	minResults = 1 << 20
	minDisk    = 0.01
)

// memory reports what is using memory and how that affects the cluster.
func (f *facts) memory() []status.Reason {
	sizes, all := map[string]int64{}, int64(0)
	for _, p := range f.m.Prefixes() {
		sizes[p.Name] = p.Nbytes
		all += p.Nbytes
	}
	reasons := append(f.spilling(), f.unmanaged()...)
	if kind, size := largest(sizes); all >= minResults {
		reasons = append(reasons, status.NewReason("most-memory", status.Note, "%v results use the most memory: %v, or %v of all results", kindPart(kind),
			status.Part{Text: units.FormatBytes(size), Page: TasksPage(state.TaskFilter{Prefix: kind, State: "memory"})}, percent(float64(size), float64(all))))
	}
	return reasons
}

func (f *facts) spilling() []status.Reason {
	spilled, workers := int64(0), 0
	for i := range f.workers {
		if n := f.workers[i].OnDisk; n > 0 {
			spilled, workers = spilled+n, workers+1
		}
	}
	t := sumSteps(f.steps)
	slowed := t.disk > 0 && t.disk >= minDisk*t.all
	var r status.Reason
	switch {
	case spilled > 0:
		r = status.NewReason("spilling", status.Slow, "%v of results spilled to disk on %v due to memory pressure", units.FormatBytes(spilled),
			status.Part{Text: units.Count(workers, "worker"), Page: "info/main/workers.html"})
	case slowed:
		r = status.NewReason("spilling", status.Slow, "results were spilled to disk due to memory pressure")
	default:
		return nil
	}
	if slowed {
		r = r.And("; disk I/O takes %v of thread time", percent(t.disk, t.all))
	}
	return []status.Reason{r.WithAdvice("Release results that are no longer needed, or give workers more memory.")}
}

// unmanaged reports the worker with the most long-lived unmanaged memory.
func (f *facts) unmanaged() []status.Reason {
	var worst *state.WorkerInfo
	for i := range f.workers {
		w := &f.workers[i]
		if w.MemoryLimit > 0 && float64(w.Memory.UnmanagedOld) >= muchUnmanaged*float64(w.MemoryLimit) &&
			(worst == nil || w.Memory.UnmanagedOld > worst.Memory.UnmanagedOld) {
			worst = w
		}
	}
	if worst == nil {
		return nil
	}
	return []status.Reason{status.NewReason("unmanaged-memory", status.Slow, "worker %v has %v of unmanaged memory (%v of its "+
		"limit), which cannot be spilled to disk",
		status.WorkerPart(worst.Name, worst.Address), units.FormatBytes(worst.Memory.UnmanagedOld),
		percent(float64(worst.Memory.UnmanagedOld), float64(worst.MemoryLimit))).
		WithAdvice("Check for caches, memory leaks and large variables in running tasks.")}
}
