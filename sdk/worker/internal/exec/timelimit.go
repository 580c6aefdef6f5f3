package exec

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/internal/awake"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

const (
	// returnGracePeriod is the grace period for a function to return after its timeout. The
	// function's own error is more informative than the worker's.
	returnGracePeriod = 200 * time.Millisecond

	// stoppedGracePeriod is the grace period for Execute to return after StopAwaiting.
	stoppedGracePeriod = 2 * time.Second

	// A function that overruns its timeout keeps its slot for another timeout period,
	// clamped to these bounds. The minimum keeps such functions from piling up on a
	// worker, and the maximum keeps one that never returns from tying up a slot.
	minSlotHold = time.Second
	maxSlotHold = time.Minute
)

// timeLimit enforces a run's timeout in three stages. First it cancels the function's
// context, or interrupts it in Python. If the function does not return, it fails the task. Finally it frees the slot,
// even though the function may still be running. Time for which the worker is suspended does not count.
type timeLimit struct {
	run     *Run
	timeout time.Duration
	stack   atomic.Pointer[Stack] // of a Python function at its timeout; set before it is interrupted

	mu        sync.Mutex
	deadline  time.Time      // before any suspension; zero if a program host enforces the deadline
	remaining time.Duration  // time left while paused; otherwise 0
	expiry    *awake.Timer   // runs until the timeout, and is replaced after a pause
	timer     *awake.Timer   // for the next stage
	returned  bool           // the function has returned
	abandoned bool           // the executor no longer waits for the function
	overdue   *state.Overdue // set if the task was failed with the function still running

	// awaited is set while the task must not fail early, and awaitedUntil is when that ended.
	awaited      bool
	awaitedUntil time.Time
}

// startTimeLimit starts the timeout clock when a run starts.
func (r *Run) startTimeLimit(start time.Time) {
	l := &timeLimit{run: r, timeout: seconds(r.msg.Timeout)}
	l.deadline = start.Add(l.timeout)
	r.limit = l
	l.after(l.timeout, l.cancelContext)
}

