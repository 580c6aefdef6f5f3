// Package history remembers what the tasks and workers of a scheduler have done, from the first task on. All of it has a maximum
// size. It is a part of the scheduler's state machine, and as pure.
//
// Times are those of the scheduler's clock: a run counts as having ended when its report arrives, since clocks of workers may be wrong.
package history

import (
	"time"

	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

// History is all that is remembered.
type History struct {
	kinds    kinds
	minutes  minutes
	timeline timeline
	stream   ring.Ring[streamRun]
	events   events
	errors   errorGroups
	changes  uint64
}

// New returns an empty history. Of each group of equal failures it keeps up to so many, and with 0 no errors at all.
func New(failures int) *History {
	return &History{
		kinds: kinds{byName: map[string]*kind{}}, minutes: newMinutes(), stream: ring.New[streamRun](StreamLength),
		events: newEvents(), errors: errorGroups{kept: min(failures, maxAttempts)},
	}
}

// Changes is a number that grows whenever there is something new to tell.
func (h *History) Changes() uint64 { return h.changes + h.stream.Total() }

// Worker is a worker that runs tasks.
type Worker struct {
	Name, Address string
	Threads       int
	latest        *cell // of its latest run; the next one is mostly of the same kind
}

// Run is the report of a worker that a run has ended.
type Run struct {
	Key    wire.Key
	Kind   string
	Phases []wire.StartStop
	Bytes  int64
	Failed bool
	// Fetched is the kind of the inputs that came from other workers, if some did.
	Fetched string
}

// phases are the times of a run, summed up by what was done.
type phases struct{ compute, transfer, disk phase }

// phase has seconds, and the first and last moment by the worker's clock.
type phase struct{ seconds, start, stop float64 }

// maxSeconds is the largest duration that is believed. Infinity and NaN would never leave a sum.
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
	p.start, p.stop = min(p.start, s.Start), max(p.stop, s.Stop)
	p.seconds = min(p.seconds+seconds, p.stop-p.start) // transfers from several workers overlap
}

// toSchedulerClock moves the phases so that the last one ends now.
func (p *phases) toSchedulerClock(now float64) {
	offset := now - max(p.compute.stop, p.transfer.stop, p.disk.stop)
	for _, x := range [...]*phase{&p.compute, &p.transfer, &p.disk} {
		x.start, x.stop = x.start+offset, x.stop+offset
	}
}

// AddRun remembers a run that has just ended.
func (h *History) AddRun(now time.Time, w *Worker, r *Run) {
	at, s := seconds(now), h.stream.Next()
	s.set(w, r, at)
	h.advance(now)
	c := h.cellOf(w, r.Kind, at)
	c.add(r, &s.phases)
	h.kinds.used[c.kind.colour] += s.phases.compute.seconds
	h.minutes.open.last = at
	h.timeline.addRun(r, s)
}

// AddTime counts the time of a run that ends without a report, since it is cancelled or its worker is lost.
func (h *History) AddTime(now time.Time, kind string, took float64) {
	h.advance(now)
	h.timeline.addCompute(kind, seconds(now)-took, took)
}

// advance begins the second and the minute of a time, unless they have begun.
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
