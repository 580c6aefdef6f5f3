package state

import (
	"fmt"
	"slices"
	"strings"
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

// setCause records why the task erred or is about to.
func (t *task) setCause(c *failure.Cause) { t.rareFields().cause = c }

// toErred marks t and its dependents as erred and notifies their clients.
func (m *Machine) toErred(t *task) {
	c := t.cause()
	if len(m.shuffles.active) > 0 {
		m.shuffles.recordFailure(t)
	}
	m.setState(t, Erred)
	m.recordFailure(t, c)
	if c != nil && t.failedItself() {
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

func (m *Machine) releasedErred(t *task) {
	if t.cause() == nil { // cleared by a retry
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
	old, recorded := t.cause(), t.failedItself()
	t.rare.cause = nil
	if old != nil && old.Key == t.key {
		t.rare.retried += max(len(t.rare.deaths), 1)
	}
	t.suspicious, t.rare.deaths, t.rare.heldFor = 0, nil, nil
	m.clearSuspect(t)
	m.setState(t, Released)
	if recorded {
		m.journal.amend(t)
	}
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

// inputErred returns an erred dependency of t, or nil if there is none.
func (t *task) inputErred() *task {
	for i := range t.dependencies {
		if d := t.dependencies[i].task; d.state == Erred {
			return d
		}
	}
	return nil
}

// blameOthers updates the cause of the retried task's dependents that remain erred
// because another dependency also failed.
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
	since time.Time
}

// reportError sends t's error to its clients, or holds it in pendingErrors if the cause
// is still incomplete.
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
	t := m.assignedTask(w, e.Key, e.RunID)
	if t == nil {
		m.startAgain(w, e.Key)
		m.inputFailed(w, e.TaskErred)
		return
	}
	if m.blameInput(t, w, e.TaskErred) {
		return
	}
	cause := &failure.Cause{
		Key: t.key, Exception: e.Exception, Traceback: e.Traceback,
		ExceptionText: e.ExceptionText, TracebackText: e.TracebackText, KnownErrors: e.KnownErrors,
	}
	m.addRun(t, w, e.StartStops, 0, cause)
	m.placement.charge(t, e.StartStops)
	w.forgetExecuting(t)
	if m.taskFailed(t, w, cause) && m.records.taskStream != nil {
		m.records.taskStream.erred(e.TaskErred, w.address, m.event.now)
	}
}

// taskFailed handles a failure of t on w. It returns false if the task has retries left
// and will run again.
func (m *Machine) taskFailed(t *task, w *worker, c *failure.Cause) bool {
	x := t.rareFields()
	if x.retries > 0 {
		m.addFailure(t, failure.NewTask(c, m.event.now, submitterOf(t), w.addressList), true)
		x.retries--
		x.retried++
		m.journal.amend(t)
		m.transitions.recommend(t, Released)
		return false
	}
	x.erredOn = append(x.erredOn, w.address)
	t.setCause(c)
	m.transitions.recommend(t, Erred)
	return true
}

// RetryKeys reruns tasks, starting from the dependencies that originally failed.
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

// canRunAgain reports whether the result can be recomputed. Scattered data cannot be, and
// an actor would lose its state.
func (t *task) canRunAgain() bool {
	return t.state == Memory && t.hasRunSpec() && t.needed() && !t.is(flagActor)
}

// FailedTask describes a task that failed directly, as opposed to failing because of a
// dependency.
type FailedTask struct {
	*failure.Task
	ClientLeft bool // the submitting client has disconnected
	Known      bool // the task has not been forgotten
}

// recordFailure records why t erred. The record is kept even if t is later retried or forgotten.
func (m *Machine) recordFailure(t *task, c *failure.Cause) {
	switch {
	case c == nil:
	case c.Key == t.key:
		c.Failed = failure.NewTask(c, m.event.now, submitterOf(t), t.rareFields().erredOn)
		m.records.failures.Add(c.Failed)
		m.addFailure(t, c.Failed, false)
		m.output.FailedTasks = append(m.output.FailedTasks, c.Failed)
	case c.Failed != nil && t.whoWants.len() > 0:
		c.Failed.AddDependent(t.key)
	}
}

// maxSubmitterSearch is the maximum number of tasks that submitterOf visits.
const maxSubmitterSearch = 100

// submitterOf returns the ID of a client that wants t or one of its transitive
// dependents, or "" if it finds none.
func submitterOf(t *task) string {
	found := ""
	stack := []*task{t}
	for seen := 0; len(stack) > 0 && seen < maxSubmitterSearch; seen++ {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		for i := range t.whoWants.len() {
			if found = t.whoWants.at(i).id; found != fireAndForget {
				return found
			}
		}
		for i := range min(len(t.dependents), maxSubmitterSearch) {
			stack = append(stack, t.dependents[i].task)
		}
	}
	return found
}

// Failures returns the most recent failed tasks, newest first.
func (m *Machine) Failures() []FailedTask {
	tasks := m.records.failures.Newest()
	described := make([]FailedTask, len(tasks))
	for i, t := range tasks {
		described[i] = m.describeFailed(t)
	}
	return described
}

// Failure returns the recorded failure of the task with key k, or of the dependency that
// caused it to fail. It also finds tasks that have since been forgotten.
func (m *Machine) Failure(k wire.Key) (FailedTask, bool) {
	t := m.records.failures.Find(k)
	if t == nil {
		return FailedTask{}, false
	}
	return m.describeFailed(t), true
}

// ErredTask is like Failure, but for a directly failed task that the scheduler still
// knows, however long ago it failed.
func (m *Machine) ErredTask(k wire.Key) (FailedTask, bool) {
	t := m.tasks.Get(k)
	if t == nil || t.cause() == nil || t.cause().Failed == nil {
		return FailedTask{}, false
	}
	return m.describeFailed(t.cause().Failed), true
}

func (m *Machine) describeFailed(t *failure.Task) FailedTask {
	return FailedTask{Task: t.Clone(), ClientLeft: m.clients.byID[t.Client] == nil, Known: m.tasks.Get(t.Key) != nil}
}

// failed explains how a forgotten task failed. It returns false if no failure is recorded
// or if the task has succeeded since.
func (x *explainer) failed(k wire.Key) bool {
	f, ok := x.m.Failure(k)
	if !ok {
		return false
	}
	for _, t := range x.m.Story(k) {
		if t.To == Memory && t.Time.After(f.At) {
			return false
		}
	}
	what := k.Short()
	if f.Key != k && f.Key.Short() != what {
		what += " failed because it depends on " + f.Key.Short() + ", which"
	}
	where := ""
	if workers := f.Workers(); len(workers) > 0 {
		where = ", on worker " + strings.Join(workers, ", ")
	}
	x.addLine("%s failed at %s, %v ago%s, with: %s", what, f.At.UTC().Format(time.RFC3339), x.m.event.now.Sub(f.At).Round(time.Second), where, f.Summary())
	x.addLine("%s, so the task is forgotten: submit it again", f.whyForgotten())
	return true
}

func (f *FailedTask) whyForgotten() string {
	switch {
	case f.Client == "" || f.Client == fireAndForget:
		return "no client is waiting for it"
	case f.ClientLeft:
		return fmt.Sprintf("its program exited (client %s)", f.Client)
	}
	return fmt.Sprintf("its program (client %s) no longer holds a future for it", f.Client)
}
