// Package progress delimits the current work of a cluster and estimates the time it has left.
package progress

import (
	"cmp"
	"time"
)

const (
	// Bursts of fewer than smallBurst tasks, less than streamGap apart, are one stream of work.
	smallBurst = 10
	streamGap  = time.Second

	// overhead is the assumed cost of a task in seconds, on top of its compute time.
	overhead = 0.001

	// maxUnmeasured limits the tasks of prefixes that have never run, per task of the others.
	maxUnmeasured = 5
)

// Tally holds a task prefix's part of the current work.
type Tally struct {
	Done, Erred int
	Runs        int     // successful runs, including recomputations
	Seconds     float64 // their compute time
}

// Add adds o to t.
func (t *Tally) Add(o Tally) {
	t.Done = t.Done + o.Done
	t.Erred = t.Erred + o.Erred
	t.Runs = t.Runs + o.Runs
	t.Seconds = t.Seconds + o.Seconds
}

// Tracker follows the current work, which lasts until no task is unfinished.
type Tracker struct {
	Number  uint8 // distinguishes the work from recent ones; 0 before the first
	Backlog bool  // batches have further tasks

	unfinished, burst   int
	start, end, sampled time.Time
	threadSeconds       float64 // that the work could have used
}

// Begin counts a task that became unfinished, and reports whether it starts new work.
func (w *Tracker) Begin(now time.Time) (isNew bool) {
	// A task that is rescheduled leaves and returns at the same instant.
	w.unfinished++
	if w.unfinished == 1 && (w.Number == 0 || (now.After(w.end) && !w.Backlog)) {
		isNew = w.Number == 0 || w.burst >= smallBurst || now.Sub(w.end) >= streamGap
		if isNew {
			w.Number = w.Number%255 + 1
			w.start = now
			w.sampled = now
			w.threadSeconds = 0
		}
		w.burst = 0
	}

	w.burst++
	return isNew
}

// End counts a task that is no longer unfinished.
func (w *Tracker) End(now time.Time) {
	w.unfinished--
	if w.unfinished == 0 {
		w.end = now
	}
}

// Sample records the number of threads since the last sample.
func (w *Tracker) Sample(now time.Time, threads int) {
	if w.unfinished > 0 {
		w.threadSeconds += float64(threads) * now.Sub(w.sampled).Seconds()
	}
	w.sampled = now
}

// Start returns when the work started.
func (w *Tracker) Start() time.Time { return w.start }

// Elapsed returns how long the work has lasted, in seconds.
func (w *Tracker) Elapsed(now time.Time) float64 {
	if w.unfinished == 0 {
		now = w.end
	}
	return max(now.Sub(w.start).Seconds(), 0)
}

// Prefix is the input that a task prefix contributes to an estimate.
type Prefix struct {
	Tally
	Unfinished int
	Running    []float64 // seconds that each running task has taken so far
	Earlier    float64   // mean compute time in earlier work; 0 if it has never run
}

// SecondsLeft divides the remaining compute time by the rate at which the work has used the
// threads, which accounts for overhead and limited parallelism. It returns 0 if it cannot tell.
// The estimate is a guess if most of it is for prefixes that have not run in this work.
func (w *Tracker) SecondsLeft(now time.Time, prefixes []Prefix, threads int) (seconds float64, guess bool) {
	var all Tally
	unfinished, unmeasured := 0, 0
	for _, p := range prefixes {
		all.Add(p.Tally)
		unfinished += p.Unfinished
		if p.Runs == 0 && p.Earlier == 0 {
			unmeasured += p.Unfinished
		}
	}

	if unfinished == 0 || threads == 0 || w.threadSeconds == 0 || w.Elapsed(now) < 1 {
		return 0, false
	}
	if all.Runs == 0 || all.Runs < min(unfinished/20, 1000) ||
		unmeasured > maxUnmeasured*(all.Runs+unfinished-unmeasured) {
		return 0, false
	}

	spent := all.Seconds + overhead*float64(all.Runs)
	left := 0.0
	guessed := 0.0
	longest := 0.0
	for _, p := range prefixes {
		mean := cmp.Or(p.Earlier, all.Seconds/float64(all.Runs))
		if p.Runs > 0 {
			mean = p.Seconds / float64(p.Runs)
		} else {
			guessed += float64(p.Unfinished) * (mean + overhead)
		}

		for _, s := range p.Running {
			if p.Runs == 0 && s > 2*mean && s > 1 {
				return 0, false // these tasks are longer than the others, by an unknown amount
			}
			spent = spent + s
			left = left - min(s, mean)
			longest = max(longest, mean-s)
		}

		left += float64(p.Unfinished) * (mean + overhead)
	}

	use := min(spent/(w.threadSeconds+float64(threads)*now.Sub(w.sampled).Seconds()), 1)
	if left <= 2*overhead*float64(unfinished) && unfinished <= threads {
		return 0, false // the last tasks are overdue
	}
	return max(left/(use*float64(threads)), longest), guessed > left/2
}
