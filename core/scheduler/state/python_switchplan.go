package state

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// Workers switch for tasks that are waiting, after their client's edits (python_edits.go), and for requests to all
// workers (python_claims.go). Idle bindings go first. A busy binding lasts at least minBindingTime, and then yields to
// tasks that have no worker, or to an environment with at least two workers fewer. The plan is made from scratch each
// time, so a cordon ends with its reason.

const (
	// minBindingTime is how long a busy binding is kept. A switch and its imports take seconds.
	minBindingTime = 30 * time.Second

	// idleGrace is how long a binding must be unused to be idle while its clients are connected. It
	// spans the pauses of a submit-and-wait loop. evictedGrace applies to an environment that has
	// lost a worker before, and has therefore been mistaken for idle or is competing.
	idleGrace, evictedGrace = 500 * time.Millisecond, 3 * time.Second

	// minShortage is how long tasks that have some workers wait before they ask for others that are in use.
	minShortage = time.Second
)

// demand describes Python tasks with the same restrictions that could use more threads, or a request.
type demand struct {
	*restrictions      // what the tasks or the request need
	threads       int  // that it lacks, apart from those of the workers that are about to serve it
	unserved      bool // no worker serves it, or is about to

	candidates []*worker // workers that could switch for it, cached by chooseWorker; nil until the first choice
}

// switchPlan holds the state of one call of reconcileEnvironments.
type switchPlan struct {
	*Machine
	targets map[*worker]*environment // of the workers that are to switch
	counts  map[string]int           // workers by binding, once all switches are complete
	clients map[string]bool          // caches hasClients
}

// reconcileEnvironments starts, continues and abandons switches. It reports whether tasks may have
// to be placed as a result.
func (m *Machine) reconcileEnvironments() bool {
	ix := &m.placement.environments
	if !ix.anySent() || m.recovery != nil { // recovered tasks, actors and shuffles are not known yet
		ix.changed = false
		return false
	}

	// Planning visits every worker, so a large cluster does it only in sweeps.
	_, isTick := m.event.value.(Tick)
	isSweep := isTick && m.workers.lastSweep == m.event.now
	if m.workers.defersEvaluations() && !isSweep {
		return false
	}

	plan := switchPlan{Machine: m, targets: map[*worker]*environment{}, counts: map[string]int{}, clients: map[string]bool{}}
	plan.build()

	for _, w := range m.workers.list {
		s, to := w.python.switching, plan.targets[w]

		// A worker keeps running tasks until its download is complete.
		if to != nil {
			downloaded := m.ensureDownloaded(w, to)
			if !downloaded {
				to = nil
			}
		}

		switch {
		case s.requested(): // too late to change
		case s != nil && to == nil && s.stopsRuns:
		case s == nil && to != nil:
			m.cordon(w, to)
		case s != nil && to == nil: // the demand has gone
			ix.endSwitch(s)
		case s != nil:
			s.to = to
		}
	}

	staying := map[string]bool{} // bindings that keep a running worker
	for _, w := range m.workers.list {
		if w.acceptsTasks() && w.python.switching == nil {
			staying[w.registration.Binding] = true
		}
	}

	for _, s := range ix.switches {
		if s.requested() {
			continue
		}

		s.takesNested = !staying[s.from]
		if s.to.id != s.from && m.mayRebind(s.worker, s.to) {
			m.requestRebindIfReady(s)
		} else {
			m.requestSwitchIfIdle(s)
		}
	}

	// A cordon that has ended frees a worker, so the waiting tasks are evaluated now, even in a large cluster.
	m.placement.workersChanged()
	if m.placement.evaluations.due {
		m.placement.evaluate()
	}

	ix.changed = false
	return true
}

