package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

// This file holds the transitions to and from the erred state, the delivery of errors to clients, and retries.

// cause returns why t erred or is about to, or nil.
func (t *task) cause() *failure.Cause {
	if t.rare == nil {
		return nil
	}
	return t.rare.cause
}

// setCause records why the task erred or is about to.
func (t *task) setCause(c *failure.Cause) { t.rareFields().cause = c }

// toErred marks t and its dependents as erred and notifies their clients.
func (m *Machine) toErred(t *task) {
	m.event.abandons = true
	c := t.cause()
	if len(m.shuffles.active) > 0 {
		m.shuffles.recordFailure(t)
	}

	m.setState(t, Erred)
	m.recordFailure(t, c)

	// The errors of dependents follow from this one, so the journal does not need them.
	if c != nil && t.isRootFailure() {
		m.journal.amend(t)
	}

	t.waitingOn = 0
	for i := range t.dependents {
		if d := t.dependents[i].task; d.state != Memory && d.state != Erred && d.state != Forgotten {
			d.rareFields().cause = c
			m.transitions.recommend(d, Erred)
		}
	}

	m.reportError(t)
	m.releaseDependencies(t)
	m.releaseFireAndForget(t)

	if t.unreferenced() {
		m.transitions.recommend(t, Forgotten)
	}
}

// releasedErred fails a task that had not been scheduled.
func (m *Machine) releasedErred(t *task) {
	if t.cause() == nil { // cleared by a retry
		m.transitions.recommend(t, Waiting)
		return
	}
	m.toErred(t)
}

// queuedErred fails a task in the queued or no-worker state. It does nothing if the cause was cleared after the
// recommendation.
func (m *Machine) queuedErred(t *task) {
	if t.cause() == nil {
		return
	}
	m.placement.removeFromQueue(t)
	m.toErred(t)
}

// processingErred fails a task that is assigned to a worker.
func (m *Machine) processingErred(t *task) {
	c := t.cause()
	if c == nil {
		return
	}

	w := m.removeProcessing(t)
	if c.Key != t.key && w.isRegistered() {
		m.freeKey(w, t.key) // a dependency failed, not the task itself
	}
	m.toErred(t)
}

// memoryErred applies only to actors, whose state cannot be recomputed.
func (m *Machine) memoryErred(t *task) {
	if t.cause() == nil {
		t.setCause(failure.ActorLost(t.key))
	}

	m.replicas.free(t)
	for i := range t.dependents {
		if d := t.dependents[i].task; d.state == Waiting {
			d.waitingOn++
		}
	}
	m.toErred(t)
}

// erredReleased prepares to retry t and the dependents that failed because of it.
func (m *Machine) erredReleased(t *task) {
	m.freeErred(t)
	old := t.cause()
	recorded := t.isRootFailure()
	t.rare.cause = nil

	if old != nil && old.Key == t.key {
		t.rare.retried += max(len(t.rare.deaths), 1)
	}

	// A retry starts with the full number of allowed failures.
	t.suspicious = 0
	t.rare.deaths = nil
	t.rare.heldFor = nil
	t.rare.turns = turns{}
	m.clearSuspect(t)
	m.setState(t, Released)

	if recorded {
		m.journal.amend(t)
	}

	// A dependent that has another erred input stays erred, and reassignBlame gives it that input's error.
	for i := range t.dependents {
		if d := t.dependents[i].task; d.state == Erred && d.inputErred() == nil {
			m.transitions.recommend(d, Waiting)
		}
	}

	m.reassignBlame(t, old)
	for i := range t.whoWants.len() {
		m.output.sendToClient(t.whoWants.at(i), &wire.TaskRetried{Key: t.key})
	}

	switch {
	case t.is(flagLostDependencies), t.unreferenced():
		m.transitions.recommend(t, Forgotten)
	case t.needed():
		m.transitions.recommend(t, Waiting)
	}
}

