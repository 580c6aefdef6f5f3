package pool

import (
	"math"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
)

// A worker whose job has a time limit is replaced before the limit expires. The
// replacement starts two lead times before the deadline. The old worker retires when the
// replacement joins, or one lead time before the deadline at the latest.

// maxLead caps the lead time, which is otherwise a tenth of the job's time limit.
const maxLead = 10 * time.Minute

// shortTime is the time limit below which workers would be replaced too often to be useful.
const shortTime = 10 * time.Minute

// deadline returns the time at which a worker's job will be terminated, and the lead
// time. end is zero if there is no deadline.
func (p *Pool) deadline(w *worker) (end time.Time, lead time.Duration) {
	end = w.job.Deadline
	if end.IsZero() && p.settings.TimeLimit > 0 && !w.started.IsZero() {
		end = w.started.Add(p.settings.TimeLimit)
	}
	if end.IsZero() || w.started.IsZero() {
		return time.Time{}, 0
	}
	lead = min(end.Sub(w.started)/10, maxLead)

	// Stagger the retirement of workers that started together. Multiples of the golden
	// ratio are evenly distributed.
	_, fraction := math.Modf(float64(w.number) * math.Phi)
	return end, lead + time.Duration(fraction*float64(lead))
}

// isExpiring reports whether a worker is close enough to its deadline to need a replacement.
func (p *Pool) isExpiring(w *worker) bool {
	end, lead := p.deadline(w)
	return !end.IsZero() && p.reached(end.Add(-2*lead))
}

// isOver reports whether a worker's job has reached or nearly reached its deadline.
func (p *Pool) isOver(w *worker) bool {
	end, lead := p.deadline(w)
	return !end.IsZero() && !end.Add(-lead/2).After(p.now)
}

// retireBeforeDeadlines retires workers that are close to their deadline.
func (p *Pool) retireBeforeDeadlines() {
	connected := 0
	for _, w := range p.staying() {
		if w.connected() {
			connected++
		}
	}

	var names []string
	for _, w := range p.workers {
		if w.stage != needed || !p.isExpiring(w) {
			continue
		}

		end, lead := p.deadline(w)
		p.warnOfShortTime(end.Sub(w.started))

		switch {
		case !w.connected() && connected >= p.target:
			p.end(w, "approaching its time limit")
		case w.connected() && (connected >= p.target || p.reached(end.Add(-lead))) && p.reached(w.retryRetiring):
			names = append(names, w.name)
		}
	}

	if len(names) > 0 && !p.retire.busy {
		p.retireWorkers(names)
	}
}

// warnOfShortTime warns once if the time limit is very short, which may be a mistake in
// the unit.
func (p *Pool) warnOfShortTime(length time.Duration) {
	if p.warnedOfTime || length >= shortTime {
		return
	}
	p.warnedOfTime = true
	p.log(Warn, "workers reach their time limit and are replaced after about %s; "+
		"if this is unintended, increase the time limit",
		units.FormatDuration(length.Round(10*time.Second)))
}
