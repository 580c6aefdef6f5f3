package history

import (
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// maxGroups is the maximum number of error groups. A new group evicts the least
	// recently updated one.
	maxGroups = 200

	// maxCauses is the maximum number of groups per task prefix, so that errors that each
	// contain a unique name cannot evict all others. Further failures share one overflow
	// group.
	maxCauses = 10

	// maxAttempts is the maximum number of individual failures kept per group.
	maxAttempts = 20

	// maxFailedBytes is the maximum total size of the tasks in failedTasks.
	maxFailedBytes = 8 << 20
)

// A failure has one record, a failure.Task, and two indexes: failedTasks by time and errorGroups by cause. Each has
// its own limits, so that a flood of one error does not evict the last example of another.

// failedTasks lists the most recent tasks that failed with no retries left.
type failedTasks struct {
	limit int
	tasks []*failure.Task // oldest first
	bytes int             // total size of tasks
}

// add appends a task, evicting the oldest tasks if a limit is exceeded.
func (f *failedTasks) add(t *failure.Task) {
	f.tasks = append(f.tasks, t)
	f.bytes += t.Size()

	for len(f.tasks) > f.limit || f.bytes > maxFailedBytes {
		f.bytes -= f.tasks[0].Size()
		f.tasks[0] = nil
		f.tasks = f.tasks[1:]
	}
}

type errorGroups struct {
	kept   int
	groups []*errorGroup // ordered by last failure, oldest first
}

type errorGroup struct {
	prefix, cause  string
	count, retried int64
	first          time.Time
	task           *failure.Task    // most recent failure
	attempts       []status.Attempt // oldest first
	entry
}

// AddFailure records a failed attempt. The attempt's key and message are taken from t. final indicates
// that the task is now erred. A batch may still retry it under another key, in which case a.Retried is set too.
func (h *History) AddFailure(prefix string, t *failure.Task, a status.Attempt, final bool) {
	h.changes++
	if h.errors.kept == 0 {
		return
	}

	if final {
		h.failed.add(t)
	}

	a.Time = t.At
	a.Key = strings.Clone(t.Name())
	a.Client = t.Client
	a.Message = strings.Clone(t.Summary())

	g := h.errors.take(prefix, causeOf(a.Message), &h.journal)
	g.count++
	if g.count == 1 {
		g.first = t.At
	}
	if a.Retried {
		g.retried++
	}
	if len(g.attempts) == h.errors.kept {
		g.attempts = slices.Delete(g.attempts, 0, 1)
	}

	g.task = t
	g.attempts = append(g.attempts, a)
	g.current = false
	h.errors.groups = append(h.errors.groups, g)
}

// take removes the matching group from the list and returns it. If there is none, it
// makes room for a new group and returns that.
func (e *errorGroups) take(prefix, cause string, j *journal) *errorGroup {
	causes := 0
	for i, g := range slices.Backward(e.groups) {
		if g.prefix != prefix {
			continue
		}
		if g.cause == cause {
			e.groups = slices.Delete(e.groups, i, i+1)
			return g
		}
		causes++
	}

	if causes >= maxCauses && cause != Others {
		return e.take(prefix, Others, j)
	}

	if len(e.groups) >= maxGroups {
		if old := e.groups[0]; old.saved {
			j.add(record.ErrorGroups.Delete(pairKey(old.prefix, old.cause)))
		}
		e.groups = slices.Delete(e.groups, 0, 1)
	}
	return &errorGroup{prefix: prefix, cause: cause}
}

// causeOf normalizes a message by removing the words that contain digits, such as
// numbers, keys and addresses. Exit codes and signal numbers remain.
func causeOf(message string) string {
	words := strings.FieldsFunc(message, func(r rune) bool {
		return unicode.IsSpace(r) || strings.ContainsRune(`()[]{}"',:=`, r)
	})

	var kept []string
	for i, w := range words {
		isExit := (i > 0 && words[i-1] == "signal") ||
			(i > 1 && words[i-2] == "exit" && (words[i-1] == "code" || words[i-1] == "status"))
		if isExit || !strings.ContainsAny(w, "0123456789") {
			kept = append(kept, w)
		}
	}
	return strings.Join(kept, " ")
}

// Errors returns the groups that have had a failure since the given time, most recent first.
func (h *History) Errors(since time.Time) []status.ErrorGroup {
	all := []status.ErrorGroup{}
	for _, g := range slices.Backward(h.errors.groups) {
		if g.task.At.Before(since) {
			break
		}

		group := status.ErrorGroup{
			Kind:       g.prefix,
			Count:      g.count,
			Retried:    g.retried,
			First:      g.first,
			Last:       g.task.At,
			Error:      g.task.Text(),
			Traceback:  g.task.TracebackText,
			Dependents: []string{},
			Latest:     slices.Clone(g.attempts),
		}

		for _, k := range g.task.Dependents {
			group.Dependents = append(group.Dependents, k.String())
		}

		slices.Reverse(group.Latest)
		all = append(all, group)
	}

	return all
}

// RestoreFailedTask lists a recovered task whose failure the restored error groups already count.
func (h *History) RestoreFailedTask(t *failure.Task) { h.failed.add(t) }

// CountFailedTasks returns the number of retained failed tasks.
func (h *History) CountFailedTasks() int { return len(h.failed.tasks) }

// FailedTasks returns the retained failed tasks, newest first.
func (h *History) FailedTasks() []*failure.Task {
	tasks := slices.Clone(h.failed.tasks)
	slices.Reverse(tasks)
	return tasks
}

// FindFailedTask returns the most recent failure of the task with key k, or of a dependency that caused it to fail.
// It returns nil if none is retained.
func (h *History) FindFailedTask(k wire.Key) *failure.Task {
	for _, t := range slices.Backward(h.failed.tasks) {
		if t.Key == k || slices.Contains(t.Dependents, k) {
			return t
		}
	}
	return nil
}