// AwaitProgramHost fails the task unless its program host reports an outcome in time. The
// program host is responsible for cancelling a Go function's context. AwaitProgramHost
// does nothing if the task has no timeout or the run already has a time limit.
func (r *Run) AwaitProgramHost() {
	if r.msg.Timeout <= 0 || r.limit != nil {
		return
	}

	l := &timeLimit{run: r, timeout: seconds(r.msg.Timeout)}
	r.limit = l
	if r.interrupter() != nil {
		l.after(l.timeout, l.cancelContext)
	} else {
		l.after(l.timeout+returnGracePeriod, l.failTask)
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func (l *timeLimit) after(d time.Duration, next func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.returned {
		l.timer = awake.AfterFunc(d, next)
		l.expiry = cmp.Or(l.expiry, l.timer)
	}
}

func (l *timeLimit) cancelContext() {
	if i := l.run.interrupter(); i != nil {
		l.stack.Store(new(i.Stack()))
	}

	l.run.Cancel(context.DeadlineExceeded)
	l.run.Interrupt()
	if !l.run.executor.settings.AwaitFunctions {
		l.after(returnGracePeriod, l.failTask)
	}
}

// failTask reports the task as failed while its function is still running.
func (l *timeLimit) failTask() {
	r := l.run
	r.Cancel(context.DeadlineExceeded)

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.returned {
		return
	}
	if l.awaited || time.Since(l.awaitedUntil) < stoppedGracePeriod {
		l.timer = awake.AfterFunc(returnGracePeriod, l.failTask)
		return
	}

	l.abandoned = true
	r.executor.addAwaited(-1)
	if r.executor.isClosed() {
		return
	}

	now := time.Now()
	l.overdue = &state.Overdue{Interrupted: r.interrupter() != nil}
	r.overdueSince.Store(now.UnixNano())
	r.executor.finished.Add(1)
	r.executor.failed.Add(1)

	err := r.TimeoutError(errStillRunning)
	done := &state.Done{
		Key:     r.key,
		Start:   float64(r.startedAt.Load()) / 1e9,
		Stop:    state.UnixSeconds(now),
		Failure: failureOf(err),
		Overdue: l.overdue,
	}
	r.addOutcome(done, err)
	r.executor.settings.Post(done)

	keepSlotFor := min(max(l.timeout, minSlotHold), maxSlotHold)
	if l.overdue.Interrupted { // its worker is replaced by then, unless that is impossible
		keepSlotFor = maxSlotHold
	}
	l.timer = awake.AfterFunc(keepSlotFor, l.releaseSlot)
}

// AwaitAfterTimeout keeps a timeout from failing the task before [Run.StopAwaiting]. It is for
// runtimes that stop their work themselves, and whose retries must not overlap with it.
func (r *Run) AwaitAfterTimeout() { r.limit.setAwaited(true) }

// StopAwaiting undoes [Run.AwaitAfterTimeout].
func (r *Run) StopAwaiting() { r.limit.setAwaited(false) }

func (l *timeLimit) setAwaited(awaited bool) {
	if l == nil {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.awaited = awaited
	l.awaitedUntil = time.Now()
}

// releaseSlot frees the slot, by killing the function's process if possible.
func (l *timeLimit) releaseSlot() {
	if remote := l.run.remote; remote != nil && remote.Kill() {
		return // the run completes when the process exits
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.returned {
		return
	}

	e := l.run.executor
	e.settings.Post(&state.ReleaseOverdue{Function: l.overdue})
	if !l.run.seceded.Swap(true) {
		e.addSlot()
	}
}

// finish is called when the function returns. It reports whether the task had already been failed.
func (l *timeLimit) finish() (overdue bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.returned = true
	l.timer.Stop()
	if l.abandoned {
		l.run.executor.addAwaited(1)
	}
	return l.overdue != nil
}

func (l *timeLimit) passed() bool {
	at, ok := l.getDeadline()
	return (ok && !time.Now().Before(at)) || l.stack.Load() != nil
}

func (l *timeLimit) getDeadline() (at time.Time, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.deadline.IsZero() {
		return time.Time{}, false
	}
	return l.deadline.Add(l.expiry.Suspended()), true
}

// Suspended returns how much of the run's time does not count against its timeout, because the worker was suspended.
func (r *Run) Suspended() time.Duration {
	l := r.limit
	if l == nil {
		return 0
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	return l.expiry.Suspended()
}

// PauseTimeLimit stops the timeout clock during a wait that has separate timeouts, such as
// the start of a program host.
func (r *Run) PauseTimeLimit() {
	l := r.limit
	if l == nil {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	left := time.Until(l.deadline) + l.expiry.Suspended()
	if left <= 0 || l.returned {
		return
	}
	if stopped := l.timer.Stop(); stopped {
		l.remaining = left
	}
}

// ResetTimeLimit is like PauseTimeLimit, but also gives back the time so far. It is for a function that could not start.
func (r *Run) ResetTimeLimit() {
	l := r.limit
	if l == nil {
		return
	}
	r.PauseTimeLimit()

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remaining > 0 {
		l.remaining = l.timeout
	}
}

// ResumeTimeLimit restarts the clock after PauseTimeLimit.
func (r *Run) ResumeTimeLimit() {
	l := r.limit
	if l == nil {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.remaining > 0 && !l.returned {
		l.deadline = time.Now().Add(l.remaining)
		l.timer = awake.AfterFunc(l.remaining, l.cancelContext)
		l.expiry = l.timer
	}
	l.remaining = 0
}

// post sends the state machine an event about this run's task. Events from an overdue run
// are dropped, because they would be attributed to the task's next run.
func (r *Run) post(event state.Event) {
	if l := r.limit; l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.overdue != nil {
			return
		}
	}
	r.executor.settings.Post(event)
}

// GivenBack returns the event to post for a run whose function was not called.
func (r *Run) GivenBack() state.Event {
	overdue := r.limit != nil && r.limit.finish()
	if !overdue {
		return &state.Revoked{Key: r.key}
	}

	if r.seceded.Load() {
		r.executor.removeSlot()
	}
	return &state.EndOverdue{Function: r.limit.overdue}
}

// finishOverdue cleans up a run whose task has already been failed, discarding its result.
func (r *Run) finishOverdue(value any, err error) {
	r.dropResult(value, err)
	post := r.executor.settings.Post
	if lost := r.lostInputs.get(); len(lost) > 0 {
		post(lost)
	}

	r.call.Store(nil)
	r.ReleaseInputs()
	post(&state.EndOverdue{Function: r.limit.overdue})

	if r.seceded.Load() {
		r.executor.removeSlot()
	}
}

// maxListedOverdue is the maximum number of tasks that OverdueFunctions names.
const maxListedOverdue = 3

// OverdueFunctions describes the tasks whose functions are still running after their
// timeout. It names those that have been overdue longest, with durations, and counts the
// rest. It returns "" if there are none.
func (e *Executor) OverdueFunctions(now time.Time) string {
	type function struct {
		key   wire.Key
		since int64
	}

	var overdue []function

	e.mu.Lock()
	for r := range e.running {
		if since := r.overdueSince.Load(); since > 0 {
			overdue = append(overdue, function{key: r.key, since: since})
		}
	}
	e.mu.Unlock()

	slices.SortFunc(overdue, func(a, b function) int { return cmp.Compare(a.since, b.since) })

	var descriptions []string
	for i, f := range overdue {
		if i == maxListedOverdue {
			descriptions = append(descriptions, fmt.Sprintf("%d more", len(overdue)-i))
			break
		}
		elapsed := now.Sub(time.Unix(0, f.since)).Round(time.Second)
		descriptions = append(descriptions, fmt.Sprintf("%s (for %v)", f.key, elapsed))
	}
	return strings.Join(descriptions, ", ")
}
