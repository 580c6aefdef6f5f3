// Package history records the activity of a scheduler's tasks and workers in bounded
// memory, starting with the first task. It is part of the scheduler's state machine and
// is equally free of side effects.
//
// All times are on the scheduler's clock. Because worker clocks may be skewed, a run is
// considered to have finished when its report arrives.
package history

import (
	"time"

	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

// History holds all recorded activity.
type History struct {
	prefixes prefixes
	minutes  minutes
	timeline timeline
	memory   memorySeries
	runs     runStore
	events   events
	errors   errorGroups
	failed   failedTasks
	changes  uint64
	journal  journal
}

// New returns an empty History that keeps up to the given number of failed tasks, and of failures per error group.
// If failures is 0, no errors are recorded.
func New(failures int) *History {
	return &History{
		prefixes: prefixes{byName: map[string]*prefix{}},
		minutes:  newMinutes(),
		runs:     runStore{summaries: ring.New[streamRun](StreamLength)},
		events:   newEvents(),
		errors:   errorGroups{kept: min(failures, maxAttempts)},
		failed:   failedTasks{limit: max(failures, 0)},
	}
}

// Changes returns a counter that increases whenever the history changes.
func (h *History) Changes() uint64 { return h.changes + h.runs.summaries.Total() }

// Worker identifies a worker that runs tasks.
type Worker struct {
	Name, Address string
	Threads       int
	latest        *cell // cell of the last run, cached because the next run usually has the same prefix
}

// Run is a worker's report of a completed run.
type Run struct {
	Key    wire.Key
	Prefix string
	Phases []wire.StartStop
	Bytes  int64
	Failed bool
	Client string // the submitter
	Pinned bool   // the task is restricted to certain workers

	// InputBytes is the size of the task's inputs, or of the first ones if there are many.
	InputBytes int64

	// Fetched is the task prefix of the inputs fetched from other workers, if any.
	Fetched string

	// Result is the worker's report of a success, and FinalError its report of a failure with no retries left.
	// Both are nil for other runs.
	Result     *wire.TaskFinished
	FinalError *wire.TaskErred
}

// phases holds the timings of a run, aggregated by activity.
type phases struct{ compute, transfer, disk phase }

// phase holds a total duration in seconds, and the earliest start and latest stop on the
// worker's clock.
type phase struct{ seconds, start, stop float64 }

// maxSeconds is the largest duration accepted as plausible. It keeps infinities and NaN
// from permanently poisoning sums.
const maxSeconds = 1e9

func (p *phases) read(all []wire.StartStop) {
	for i := range all {
		s := &all[i]
		d := s.Stop - s.Start
		if !(d >= 0 && d < maxSeconds) {
			continue
		}

		switch s.Action {
		case "compute":
			p.compute.add(s, d)
		case "transfer":
			p.transfer.add(s, d)
		case "disk-read", "disk-write":
			p.disk.add(s, d)
		}
	}
}

func (p *phase) add(s *wire.StartStop, seconds float64) {
	if p.stop == 0 {
		*p = phase{seconds, s.Start, s.Stop}
		return
	}
	p.start = min(p.start, s.Start)
	p.stop = max(p.stop, s.Stop)
	p.seconds = min(p.seconds+seconds, p.stop-p.start) // transfers from different workers overlap
}

// toSchedulerClock shifts the phases so that the last one stops at now.
func (p *phases) toSchedulerClock(now float64) {
	offset := now - max(p.compute.stop, p.transfer.stop, p.disk.stop)
	for _, x := range [...]*phase{&p.compute, &p.transfer, &p.disk} {
		x.start = x.start + offset
		x.stop = x.stop + offset
	}
}

// AddRun records a run that has just completed.
func (h *History) AddRun(now time.Time, w *Worker, r *Run) {
	s := h.runs.add(now, w, r)
	at := s.arrived

	h.advance(now)
	c := h.cellOf(w, r.Prefix, at)
	c.add(r, &s.phases)
	h.prefixes.used[c.prefix.color] += s.phases.compute.seconds
	h.prefixes.ran[c.prefix.color] = at
	h.minutes.open.last = at
	h.timeline.addRun(r, s)
}

// AddTime records the time spent on a run that will never be reported, because it was
// cancelled or its worker was lost.
func (h *History) AddTime(now time.Time, prefix string, took float64) {
	h.advance(now)
	h.timeline.addCompute(prefix, seconds(now)-took, took)
}

// advance opens the timeline step and the minute that contain now, if they are not already open.
func (h *History) advance(now time.Time) {
	second := now.Unix()
	if h.timeline.includes(second) {
		return
	}
	h.timeline.advance(second)

	if m := &h.minutes; len(m.open.cells) > 0 && int64(m.open.first)/60 != second/60 {
		h.Cut()
	}
}

func seconds(t time.Time) float64 { return float64(t.Unix()) + float64(t.Nanosecond())/1e9 }

func timeOf(seconds float64) time.Time { return time.UnixMicro(int64(seconds * 1e6)).UTC() }
