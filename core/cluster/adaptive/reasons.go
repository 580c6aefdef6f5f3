package adaptive

import (
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/units"
)

// reason explains a decision. The cause stays the same as long as the situation does,
// even if the numbers in the text change.
type reason struct {
	cause cause
	text  string
}

type cause string

const (
	causeNoWork      cause = "no work"
	causeWork        cause = "work"
	causeMemory      cause = "memory"
	causeMinimum     cause = "minimum"
	causeMaximum     cause = "maximum"
	causeUnrunnable  cause = "unsuited tasks"
	causeBrieflyIdle cause = "idle for now"
	causeLongIdle    cause = "idle for long"
	causeBusy        cause = "busy"
	causeTimeLimit   cause = "time"
	causeData        cause = "data"
)

// explainTarget explains a decision to keep or increase the worker count.
func (c *Controller) explainTarget(l *state.PoolLoad, have, want int) reason {
	needed := workersFor(l)
	switch {
	case have == want && l.Unsuited != "" && l.Waiting == 0:
		return reason{causeUnrunnable, "no pool can run the waiting tasks: they need " + l.Unsuited}
	case needed > want:
		text := fmt.Sprintf("%s; %s would finish it in %s, but the maximum is %d",
			describeWork(l, have), units.Count(needed, "worker"), estimateRunTime(l, needed), c.maximum)
		return reason{causeMaximum, text}
	case needed < want:
		return reason{causeMinimum, "the minimum is " + units.Count(want, "worker")}
	case want == 0:
		return reason{causeNoWork, "no pending work"}
	case isMemoryFull(l) && want == 2*l.Joined:
		percent := 100 * l.Nbytes / l.MemoryLimit
		return reason{causeMemory, fmt.Sprintf("results use %d%% of worker memory; doubling the worker count", percent)}
	case want == have:
		return reason{causeWork, fmt.Sprintf("%s; no more workers needed", describeWork(l, have))}
	}

	text := fmt.Sprintf("%s; %s can finish it in %s", describeWork(l, have), units.Count(want, "worker"), estimateRunTime(l, want))
	return reason{causeWork, text}
}

// describeWork returns a summary such as "12 tasks waiting, estimated 40s of work on 2 workers".
func describeWork(l *state.PoolLoad, workers int) string {
	text := units.Count(l.Running, "task") + " running"
	if l.Waiting > 0 {
		text = units.Count(l.Waiting, "task") + " waiting"
	}

	if workers == 0 {
		return text + ", no workers"
	}
	return fmt.Sprintf("%s, estimated %s of work on %s", text, estimateRunTime(l, workers), units.Count(workers, "worker"))
}

// estimateRunTime estimates how long the given number of workers would take to run all tasks.
func estimateRunTime(l *state.PoolLoad, workers int) string {
	seconds := l.Seconds / float64(max(workers, 1))
	d := time.Duration(min(seconds, 1e9) * float64(time.Second))
	if d > 10*time.Second {
		return d.Round(time.Second).String()
	}
	return d.Round(100 * time.Millisecond).String()
}

// explainSurplus explains why surplus workers are being removed or kept.
func (c *Controller) explainSurplus(o *Observation, missing, unnecessary int, closing []string) reason {
	need := c.describeNeed(&o.Load)
	switch {
	case len(closing) > 0 && o.Target > c.maximum:
		return reason{causeMaximum, "the maximum is " + units.Count(c.maximum, "worker")}
	case len(closing) > 0:
		idleTime := time.Duration(c.waitCount.current) * c.options.Interval
		return reason{causeLongIdle, fmt.Sprintf("%s; unneeded for %v: %s", need, idleTime, strings.Join(closing, ", "))}
	case missing > 0:
		return reason{causeLongIdle, fmt.Sprintf("%s; no longer trying to start %s", need, units.Count(missing, "worker"))}
	case unnecessary > 0:
		text := fmt.Sprintf("%s; %s will be stopped unless the load increases", need, units.Count(unnecessary, "worker"))
		return reason{causeBrieflyIdle, text}
	case o.Load.Idle > len(o.Load.Closable):
		return reason{causeData, need + ", but the idle workers hold results that do not fit on other workers"}
	}

	return reason{causeBusy, need + ", but the extra workers are busy"}
}

// describeNeed describes how many workers are required and why.
func (c *Controller) describeNeed(l *state.PoolLoad) string {
	switch needed := workersFor(l); {
	case needed > c.maximum:
		return "the maximum is " + units.Count(c.maximum, "worker")
	case needed < c.minimum:
		return "the minimum is " + units.Count(c.minimum, "worker")
	case needed == 0:
		return "no pending work"
	default:
		return "the load requires " + units.Count(needed, "worker")
	}
}
