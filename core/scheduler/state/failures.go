package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

func (t *task) cause() *failure.Cause {
	if t.rare == nil {
		return nil
	}
	return t.rare.cause
}

// setCause sets the reason why the task is erred or will be.
func (t *task) setCause(c *failure.Cause) { t.rareFields().cause = c }

// toErred fails a task and all tasks that depend on it, and informs the clients.
func (m *Machine) toErred(t *task) {
	c := t.cause()
	if len(m.shuffles.active) > 0 {
		m.shuffles.recordFailure(t)
	}
	m.setState(t, Erred)
	m.recordFailure(t, c)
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

func (m *Machine) releasedErred(t *task) {
	if t.cause() == nil { // a retry removed the cause
		m.transitions.recommend(t, Waiting)
		return
	}
	m.toErred(t)
}

func (m *Machine) queuedErred(t *task) {
	if t.cause() == nil {
		return
	}
	m.placement.removeFromQueue(t)
	m.toErred(t)
}

func (m *Machine) processingErred(t *task) {
	c := t.cause()
	if c == nil {
		return
	}
	if w := m.removeProcessing(t); c.Key != t.key && m.workers.byAddress[w.address] == w {
		m.freeKey(w, t.key) // the task itself has not failed, but a dependency
	}
	m.toErred(t)
}

// memoryErred is only for actors, whose state cannot be computed again.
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

// erredReleased prepares a retry of the task and of those that failed because of it.
func (m *Machine) erredReleased(t *task) {
	m.freeErred(t)
	old := t.cause()
	t.rare.cause = nil
	if old != nil && old.Key == t.key {
		t.rare.retried += max(len(t.rare.deaths), 1)
	}
	t.suspicious, t.rare.deaths = 0, nil
	m.setState(t, Released)
	for i := range t.dependents {
		if d := t.dependents[i].task; d.state == Erred && d.inputErred() == nil {
			m.transitions.recommend(d, Waiting)
		}
	}
	m.blameOthers(t, old)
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

// inputErred returns a failed dependency, or nil.
func (t *task) inputErred() *task {
	for i := range t.dependencies {
		if d := t.dependencies[i].task; d.state == Erred {
			return d
		}
	}
	return nil
}

// blameOthers updates dependents that stay erred although the retried task no longer fails
// them: another dependency does.
func (m *Machine) blameOthers(t *task, old *failure.Cause) {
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
				continue // it will be retried too, or follows through another dependency
			}
			d.rare.cause = failed.cause()
			m.sendError(d)
			stack = append(stack, d)
		}
	}
}

// freeErred tells the workers where the task failed to drop what they keep of it.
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

// exitReportTimeout is how long the clients of a killed task wait for the report on how its
// last worker ended. The scheduler notices the lost connection before the supervisor
// notices the end of the process.
const exitReportTimeout = time.Second

// pendingError is a failure that the task's clients have not got yet.
type pendingError struct {
	task  *task
	cause *failure.Cause
	since time.Time
}

// reportError sends a task's error to its clients, or keeps it in pendingErrors until it is
// complete.
func (m *Machine) reportError(t *task) {
	if t.whoWants.len() == 0 {
		return
	}
	if c := t.cause(); !c.IsComplete() {
		m.clients.pendingErrors = append(m.clients.pendingErrors, pendingError{t, c, m.event.now})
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

// sendPendingErrors sends the errors that are complete by now or have waited for
// exitReportTimeout.
func (m *Machine) sendPendingErrors() {
	m.clients.pendingErrors = slices.DeleteFunc(m.clients.pendingErrors, func(e pendingError) bool {
		if e.task.state != Erred || e.task.cause() != e.cause {
			return true // it was retried, or no client wants it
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
	t := m.assignedTask(w, e.Key, e.RunID)
	if t == nil {
		m.startAgain(w, e.Key)
		m.inputFailed(w, e.TaskErred)
		return
	}
	cause := &failure.Cause{
		Key: t.key, Exception: e.Exception, Traceback: e.Traceback,
		ExceptionText: e.ExceptionText, TracebackText: e.TracebackText, KnownErrors: e.KnownErrors,
	}
	m.addRun(t, w, e.StartStops, 0, cause)
	w.forgetExecuting(t)
	if m.taskFailed(t, w, cause) && m.records.taskStream != nil {
		m.records.taskStream.erred(e.TaskErred, w.address, m.event.now)
	}
}

// taskFailed fails a task that its worker could not run. It returns false if the task has retries left, and so runs again.
func (m *Machine) taskFailed(t *task, w *worker, c *failure.Cause) bool {
	x := t.rareFields()
	if x.retries > 0 {
		m.addFailure(t, failure.NewTask(c, m.event.now, submitterOf(t), w.addressList), true)
		x.retries--
		x.retried++
		m.transitions.recommend(t, Released)
		return false
	}
	x.erredOn = append(x.erredOn, w.address)
	t.setCause(c)
	m.transitions.recommend(t, Erred)
	return true
}

// RetryKeys runs tasks again. It begins with the dependency that failed first.
type RetryKeys struct{ Keys []wire.Key }

func (e RetryKeys) apply(m *Machine) {
	var stack []*task
	for _, k := range e.Keys {
		if t := m.tasks.Get(k); t != nil && (t.state == Erred || t.canRunAgain()) {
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
			if d := t.dependencies[i].task; d.state == Erred {
				stack = append(stack, d)
				root = false
			}
		}
		if root {
			m.transitions.recommend(t, Released)
		}
	}
}

// canRunAgain reports whether a result can be computed once more. Scattered data cannot, and
// an actor would lose its state.
func (t *task) canRunAgain() bool {
	return t.state == Memory && t.hasRunSpec() && t.needed() && !t.is(flagActor)
}
