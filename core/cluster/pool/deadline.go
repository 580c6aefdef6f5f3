package pool

import (
	"math"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
)

// A worker whose job has a time limit is replaced before the limit expires. The
// replacement starts two lead times before the deadline. The old worker retires when the
// replacement joins, or one lead time before the deadline at the latest.

// maxLeadTime caps the lead time, which is otherwise a tenth of the job's time limit.
const maxLeadTime = 10 * time.Minute

// shortTimeLimit is the time limit below which workers would be replaced too often to be useful.
const shortTimeLimit = 10 * time.Minute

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
	lead = min(end.Sub(w.started)/10, maxLeadTime)

	// Stagger the retirement of workers that started together. Multiples of the golden
	// ratio are evenly distributed.
	_, fraction := math.Modf(float64(w.number) * math.Phi)
	return end, lead + time.Duration(fraction*float64(lead))
}

// isExpiring reports whether a worker is close enough to its deadline to need a replacement.
func (p *Pool) isExpiring(w *worker) bool {
	end, lead := p.deadline(w)
	return !end.IsZero() && p.isDue(end.Add(-2*lead))
}

// isExpired reports whether a worker's job has reached or nearly reached its deadline.
func (p *Pool) isExpired(w *worker) bool {
	end, lead := p.deadline(w)
	return !end.IsZero() && !end.Add(-lead/2).After(p.now)
}

// retireBeforeDeadlines retires workers that are close to their deadline.
func (p *Pool) retireBeforeDeadlines() {
	connected := 0
	for _, w := range p.activeWorkers() {
		if w.connected() {
			connected++
		}
	}

	var names []string
	for _, w := range p.workers {
		if w.stage != stageNeeded || !p.isExpiring(w) {
			continue
		}

		end, lead := p.deadline(w)
		p.warnShortTimeLimit(end.Sub(w.started))

		switch {
		case !w.connected() && connected >= p.target:
			p.stopWorker(w, "approaching its time limit")
		case w.connected() && (connected >= p.target || p.isDue(end.Add(-lead))) && p.isDue(w.retryRetiring):
			names = append(names, w.name)
		}
	}

	if len(names) > 0 && !p.retire.busy {
		p.retireWorkers(names)
	}
}

// warnShortTimeLimit warns once if the time limit is very short, which may be a mistake in
// the unit.
func (p *Pool) warnShortTimeLimit(length time.Duration) {
	if p.warnedTimeLimit || length >= shortTimeLimit {
		return
	}
	p.warnedTimeLimit = true
	p.log(Warn, "workers reach their time limit and are replaced after about %s; "+
		"if this is unintended, increase the time limit",
		units.FormatDuration(length.Round(10*time.Second)))
}
