package pool

import (
	"fmt"
	"slices"
	"strings"
)

// stopSurplus removes excess workers. It stops workers that have not joined first, and
// then retires the ones that the scheduler considers cheapest to close.
func (p *Pool) stopSurplus() {
	if p.dropResults && p.target == 0 {
		p.stopAll()
		return
	}
	if p.awaiting { // workers that are not connected would be stopped with their results
		return
	}
	if p.rollout.decidesOnWorkers() {
		return
	}

	staying := p.activeWorkers()
	surplus := len(staying) - p.target
	if surplus <= 0 {
		if !p.retire.busy { // otherwise a failed retirement is being retried
			p.scaleDownProblem = ""
		}
		return
	}

	slices.SortStableFunc(staying, compareProgress)
	for _, w := range staying {
		if surplus == 0 || w.connected() {
			break
		}
		p.stopWorker(w, "pool was scaled down")
		surplus--
	}

	if surplus == 0 || p.choose.busy || !p.retire.ready(p) {
		return
	}

	names, named := p.candidates()
	if named >= surplus { // chosen by the caller of Scale
		p.retireWorkers(names[:surplus])
		return
	}

	p.choose.busy = true
	p.do(Choose{Names: names, Count: surplus})
}

func (p *Pool) stopAll() {
	p.stopRetiring()

	reason := "stopping all workers"
	if p.closing {
		reason = "cluster is closing"
	}

	for _, w := range p.workers {
		if w.stage == stageNeeded || w.stage == stageRetiring || w.stage == stageDraining {
			w.byStopAll = w.stage == stageNeeded
			p.stopWorker(w, reason)
		}
	}
}

// compareProgress orders workers by startup progress: unsubmitted, then queued, then starting, then
// running. Ties go to the highest number.
func compareProgress(a, b *worker) int {
	progress := func(w *worker) int {
		switch {
		case w.connected():
			return 3
		case !w.joined.IsZero():
			return 2
		case !w.started.IsZero():
			return 1
		case !w.submitted:
			return -1
		}
		return 0
	}

	if d := progress(a) - progress(b); d != 0 {
		return d
	}
	return b.number - a.number
}

// candidates returns the names of the workers that can be retired. The first named
// entries are those in Scale.RemoveFirst. Each group is ordered by descending worker number.
func (p *Pool) candidates() (names []string, named int) {
	removeFirst := setOf(p.removeFirst)

	var first, others []string
	for _, w := range slices.Backward(p.activeWorkers()) {
		if !w.connected() {
			continue
		}

		if removeFirst[w.name] {
			first = append(first, w.name)
		} else {
			others = append(others, w.name)
		}
	}
	return append(first, others...), len(first)
}

// If the scheduler chose too few workers, for example because some hold actors, the rest
// are picked by number.
func (e Chosen) apply(p *Pool) {
	p.choose.finish(p, nil)
	surplus := len(p.activeWorkers()) - p.target
	if surplus <= 0 || p.retire.busy || p.closing || p.rollout.isActive() {
		return
	}

	candidates, _ := p.candidates()
	available := setOf(candidates)

	var names []string
	for _, name := range append(slices.Clone(e.Names), candidates...) {
		if len(names) < surplus && available[name] {
			delete(available, name)
			names = append(names, name)
		}
	}
	p.retireWorkers(names)
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// retireWorkers asks the scheduler to retire the named workers.
func (p *Pool) retireWorkers(names []string) {
	chosen := setOf(names)

	var found []string
	for _, w := range p.workers { // ordered by number
		if chosen[w.name] {
			w.stage = stageRetiring
			w.reason = "transferring results to other workers"
			found = append(found, w.name)
		}
	}

	if len(found) > 0 {
		p.retire.busy = true
		p.do(Retire{Names: found, Timeout: retireTimeout})
	}
}

func (p *Pool) stopRetiring() {
	if p.retire.busy && !p.interrupted {
		p.interrupted = true
		p.do(StopRetiring{})
	}
}

func (e Retired) apply(p *Pool) {
	interrupted := p.interrupted && e.Err != nil
	reported := p.scaleDownProblem != ""
	p.retire.finish(p, nil)
	p.interrupted = false
	p.scaleDownProblem = ""

	var names, kept []string
	for _, w := range p.workers {
		if w.stage != stageRetiring {
			continue
		}

		names = append(names, w.name)
		reason, stays := e.Kept[w.name]
		if e.Err == nil && !stays {
			p.stopWorker(w, "retired")
			continue
		}

		w.stage = stageNeeded
		w.reason = reason
		w.retryRetiring = p.now.Add(repeatDelay)

		if stays {
			kept = append(kept, w.name)
		}
	}

	switch {
	case interrupted || len(names) == 0:
		return
	case e.Err != nil:
		p.scaleDownProblem = fmt.Sprintf("failed to retire workers %s: %v; retrying every %v",
			strings.Join(names, ", "), e.Err, retireDelay)
	case len(kept) > 0:
		p.scaleDownProblem = describeRetireFailure(kept, e.Kept[kept[0]])
	default:
		return
	}

	p.retire.next = p.now.Add(retireDelay)
	if !reported { // retries would log the same reason
		p.log(Warn, "cannot scale down: %s", p.scaleDownProblem)
	}
}

// describeRetireFailure explains why workers could not be retired. reason applies to the first
// worker; the pool's state has the others.
func describeRetireFailure(names []string, reason string) string {
	text := "worker " + names[0] + " cannot be retired"
	if len(names) > 1 {
		text = fmt.Sprintf("%d workers cannot be retired, including worker %s", len(names), names[0])
	}
	return fmt.Sprintf("%s: %s; retrying every %v; to avoid waiting, scale to enough workers to hold the data, or to 0",
		text, reason, retireDelay)
}
