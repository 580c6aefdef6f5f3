package state

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

// AbandonedRunReasons describes the runs that continue although their tasks were cancelled or have timed out.
func (m *Machine) AbandonedRunReasons() []status.Reason {
	return m.describeAbandoned(func(*worker, abandonedRun) bool { return true })
}

// describeAbandoned describes the first few runs that match.
func (m *Machine) describeAbandoned(matches func(*worker, abandonedRun) bool) (reasons []status.Reason) {
	for _, address := range slices.Sorted(maps.Keys(m.workers.abandoning)) {
		w := m.workers.abandoning[address]
		if w.isTainted() && w.isRegistered() && len(reasons) < maxExplainedWorkers && matches(w, abandonedRun{}) {
			reasons = append(reasons, m.reasonForTaint(w))
		}
		for _, r := range w.abandoned.runs {
			if w.isRegistered() && len(reasons) < maxExplainedWorkers && matches(w, r) {
				reasons = append(reasons, m.reasonFor(w, r))
			}
		}
	}
	return reasons
}

func (m *Machine) reasonForTaint(w *worker) status.Reason {
	reason := status.NewReason(status.AbandonedRun, status.Slow, "worker %v takes no more tasks, because task %v was interrupted there",
		status.WorkerPart(w.registration.Name, w.address), w.abandoned.taintedBy.Short())
	if obstacle := m.obstacleToStopping(w); obstacle != "" {
		return reason.WithAdvice(fmt.Sprintf("The worker stays because %s.", obstacle))
	}
	return reason.WithAdvice("It is replaced once its other tasks have finished.")
}

func (m *Machine) reasonFor(w *worker, r abandonedRun) status.Reason {
	event := "was cancelled"
	if r.TimedOut {
		event = "timed out"
	} else if r.Interrupted {
		event = "was interrupted"
	}

	elapsed := units.FormatDuration(m.event.now.Sub(r.since).Round(time.Second))
	reason := status.NewReason(status.AbandonedRun, status.Slow, "task %v %v %v ago, and is still running on worker %v",
		r.Key.Short(), event, elapsed, status.WorkerPart(w.registration.Name, w.address))

	obstacle := m.obstacleToStopping(w)
	switch {
	case !r.Interrupted:
		return reason.WithAdvice("Stop it with `gdask interrupt --cancelled`.")
	case r.Held && obstacle == "":
		return reason.WithAdvice("It gets its interrupt once the worker's other tasks have finished.")
	case (m.isStuck(r) || r.Held) && obstacle != "":
		return reason.WithAdvice(fmt.Sprintf("The worker stays because %s.", obstacle))
	case m.isStuck(r) && w.python.failure != "":
		return reason.WithAdvice(fmt.Sprintf("The worker is being replaced again. The last attempt failed: %s.", w.python.failure))
	case w.isFrozen():
		return reason.WithAdvice("It holds the GIL, so the worker will be replaced, and its results computed again.")
	}
	return reason.WithAdvice("Unless it stops, the worker is replaced once its other tasks have finished.")
}

// abandoned explains the abandoned runs that match.
func (x *explainer) abandoned(matches func(*worker, abandonedRun) bool) {
	for _, reason := range x.m.describeAbandoned(matches) {
		if line := reason.Text + ". " + reason.Advice; !slices.Contains(x.lines, line) {
			x.addLine("%s", line)
		}
	}
}
