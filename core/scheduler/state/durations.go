package state

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// maxSeconds is the largest duration accepted as plausible. It keeps infinities and NaN
// from permanently poisoning sums.
const maxSeconds = 1e9

// recordRun updates the duration and size statistics with a finished run.
func (m *Machine) recordRun(t *task, r *wire.TaskFinished) {
	p := t.prefix
	g := t.group
	for i := range r.StartStops {
		s := &r.StartStops[i]
		if g.start == 0 || s.Start < g.start {
			g.start = s.Start
		}
		g.stop = max(g.stop, s.Stop)

		d := s.Stop - s.Start
		if s.Action == "transfer" && d >= 0 && d < maxSeconds {
			p.transferSeconds += d
		}
		if s.Action != "compute" || !(d >= 0 && d < maxSeconds) {
			continue
		}

		g.computeSeconds += d
		p.work.Seconds += d
		p.addDuration(d, m.placement.maxPipelinedSeconds(t))
	}

	p.finished++
	p.work.Runs++
	p.results++
	p.need.Finished(len(m.workers.list))
	p.meanBytes += (float64(max(r.Nbytes, 0)) - p.meanBytes) / float64(min(p.results, 16))
	t.resultType = p.resultTypeOf(r)

	if len(p.assumed.tasks) > 0 && p.results&(p.results-1) == 0 { // repeat at powers of two: early runs may be slower
		p.correctAssumedDurations(m.config.UnknownTaskDuration)
	}
}

// assumedDurations tracks the tasks that were assigned before any task with their prefix
// had finished. With unlimited slots this can be every task, and without a correction the
// workers' occupancy would stay far too high while they run.
type assumedDurations struct {
	tasks      map[*worker]int // number of such tasks processing on each worker
	correction float64         // per-task occupancy adjustment, on top of expectedTime
}

// correctAssumedDurations updates each worker's occupancy to use the measured mean
// instead of the assumed duration.
func (p *prefix) correctAssumedDurations(unknown time.Duration) {
	if p.samples == 0 {
		return
	}

	was := p.assumed.correction
	p.assumed.correction = p.meanDuration - p.estimateDuration(unknown)
	for w, n := range p.assumed.tasks {
		w.occupancy = max(w.occupancy+float64(n)*(p.assumed.correction-was), 0)
	}
}

// assumeDuration records that the expected duration of a processing task is a guess.
func (p *prefix) assumeDuration(t *task) {
	if p.assumed.tasks == nil {
		p.assumed.tasks = map[*worker]int{}
	}
	p.assumed.tasks[t.processingOn]++
	t.set(flagAssumedDuration)
}

func (p *prefix) addDuration(duration, pipelineLimit float64) {
	p.computeSeconds += duration
	p.maxDuration = max(p.maxDuration, duration)
	p.longestRunning = 0

	if p.samples == 0 {
		p.meanDuration = duration
		p.typicalDuration = duration
	} else {
		p.meanDuration = (p.meanDuration + duration) / 2
		p.typicalDuration = min(duration, 1.25*p.typicalDuration+minUsageSeconds)
	}

	p.samples++
	if duration > pipelineLimit {
		p.samples = 1 // ramp the pipeline up again from scratch
	}
}

// typicalSeconds returns a low estimate of a run's duration, which a few slow runs on a busy machine
// do not inflate. It is 0 if nothing is known.
func (p *prefix) typicalSeconds() float64 {
	if p.samples > 0 {
		return p.typicalDuration
	}
	return max(p.configuredDuration, p.longestRunning)
}

// recordRunning records that a task has been running for d seconds. It does not affect a
// measured mean, since one slow task is a poor predictor of the rest.
func (p *prefix) recordRunning(d float64) {
	if p.samples == 0 && d < maxSeconds {
		p.longestRunning = max(p.longestRunning, d)
	}
}

// estimateDuration estimates the duration of a run, in seconds, before any run has finished.
func (p *prefix) estimateDuration(unknown time.Duration) float64 {
	switch {
	case p.configuredDuration > 0:
		return p.configuredDuration
	case p.longestRunning > 0:
		return 2 * p.longestRunning
	}
	return unknown.Seconds()
}
