package batch

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
)

// The statuses of tasks that need larger jobs.
const (
	OutOfMemory = "out of memory"
	OutOfTime   = "out of time"
)

// The numbers of interrupted attempts at which a task fails.
const (
	maxOutOfMemory     = 2 // while it had a worker to itself
	maxOutlastedJobs   = 3
	maxOutlastedOthers = 8 // workers that stopped for an unknown reason, which may be preemption
	maxLostWorkers     = 20
	maxInterruptions   = 1000 // includes requests of the task itself to run elsewhere
)

// mostOfLife is the share of its worker's life that an attempt must have had to count as too long.
// Pools start a job early to replace another, so a task that moves over may get only 60% of it.
const mostOfLife = 0.5

// Ended handles the end of an attempt that neither succeeded nor failed.
func (m *Machine) Ended(now time.Time, e state.BatchEnd) {
	b, id := m.attempt(e.Key)
	if b == nil {
		return
	}

	a := b.active[id.Index]
	a.number = max(a.number, e.Attempt)
	b.active[id.Index] = a

	if !e.Started.IsZero() && !a.outdated {
		m.recordInterruption(now, b, id, &e)
	}

	m.release(b, id.Index)
	b.requeue(id.Index)
	m.update(b)
}

// recordInterruption counts an attempt that had started, and fails the task if it should not be repeated.
func (m *Machine) recordInterruption(now time.Time, b *batch, id wire.BatchTask, e *state.BatchEnd) {
	start := float64(e.Started.UnixMicro()) / 1e6
	o := &wire.Outcome{Task: id, Start: start, Stop: start + e.Seconds, Status: "interrupted", ExitCode: 1}
	o.Host = e.Host
	o.Job = e.Job
	if e.Death != nil {
		o.Detail = describeLoss(e)
	}
	if e.MayContinue {
		o.Warning = overlapWarning
	}

	a := b.newAttempt(e.Worker, o)
	if t := b.task(id.Index); b.active[id.Index].reported { // keep what only the worker knew
		a.PeakMemory = int64(t.peakKiB) << 10
		a.Offset = t.offset
		a.Spill = t.spill
	}

	if !b.active[id.Index].stopping {
		countInterruption(&a.Interruptions, e)
		if status, detail := b.verdict(a.Interruptions, e); status != "" {
			a.Status = status
			a.Detail = detail
			b.countFailure(&a, 0)
		}
	}

	if a.State == failed && a.Offset == 0 {
		o.Stderr = errorOutput(a.Detail)
		m.placeOutput(b, &a, o)
	}

	m.release(b, id.Index)
	m.recordAttempt(now, b, a)
}

func describeLoss(e *state.BatchEnd) string {
	switch d := e.Death; {
	case d.Reason == failure.TimeLimit:
		return "its job reached its time limit"
	case e.Suspected || d.IsHostFailure():
		return "its worker was lost: " + d.Summary()
	default:
		return "its worker left the cluster"
	}
}

func countInterruption(n *record.BatchInterruptions, e *state.BatchEnd) {
	n.Total++
	d := e.Death
	if d == nil {
		return
	}

	n.LostWorkers++
	switch {
	case e.Suspected && d.OutOfMemory && e.Alone:
		n.Alone = true
		n.TooSmall = max(n.TooSmall, e.MemoryLimit)
		if !e.HasLarger {
			n.OutOfMemory++
		}
	case e.Suspected && d.OutOfMemory && !n.Alone: // a neighbor may be the cause
		n.Alone = true
	case e.Suspected:
		n.Crashes++
		n.Alone = n.Alone || n.Crashes >= e.AllowedFailures
	case !d.IsHostFailure() && !d.OutOfMemory && e.Seconds >= mostOfLife*e.WorkerSeconds:
		n.Outlasted++
	}
}

// verdict returns why a task must not be repeated after e. The status is empty if it may be.
func (b *batch) verdict(n record.BatchInterruptions, e *state.BatchEnd) (status, detail string) {
	retry := "gdask retry " + b.reference()
	crashed := n.Crashes > e.AllowedFailures

	switch d := e.Death; {
	case n.Total >= maxInterruptions:
		return notCompleted, fmt.Sprintf("it was rescheduled %d times; to continue, run `%s`", n.Total, retry)
	case d == nil:
	case d.OutOfMemory && (n.OutOfMemory >= maxOutOfMemory || crashed):
		limit := "their memory"
		if e.MemoryLimit > 0 {
			limit += " limit of " + units.FormatBytes(e.MemoryLimit)
		}
		return OutOfMemory, fmt.Sprintf("its workers were killed for exceeding %s; "+
			"to request more, run `%s --memory SIZE`", limit, retry)
	case crashed:
		return notCompleted, fmt.Sprintf("KilledWorker: %s died while running it, but allowed-failures is %d; "+
			"the last one: %s", units.Count(n.Crashes, "worker"), e.AllowedFailures, d.Summary())
	case n.Outlasted >= maxOutlastedOthers,
		n.Outlasted >= maxOutlastedJobs && d.Reason == failure.TimeLimit && e.Seconds >= mostOfLife*e.WorkerSeconds:
		return OutOfTime, fmt.Sprintf("%d jobs ended before it finished, the last after it had run for %s; "+
			"to request more time, run `%s --time-limit DURATION`", n.LostWorkers, units.FormatSeconds(e.Seconds), retry)
	case n.LostWorkers >= maxLostWorkers:
		return notCompleted, fmt.Sprintf("%d workers stopped while running it; to continue, run `%s`, "+
			"with --time-limit so that it starts only where enough time is left", n.LostWorkers, retry)
	}

	return "", ""
}
