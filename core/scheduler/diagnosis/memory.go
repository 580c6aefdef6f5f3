package diagnosis

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// highMemory is the fraction of its memory limit at which a worker starts spilling by
	// default.
	highMemory = 0.7

	// highUnmanaged is the fraction of the memory limit at which unmanaged memory is reported.
	highUnmanaged = 0.5

	// minResults is the total result size at which memory use is reported. minDisk is the
	// fraction of thread time at which disk I/O is reported.
	minResults = 1 << 20
	minDisk    = 0.01

	// minSpilled is the size at which spilled results are reported. A worker that is short
	// of memory for another reason also spills the few small results that it has.
	minSpilled = 10 << 20
)

// memory reports what is using memory and how that affects the cluster.
func (f *facts) memory() []status.Reason {
	sizes := map[string]int64{}
	total := int64(0)
	for _, p := range f.m.Prefixes() {
		sizes[p.Name] = p.Nbytes
		total += p.Nbytes
	}

	spilled := int64(0)
	workers := 0
	for i := range f.workers {
		if n := f.workers[i].OnDisk; n > 0 {
			spilled += n
			workers++
		}
	}

	peak, period := f.memoryPeak()
	reasons := append(f.spilling(spilled, workers, peak.Spilled), f.unmanaged()...)
	prefix, size := largest(sizes)
	if total >= minResults {
		results := status.Part{
			Text: digits.Bytes(size),
			Page: TasksPage(state.TaskFilter{Prefix: prefix, State: "memory"}),
		}
		r := status.NewReason("most-memory", status.Note, "%v results use the most memory: %v, or %v of all results",
			prefixPart(prefix), results, percent(float64(size), float64(total)))
		if spilled > 0 {
			r = r.And(", counting those on disk")
		}
		reasons = append(reasons, r)
	}

	if !f.inProgress && peak.Process > 0 && (period >= minPeakTime || peak.Spilled >= minSpilled) {
		reasons = append(reasons, peakNote(&peak, period))
	}

	return reasons
}

// minPeakTime is the length of work below which heartbeats say too little about its peak.
const minPeakTime = 3 * time.Second

// memoryPeak returns the highest memory use during the work, and the length of the work.
func (f *facts) memoryPeak() (history.Memory, time.Duration) {
	if len(f.steps) == 0 {
		return history.Memory{}, 0
	}

	from := f.steps[0].Start
	to := f.steps[len(f.steps)-1].End
	if !f.workStart.IsZero() {
		from = min(from, f.workStart.Unix())
	}

	// The last heartbeats arrive after the last task.
	measured, peak := f.m.History().MemorySteps(from, to+int64(idleThreshold.Seconds()))
	if len(measured) > 0 {
		from = min(measured[0].Start, to) // the work may have begun under an earlier scheduler
	}
	return peak, time.Duration(to-from) * time.Second
}

func peakNote(peak *history.Memory, period time.Duration) status.Reason {
	r := status.NewReason("peak-memory", status.Note, "in the last %v of work, the workers' measured memory peaked at %v",
		units.FormatDuration(period), digits.Bytes(peak.Process))
	if peak.Limit > 0 {
		r = r.And(" of %v", digits.Bytes(peak.Limit))
	}
	if peak.MaxUtilization >= highMemory {
		r = r.And("; worker %v reached %v of its limit", peak.Worker, fmt.Sprintf("%.0f%%", 100*peak.MaxUtilization))
	}
	if peak.Spilled >= minSpilled {
		r = r.And("; up to %v of results were on disk", digits.Bytes(peak.Spilled))
	}
	return r
}

// spilling reports the results that are on disk now or, if they cost time, were during the work.
func (f *facts) spilling(spilled int64, workers int, peak int64) []status.Reason {
	t := sumSteps(f.steps)
	slowed := t.disk > 0 && t.disk >= minDisk*t.all
	var r status.Reason
	switch {
	case spilled >= minSpilled:
		r = status.NewReason("spilling", status.Slow, "%v of results spilled to disk on %v due to memory pressure",
			digits.Bytes(spilled),
			status.Part{Text: units.Count(workers, "worker"), Page: "info/main/workers.html"})
	case slowed && peak >= minSpilled:
		r = status.NewReason("spilling", status.Slow, "up to %v of results were spilled to disk due to memory pressure",
			digits.Bytes(peak))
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
	var worst *state.WorkerSummary
	for i := range f.workers {
		w := &f.workers[i]
		if w.MemoryLimit > 0 && float64(w.Memory.UnmanagedOld) >= highUnmanaged*float64(w.MemoryLimit) &&
			(worst == nil || w.Memory.UnmanagedOld > worst.Memory.UnmanagedOld) {
			worst = w
		}
	}

	if worst == nil {
		return nil
	}

	r := status.NewReason("unmanaged-memory", status.Slow,
		"worker %v has %v of unmanaged memory (%v of its limit), which cannot be spilled to disk",
		status.WorkerPart(worst.Name, worst.Address), digits.Bytes(worst.Memory.UnmanagedOld),
		percent(float64(worst.Memory.UnmanagedOld), float64(worst.MemoryLimit)))
	return []status.Reason{r.WithAdvice("Check for caches, memory leaks and large variables in running tasks.")}
}