// build chooses one worker at a time for the neediest demand that can get one.
func (p *switchPlan) build() {
	for _, w := range p.placement.currentAndSwitching(slices.Values(p.workers.list)) {
		p.counts[w.nextBinding()]++
	}

	demands := p.findDemands()
	followers := p.followers()
	for _, w := range p.workers.list {
		if to := followers[w]; to != nil {
			p.addSwitch(w, to, demands)
		}
	}

	for _, wait := range p.placement.environments.holderWaits {
		if wait.task.processingOn == wait.assigned && p.targets[wait.holder] == nil && p.mayRebindFor(wait.holder, wait.task) {
			p.addSwitch(wait.holder, wait.task.restrictions.environment, demands)
		}
	}

	p.addClaims(demands)

	isMet := func(d *demand) bool { return d.threads <= 0 }
	demands = slices.DeleteFunc(demands, isMet)
	for len(demands) > 0 {
		d := slices.MinFunc(demands, p.compareNeed)
		w := p.chooseWorker(d)
		if w == nil {
			d.threads = 0 // no worker can be had, so give up on this demand
		} else {
			p.addSwitch(w, d.environment, demands)
		}
		demands = slices.DeleteFunc(demands, isMet)
	}
}

// addSwitch adds a switch to the plan, and credits it to the demands that it will serve.
func (p *switchPlan) addSwitch(w *worker, to *environment, demands []*demand) {
	p.targets[w] = to
	p.counts[w.nextBinding()]--
	p.counts[to.id]++

	for _, d := range demands {
		if d.environment == to && d.allowsAfterSwitch(w) {
			d.threads -= w.nthreads
			d.unserved = false
		}
	}
}

// currentAndSwitching returns the workers that run tasks or are about to. A worker that is being
// switched stands for its successor. Paused and absent workers may never continue, so they do not count.
func (p *placement) currentAndSwitching(among iter.Seq[*worker]) (workers []*worker) {
	for w := range among {
		if w.acceptsTasks() || (w.duty == Starting && w.contact == Connected && w.drain.predecessor == nil) {
			workers = append(workers, w)
		}
	}

	for _, s := range p.environments.switches {
		if w := s.worker; s.requested() && (w.contact == Connected || w.contact == Exited) && !w.acceptsTasks() {
			workers = append(workers, s.worker)
		}
	}
	return workers
}

// nextBinding returns the binding that w has, or that its successor will have.
func (w *worker) nextBinding() string {
	if s := w.python.switching; s.requested() {
		return s.to.id
	}
	if w.hasWithdrawn(pythonRuntime) { // only its successor is offered Python tasks
		return wire.OwnEnvironment
	}
	return w.registration.Binding
}

// findDemands returns the demands, and updates how long they have existed.
func (p *switchPlan) findDemands() (demands []*demand) {
	assigned := map[*restrictions]int{}
	for _, w := range p.workers.list {
		for _, t := range w.processing {
			if !t.is(flagSeceded) {
				assigned[t.restrictions]++
			}
		}
	}

	all := p.placement.currentAndSwitching(slices.Values(p.workers.list))
	add := func(rs *restrictions, waiting int) {
		d := demand{restrictions: rs}
		if waiting+assigned[rs] > 0 && p.counts[rs.environment.id] < len(all) { // otherwise there is nothing to gain
			workers := all
			if len(rs.workers) > 0 && !rs.loose {
				workers = p.placement.currentAndSwitching(p.workers.selected(rs))
			}
			d = rs.demandOn(workers, waiting, assigned[rs])
		}

		rs.unservedSince = trueSince(d.unserved, rs.unservedSince, p.event.now)
		rs.shortSince = trueSince(d.threads > 0, rs.shortSince, p.event.now)
		if d.threads > 0 {
			demands = append(demands, &d)
		}
	}

	for _, rs := range p.placement.restrictions {
		if rs.environment != nil {
			add(rs, rs.queue.length+rs.unrunnable)
		}
	}

	// A request needs only one worker.
	for _, rs := range p.placement.environments.requests {
		if !slices.ContainsFunc(p.workers.list, func(w *worker) bool { return w.isStaying() && rs.allows(w) }) {
			add(rs, 1)
		}
	}
	return demands
}

// trueSince returns when a condition began to hold, given the previous result. It is zero unless it holds.
func trueSince(holds bool, previous, now clock.Time) clock.Time {
	if !holds {
		return 0
	}
	return cmp.Or(previous, now)
}