// inputErred returns an erred dependency of t, or nil if there is none.
func (t *task) inputErred() *task {
	for i := range t.dependencies {
		if d := t.dependencies[i].task; d.state == Erred {
			return d
		}
	}
	return nil
}

// reassignBlame updates the cause of the retried task's dependents that remain erred
// because another dependency also failed.
func (m *Machine) reassignBlame(t *task, old *failure.Cause) {
	stack := []*task{t}
	for len(stack) > 0 {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]

		for i := range t.dependents {
			d := t.dependents[i].task
			if d.state != Erred || d.cause() != old {
				continue
			}

			failed := d.inputErred()
			if failed == nil || failed.cause() == old {
				continue // will be retried too, or is reached through another dependency
			}

			d.rare.cause = failed.cause()
			m.sendError(d)
			stack = append(stack, d)
		}
	}
}

// freeErred sends free-keys to the workers on which t failed, so that they drop their
// state for it.
func (m *Machine) freeErred(t *task) {
	if t.rare == nil {
		return
	}

	for _, a := range t.rare.erredOn {
		if w := m.workers.byAddress[a]; w != nil {
			m.freeKey(w, t.key)
		}
	}
	t.rare.erredOn = nil
}

// exitReportTimeout is how long the error of a killed task is held back while waiting for
// the exit report of its last worker. The scheduler detects the lost connection before
// the supervisor detects the process exit.
const exitReportTimeout = time.Second

// pendingError is a failure that has not been sent to the task's clients yet.
type pendingError struct {
	task  *task
	cause *failure.Cause
	since clock.Time
}

// reportError sends t's error to its clients, or holds it in pendingErrors if the cause
// is still incomplete.
func (m *Machine) reportError(t *task) {
	if t.whoWants.len() == 0 {
		return
	}
	if c := t.cause(); !c.IsComplete() {
		m.clients.pendingErrors = append(m.clients.pendingErrors, pendingError{task: t, cause: c, since: m.event.now})
		return
	}
	m.sendError(t)
}

// sendError sends a task's error to all clients that want the task.
func (m *Machine) sendError(t *task) {
	for i := range t.whoWants.len() {
		m.output.sendToClient(t.whoWants.at(i), t.cause().Message(t.key))
	}
}

// sendPendingErrors sends the pending errors that are now complete or have been held for
// exitReportTimeout.
func (m *Machine) sendPendingErrors() {
	m.clients.pendingErrors = slices.DeleteFunc(m.clients.pendingErrors, func(e pendingError) bool {
		if e.task.state != Erred || e.task.cause() != e.cause {
			return true // retried or no longer wanted
		}
		if !e.cause.IsComplete() && m.event.now.Sub(e.since) < exitReportTimeout {
			return false
		}

		m.sendError(e.task)
		return true
	})
}

// TaskErred reports that a task failed.
type TaskErred struct {
	Worker string
	*wire.TaskErred
}

func (e TaskErred) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	w := m.reportingWorker(e.Worker)
	if w == nil {
		return
	}

	m.takeDeferredRun(w, e.Key) // the task runs again after the recovery

	t := m.assignedTask(w, e.Key, e.RunID)

	// The report is not about a current run. It is either late, or a Dask worker's report that it could not fetch this
	// key.
	if t == nil {
		m.rescheduleStale(w, e.Key)
		m.inputFailed(w, e.TaskErred)
		return
	}

	if m.blameInput(t, w, e.TaskErred) {
		return
	}

	m.placement.recordProgress(w)

	cause := &failure.Cause{
		Key:           t.key,
		Exception:     e.Exception,
		Traceback:     e.Traceback,
		ExceptionText: e.ExceptionText,
		TracebackText: e.TracebackText,
		KnownErrors:   e.KnownErrors,
	}

	// A command's output is private to its batch, but this failure is an exception of a worker class or a function.
	if e.Outcome != nil && e.Outcome.Status == "error" {
		cause.ExceptionText = cmp.Or(e.Outcome.Detail, e.ExceptionText)
	}

	w.version.failed(t, cause.ExceptionText)
	isDisputed := m.recordFailedRun(t, w, e.text())
	run := history.Run{Phases: e.StartStops}
	if !t.retriesAfter(cause) && !isDisputed {
		run.FinalError = e.TaskErred
	}
	m.addRun(t, w, &run, cause)

	m.placement.charge(t, e.StartStops)
	m.forgetExecuting(t, w)
	switch {
	case !isDisputed:
		m.countOutcome(t, w, true)
		m.taskFailed(t, w, cause)
	case t.item() != nil: // its batch adds another attempt; see IsDisputed
		m.taskFailed(t, w, cause)
	default:
		m.runAgain(t, w, cause)
	}
}

