package pool

import (
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/helper/units"
)

// replaceBackoff is the delay before replacing a worker.
var replaceBackoff = retry.Policy{Initial: initialDelay, Max: 2 * time.Minute}

// failures tracks consecutive unexpected worker exits. After maxFailures, a pool that has never had a worker is
// probably misconfigured, and pauses until it is revived or scaled manually. Any other pool only backs off.
type failures struct {
	count   int
	attempt int       // newest attempt at the last failure; workers started by then are not counted again
	retry   time.Time // earliest start time for the next worker
	paused  bool
	text    string // latest reason; "" once all workers have started

	host      string // where the latest worker failed to start; "" once all have started
	startText string // latest reason if that worker never joined; "" once another has
	summary   string // one line about repeated failures; "" until the log is read, and once a worker has joined
}

// A StartError says why workers that were launched have not joined.
type StartError struct{ Err error }

func (e StartError) Error() string { return e.Err.Error() }
func (e StartError) Unwrap() error { return e.Err }

// noteJoin records that the pool's workers can start. It ends a pause, since jobs on a broken node can fail
// several times before those on healthy nodes have joined.
func (p *Pool) noteJoin(w *worker) {
	delete(p.badHosts, w.job.Host)
	if p.failure.paused {
		p.failure.text = ""
	}

	p.hasRun = true
	p.failure.paused = false
	p.failure.startText = ""
	p.failure.summary = ""
}

func (e Revive) apply(p *Pool) {
	p.revivals = e.Count
	p.failure = failures{}
	p.submitSoon()
}

// countFailure records a worker's unexpected exit.
func (p *Pool) countFailure(w *worker, reason string) {
	defer p.noteRolloutFailure(w, reason)

	failure := &p.failure
	if w.joined.IsZero() { // a broken node is always free, so it would get the replacement too
		failure.host = w.job.Host
		p.noteBadHost(w.job.Host, reason)
	}
	if failure.paused || (failure.count > 0 && w.attempt <= failure.attempt) {
		return
	}

	if p.hasStableWorker(w) {
		failure.count = 0
	}

	failure.count++
	failure.attempt = p.attempt
	failure.text = reason
	if w.joined.IsZero() {
		failure.startText = reason
	}

	delay := replaceBackoff.Delay(failure.count - 1)
	if failure.count == 1 && !w.joined.IsZero() {
		delay = 0 // the worker had joined, so its replacement should too
	}
	failure.retry = p.now.Add(delay)

	if failure.count < maxFailures {
		p.log(Warn, "%s", reason)
		return
	}

	failure.paused = !p.hasRun
	for _, w := range p.workers {
		if failure.paused && !w.submitted && w.stage == stageNeeded {
			p.stopWorker(w, "pool is paused")
		}
	}

	if p.readLog.busy {
		return // the failure is reported when the log arrives
	}

	p.readLog.busy = true
	p.do(ReadLog{Job: w.job.ID})
}

// hasStableWorker reports whether any worker started since the last failure has run for
// stableTime. That includes w, which just exited.
func (p *Pool) hasStableWorker(w *worker) bool {
	stable := func(w *worker) bool {
		return w.attempt > p.failure.attempt && !w.joined.IsZero() && p.now.Sub(w.joined) >= stableTime
	}
	for _, other := range p.workers {
		if other.connected() && stable(other) {
			return true
		}
	}
	return stable(w)
}

func (e LogRead) apply(p *Pool) {
	p.readLog.busy = false
	failure := &p.failure
	if failure.count < maxFailures || failure.text == "" {
		return // the pool was revived, was scaled or reached its target in the meantime
	}

	const briefLines = 3
	brief := failure.text
	if len(e.Lines) > 0 {
		brief += "; last output: " + strings.Join(e.Lines[max(0, len(e.Lines)-briefLines):], " | ")
		failure.text += "; last output:\n  " + strings.Join(e.Lines, "\n  ")
	}

	if !failure.paused {
		failure.summary = fmt.Sprintf("workers have failed %d times in a row; trying again in %s; last failure: %s",
			failure.count, units.FormatDuration(replaceBackoff.Delay(failure.count-1)), brief)
		failure.text = failure.summary
		p.log(Warn, "%s", failure.summary)
		return
	}

	failure.summary = fmt.Sprintf("stopped starting workers after %d failures: %s", maxFailures, brief)
	failure.text = fmt.Sprintf("stopped starting workers after %d consecutive failures; "+
		"scale the pool to retry; last failure: %s", maxFailures, failure.text)
	p.log(Error, "%s", failure.text)
}

// clearFailure clears the failure reason once the pool has reached its target.
func (p *Pool) clearFailure() {
	if p.failure.text == "" || p.failure.paused {
		return
	}

	connected := 0
	for _, w := range p.activeWorkers() {
		if w.connected() {
			connected++
		}
	}

	if connected >= p.target {
		p.failure.text = ""
		p.failure.summary = ""
		p.failure.host = ""
		p.badHosts = nil
	}
}

// describeExit describes why a job finished.
func describeExit(j clustermanager.JobStatus) string {
	text := map[clustermanager.Cause]string{
		clustermanager.Succeeded:   "exited without error",
		clustermanager.Cancelled:   "job was cancelled",
		clustermanager.Failed:      fmt.Sprintf("exit code %d", j.ExitCode),
		clustermanager.OutOfMemory: "out of memory",
		clustermanager.TimeLimit:   "time limit reached",
		clustermanager.NodeLost:    "node was lost",
		clustermanager.Preempted:   "job was preempted",
	}[j.Cause]

	switch {
	case j.Reason == "" && text == "":
		return "unknown reason"
	case j.Reason == "":
		return text
	case text == "" || (j.Cause == clustermanager.Failed && j.ExitCode <= 0) || strings.HasPrefix(j.Reason, text):
		return j.Reason
	}

	return text + ": " + j.Reason
}
