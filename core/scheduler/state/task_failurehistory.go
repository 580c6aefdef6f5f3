package state

import (
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// This file records failed tasks, so that users can look up an error after its task has been retried or forgotten.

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
	case c.Key == t.key: // t itself failed
		c.Failed = failure.NewTask(c, m.event.wall, submitterOf(t), t.rareFields().erredOn)
		m.addFailure(t, c.Failed, false)
		m.output.FailedTasks = append(m.output.FailedTasks, c.Failed)
	case c.Failed != nil && t.whoWants.len() > 0: // a dependency failed, and a client is waiting for t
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
			// Prefer a real client to the fire-and-forget pseudo-client.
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
	tasks := m.records.history.FailedTasks()
	described := make([]FailedTask, len(tasks))
	for i, t := range tasks {
		described[i] = m.describeFailed(t)
	}
	return described
}

// Failure returns the recorded failure of the task with key k, or of the dependency that
// caused it to fail. It also finds tasks that have since been forgotten.
func (m *Machine) Failure(k wire.Key) (FailedTask, bool) {
	t := m.records.history.FindFailedTask(k)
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

	x.addLine("%s failed at %s, %v ago%s, with: %s",
		what, f.At.UTC().Format(time.RFC3339), x.m.event.wall.Sub(f.At).Round(time.Second), where, f.Summary())
	x.addLine("%s, so the task is forgotten: submit it again", f.forgottenReason())
	return true
}

func (f *FailedTask) forgottenReason() string {
	switch {
	case f.Client == "" || f.Client == fireAndForget:
		return "no client is waiting for it"
	case f.ClientLeft:
		return fmt.Sprintf("its program exited (client %s)", f.Client)
	}
	return fmt.Sprintf("its program (client %s) no longer holds a future for it", f.Client)
}

// addFailure records a failed attempt and its cause.
func (m *Machine) addFailure(t *task, f *failure.Task, retried bool) {
	rare := t.rareFields()
	a := status.Attempt{Number: rare.retried + len(rare.deaths), Retried: retried}
	switch {
	case len(f.Deaths) > 0:
		last := f.Deaths[len(f.Deaths)-1]
		a.Worker = last.Name
		a.Address = last.Address
	case len(f.ErredOn) > 0:
		a.Address = f.ErredOn[len(f.ErredOn)-1]
		a.Worker = a.Address
		if w := m.workers.byAddress[a.Address]; w != nil {
			a.Worker = w.registration.Name
		}
		fallthrough
	default: // unlike a death, this failure is not in the count yet
		a.Number++
	}

	if c := m.clients.byID[f.Client]; c != nil {
		a.Program = c.program
	}
	if rare.batch != "" {
		a.Program = BatchProgramPrefix + rare.batch
		a.Retried = retried || rare.batchRetries
	}
	m.records.history.AddFailure(t.prefix.name, f, a, !retried)
}