// text describes the failure. For a batch's task, only the outcome has the error message.
func (e TaskErred) text() string {
	if o := e.Outcome; o != nil && o.Detail != "" {
		return o.Status + ": " + o.Detail
	}
	return e.ExceptionText
}

// taskFailed handles a failure of t on w. The task runs again if it has retries left.
func (m *Machine) taskFailed(t *task, w *worker, c *failure.Cause) {
	rare := t.rareFields()
	if t.retriesAfter(c) {
		m.startBackoff(t)
		rare.retries--
		m.avoidLocation(t, w.location())
		m.runAgain(t, w, c)
		return
	}

	rare.erredOn = append(rare.erredOn, w.address)
	t.setCause(c)
	m.transitions.recommend(t, Erred)
}

// runAgain records a failure of t on w that is not final.
func (m *Machine) runAgain(t *task, w *worker, c *failure.Cause) {
	m.addFailure(t, failure.NewTask(c, m.event.wall, submitterOf(t), w.addressList), true)
	t.rareFields().retried++

	// If this scheduler stops before w hears from it, w reports the failure to the next, which must not count it again.
	m.renewGeneration(t)
	m.transitions.recommend(t, Released)
}

// RetryKeys reruns tasks, starting from the dependencies that originally failed.
type RetryKeys struct{ Keys []wire.Key }

func (e RetryKeys) apply(m *Machine) {
	var stack []*task
	for _, k := range e.Keys {
		if t := m.tasks.Get(k); t != nil && (t.state == Erred || t.isRecomputable() || t.mayHaveFailed()) {
			stack = append(stack, t)
		}
	}

	seen := map[*task]bool{}
	for len(stack) > 0 {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if seen[t] {
			continue
		}
		seen[t] = true

		root := true
		for i := range t.dependencies {
			switch d := t.dependencies[i].task; {
			case d.state == Erred:
				stack = append(stack, d)
				root = false
			case t.state != Memory && d.mayHaveFailed():
				stack = append(stack, d)
			}
		}

		if !root { // retrying its failed inputs retries it too
			continue
		}

		// A worker that is out of contact may return with the old result after the retry. The new generation keeps that
		// from being adopted.
		m.renewGeneration(t)
		if t.state == Erred || t.state == Memory || t.state == Processing { // any other has yet to start
			m.transitions.recommend(t, Released)
		}
	}
}

// mayHaveFailed reports whether an earlier scheduler may have reported an error of the task that the journal
// lacks. A returning worker would report it again, after the retry.
func (t *task) mayHaveFailed() bool {
	if t.is(flagRunning) { // a heartbeat has shown that it has not failed
		return false
	}

	isUnsettled := t.state == Waiting || t.state == Processing || (t.state == Released && t.is(flagRecovering))
	return t.is(flagInherited) && isUnsettled && t.hasRunSpec() && !t.is(flagActor)
}

// isRecomputable reports whether the task may have had a result that can be recomputed. That includes one
// on a worker that may yet return. Scattered data cannot be recomputed, and an actor would lose its state.
func (t *task) isRecomputable() bool {
	mayHaveFinished := t.state == Memory || t.nbytes >= 0 || t.is(flagRecovering)
	return mayHaveFinished && t.hasRunSpec() && t.needed() && !t.is(flagActor)
}