// demandOn compares numbers of waiting and assigned tasks with the workers that serve them.
func (rs *restrictions) demandOn(workers []*worker, waiting, assigned int) demand {
	present, coming := 0, 0
	for _, w := range workers {
		switch binding := w.nextBinding(); {
		case (binding != rs.environment.id && binding != "") || !rs.allowsAfterSwitch(w):
		case !w.acceptsTasks():
			coming += w.nthreads
		case rs.allows(w):
			present += w.nthreads
		}
	}

	// Tasks that are assigned beyond the threads of their workers are waiting too.
	lacking := waiting*rs.threads + max(assigned*rs.threads-present, 0) - coming
	return demand{restrictions: rs, threads: lacking, unserved: waiting > 0 && present+coming == 0}
}

// compareNeed puts the demands without a worker first, oldest first, and then the smallest environments.
func (p *switchPlan) compareNeed(a, b *demand) int {
	order := compareFlags(b.unserved, a.unserved)
	if a.unserved && b.unserved {
		order = a.unservedSince.Compare(b.unservedSince)
	}

	return cmp.Or(order, cmp.Compare(p.counts[a.environment.id], p.counts[b.environment.id]),
		a.shortSince.Compare(b.shortSince), strings.Compare(a.id, b.id))
}

// compareFlags orders false before true.
func compareFlags(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// switchCost is the harm of switching a worker. Fields are compared in order.
type switchCost struct {
	stuck    bool       // its download has taken so long that another worker should try
	hasTasks bool       // the switch would have to wait for them
	notBegun bool       // it is neither cordoned nor has it been asked for the environment
	inUse    bool       // its binding is not idle
	slow     bool       // its tasks may take longer than minBindingTime
	count    int        // of its binding; higher is better
	boundAt  clock.Time // the oldest binding goes first
}

func (a *switchCost) compare(b *switchCost) int {
	return cmp.Or(compareFlags(a.stuck, b.stuck), compareFlags(a.hasTasks, b.hasTasks), compareFlags(a.notBegun, b.notBegun),
		compareFlags(a.inUse, b.inUse), compareFlags(a.slow, b.slow), cmp.Compare(b.count, a.count), a.boundAt.Compare(b.boundAt))
}

// chooseWorker returns the best worker to switch for d, or nil if d may not preempt any.
func (p *switchPlan) chooseWorker(d *demand) (best *worker) {
	if d.candidates == nil {
		d.candidates = p.findCandidates(d)
	}

	var lowest switchCost
	compared := 0
	for _, w := range d.candidates {
		if compared == maxComparedWorkers {
			break
		}

		cost := p.costOf(w, d.environment)
		if p.targets[w] != nil || !p.mayPreempt(d, w, &cost) {
			// Drop rejected candidates from the front, so that later choices do not examine them again.
			if compared == 0 && !p.workers.isSmall() {
				d.candidates = d.candidates[1:]
			}
			continue
		}

		compared++
		if best == nil || cost.compare(&lowest) < 0 {
			best = w
			lowest = cost
		}
	}
	return best
}

// findCandidates returns the workers that could serve d after a switch. In a large cluster, the
// best come first, so that a choice need not compare them all.
func (p *switchPlan) findCandidates(d *demand) []*worker {
	candidates := []*worker{}
	costs := map[*worker]*switchCost{}
	for w := range p.workers.selected(d.restrictions) {
		if w.acceptsTasks() && !d.allows(w) && d.allowsAfterSwitch(w) && p.obstacleTo(w, d.environment) == "" {
			candidates = append(candidates, w)
			costs[w] = new(p.costOf(w, d.environment))
		}
	}

	if !p.workers.isSmall() {
		slices.SortStableFunc(candidates, func(a, b *worker) int { return costs[a].compare(costs[b]) })
	}
	return candidates
}

// costOf returns the harm of switching w to an environment.
func (p *switchPlan) costOf(w *worker, to *environment) switchCost {
	isOpenEnded := func(t *task) bool { return t.is(flagSeceded) || t.item() != nil }

	hasRuns := slices.ContainsFunc(w.abandoned.runs, p.mayFinish)
	hasTasks := hasRuns || len(w.processing) > 0
	needsBinding := slices.ContainsFunc(w.processing, (*task).usesPython)
	slow := hasRuns || slices.ContainsFunc(w.processing, isOpenEnded) || p.placement.longestTask(w) > minBindingTime

	// Rebinding waits only for a free thread and for the tasks of later edits, but an idle worker is still better.
	if p.mayRebind(w, to) {
		slow = hasTasks
		needsBinding = slices.ContainsFunc(w.processing, to.predates)
		hasTasks = needsBinding || w.usedSlots() >= w.nthreads
	}

	return switchCost{
		stuck:    p.isDownloadStuck(w, to),
		hasTasks: hasTasks,
		notBegun: w.python.switching == nil && w.python.download.id != to.id,
		inUse: p.event.now.Sub(w.python.lastUsed) < p.graceOf(w.registration.Binding) ||
			needsBinding || p.placement.servesRequest(w) || p.hasTasksFor(w),
		slow:    slow,
		count:   p.counts[w.registration.Binding],
		boundAt: w.python.boundAt,
	}
}

// hasTasksFor reports whether queued Python tasks are waiting for w, as they do while it is cordoned.
func (p *switchPlan) hasTasksFor(w *worker) bool {
	return slices.ContainsFunc(p.placement.queues, func(rs *restrictions) bool {
		return rs.environment != nil && rs.queue.length > 0 && rs.allows(w)
	})
}

// graceOf returns how long a binding must be unused to be idle.
func (p *switchPlan) graceOf(binding string) time.Duration {
	connected, known := p.clients[binding]
	if !known {
		connected = p.hasClients(binding)
		p.clients[binding] = connected
	}

	switch e := p.placement.environments.byID[binding]; {
	case !connected:
		return 0
	case e != nil && e.evicted:
		return evictedGrace
	}
	return idleGrace
}

// mayPreempt reports whether d may take w from its binding.
func (p *switchPlan) mayPreempt(d *demand, w *worker, cost *switchCost) bool {
	now := p.event.now

	// A binding that is in use gets a minimum time, or two environments would spend most of theirs on switching.
	minimum := minBindingTime
	if p.mayRebind(w, d.environment) && d.environment.edit > p.placement.environments.byID[w.registration.Binding].edit {
		minimum = minRebindingTime
	}
	if cost.inUse && now.Sub(w.python.boundAt) < minimum {
		return false
	}

	// After a cordon has timed out, the worker's tasks get time to finish before the next one.
	if cost.hasTasks && now.Before(w.python.nextCordon) {
		return false
	}

	// Tasks that have no worker at all may take any other.
	if d.unserved {
		return true
	}

	// An unused binding whose clients have left costs nothing to replace.
	abandoned := !cost.inUse && !cost.hasTasks && p.graceOf(w.registration.Binding) == 0
	if abandoned {
		return true
	}

	// From here on, d only wants more workers. That does not justify a switch for a brief shortage, or a wait for a
	// batch's task, which may run for hours.
	runsBatch := slices.ContainsFunc(w.processing, func(t *task) bool { return t.item() != nil })
	if now.Sub(d.shortSince) < minShortage || runsBatch {
		return false
	}

	// With a difference of only one worker, the switch would reverse the imbalance, and the next would reverse it again.
	aboveShare := cost.count >= p.counts[d.environment.id]+2
	return !cost.inUse || aboveShare
}

// obstacleTo returns what keeps a worker from switching to an environment whatever the demand is, or "".
func (m *Machine) obstacleTo(w *worker, to *environment) string {
	switch {
	case m.mayRebind(w, to):
		return ""
	case w.registration.Nanny == "" || !w.capabilities().Environments:
		return WaitNoNanny
	case w.actors > 0:
		return WaitActors
	case m.shuffles.includes(w):
		return WaitShuffle
	case w.backsOff(m.event.now):
		return WaitFailedSwitch
	}
	return ""
}
