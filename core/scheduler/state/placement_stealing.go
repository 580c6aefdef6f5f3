package state

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// Work stealing moves tasks from a busy worker, the victim, to an idle one, the thief.
// Only the victim knows which tasks have started, so the scheduler asks it to give up a
// task and reassigns the task to the thief once the victim confirms. Until then, the task
// remains assigned to the victim.

// stealing selects tasks to move and tracks in-flight steal requests. It relies on
// placement to determine which workers can run a task and how long it will take.
type stealing struct {
	*shared
	placement *placement // judges workers and durations

	inFlight map[*task]*steal // unanswered requests; added by request and removed by finish
	lastID   int64            // source of the requests' stimulus IDs
	stats    StealingStats    // cumulative, for metrics
	lastRun  clock.Time       // start of the latest round

	nextBacklogCheck clock.Time // for which Output.CheckBacklogsIn last asked
}

// steal is an in-flight steal request.
type steal struct {
	id                          string  // stimulus ID, which the response repeats
	victim, thief               *worker // a nil thief means the task goes back through placement
	victimSeconds, thiefSeconds float64 // occupancy that the victim loses and the thief gains
	leavesAbandoned             bool    // the task was waiting for an abandoned run, the only reason to move an actor
}

// Worker task states in which the victim gives up the task.
var notStartedStates = map[string]bool{"waiting": true, "ready": true, "constrained": true}

// Worker task states that mean the worker does not have the task.
var unknownStates = map[string]bool{"": true, "released": true, "forgotten": true}

// StealResponse is a worker's response to a steal request.
type StealResponse struct {
	Worker string
	*wire.StealResponse
}

func (e StealResponse) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	w := m.reportingWorker(e.Worker)

	// A request for a batch's stopping run uses the same message, but its task has been forgotten.
	if r := m.stops.runs[e.Key]; r != nil && r.worker == w && r.probe == e.StimulusID {
		m.probeAnswered(r, e.State)
		return
	}

	if w == nil || m.handleProbe(w, e.StealResponse) {
		return
	}

	t := m.tasks.Get(e.Key)
	if t == nil {
		return
	}

	// The task may have been released and assigned again before this response arrived. Acting on the response would
	// then take it from a worker that was never asked, so the victim and the ID must match.
	s := m.stealing.inFlight[t]
	if s == nil || s.victim != w || s.id != e.StimulusID {
		return // duplicate response, or the task was since released or reassigned
	}

	m.stealing.finish(t)
	if t.item() != nil && notStartedStates[e.State] {
		t.rare.started = time.Time{} // it had a slot, but the worker revoked it in time
	}

	withdrawn := t.item() != nil && t.rare.withdrawn
	switch {
	// The thief may have paused or left while the request was in flight, so it is checked again.
	case notStartedStates[e.State] && !withdrawn && s.thief != nil && m.stealing.canTake(s.thief, t):
		m.moveTask(t, s.thief)
	case notStartedStates[e.State], unknownStates[e.State]:
		m.transitions.recommend(t, Released) // no worker has the task, so place it again
	case e.State == "executing": // too late; it stays where it is
		t.set(flagStarted)
	}
}

// canTake reports whether w is still able to take t.
func (s *stealing) canTake(w *worker, t *task) bool {
	if !w.acceptsTasks() || !t.restrictions.prefers(w) || !w.accepts(t) || t.awaitsAbandoned(w) {
		return false
	}

	if s.workers.disputeOf(t.disputeID()) != nil { // it must stay with the previous version
		return false
	}

	// w must be able to get the inputs.
	hasUnreadableInput := s.tasks.unreadable > 0 && t.unsafeInputs(w) > 0
	if hasUnreadableInput || s.links.blocks(w, t) {
		return false
	}

	// A worker that is known to be too small will do only if the current one is no larger.
	_, inputBytes := s.placement.estimateOn(t, w)
	capacity := w.memoryCapacity()
	isLargeEnough := t.tooSmall() < capacity || t.processingOn.memoryCapacity() <= capacity
	return inputBytes <= capacity && isLargeEnough
}

// moveTask reassigns a task that its worker has given up.
func (m *Machine) moveTask(t *task, to *worker) {
	m.removeProcessing(t)
	m.records.transitions.Add(Transition{t.key, Processing, Processing, m.stimulusName(), m.event.wall})
	expected, _ := m.placement.estimateOn(t, to)
	m.placement.assignTo(t, to, expected)
}

// request asks the task's worker to give it up.
func (s *stealing) request(t *task, thief *worker, victimSeconds, thiefSeconds float64) {
	s.lastID++

	req := &steal{
		id:            "steal-" + strconv.FormatInt(s.lastID, 10),
		victim:        t.processingOn,
		thief:         thief,
		victimSeconds: victimSeconds,
		thiefSeconds:  thiefSeconds,
	}
	s.inFlight[t] = req
	t.set(flagStealing)

	// Count the move in advance, or later requests would overload the same thief before the first response arrives.
	req.victim.steals.outgoing += t.restrictions.threads
	req.victim.steals.seconds -= victimSeconds

	if thief != nil {
		thief.steals.incoming += t.restrictions.threads
		thief.steals.seconds += thiefSeconds
	}
	s.output.sendToWorker(req.victim, &wire.StealRequest{Key: t.key, StimulusID: req.id})
}

// recall asks w to give up any unstarted tasks that other workers can run.
func (s *stealing) recall(w *worker) {
	for _, t := range w.processing {
		if t.flags&(flagActor|flagSeceded|flagStealing) != 0 {
			continue
		}
		if t.is(flagShuffleBarrier) && w.isStaying() {
			continue // releasing it would restart its shuffle
		}
		if now, _ := s.placement.placeable(t.restrictions); now {
			s.placement.updateExpectedTime(t)
			s.request(t, nil, t.expected.seconds(), 0)
		}
	}
}

// finish removes the steal request for t once it has been answered or is obsolete.
func (s *stealing) finish(t *task) {
	req := s.inFlight[t]
	delete(s.inFlight, t)
	t.clear(flagStealing)

	victim := req.victim
	thief := req.thief
	victim.steals.outgoing -= t.restrictions.threads
	victim.steals.seconds += req.victimSeconds
	victim.clearRoundingError()

	if thief != nil {
		thief.steals.incoming -= t.restrictions.threads
		thief.steals.seconds -= req.thiefSeconds
		thief.clearRoundingError()
	}
}

// clearRoundingError resets the steal total to 0 when no steals are in flight, discarding
// accumulated floating-point error.
func (w *worker) clearRoundingError() {
	if w.steals.outgoing+w.steals.incoming == 0 {
		w.steals.seconds = 0
	}
}

// expectedOccupancy and expectedSlots return a worker's occupancy and used slots assuming
// that all in-flight steals succeed.
func (w *worker) expectedOccupancy() float64 { return max(w.occupancy+w.steals.seconds, 0) }
func (w *worker) expectedSlots() int         { return w.usedSlots() + w.steals.incoming - w.steals.outgoing }

const (
	// stealLatency is the fixed cost of moving a task, in seconds, excluding the transfer
	// of its dependencies.
	stealLatency = 0.1

	// The victims are the saturated workers, and the busiest of those that have more than minVictimSeconds
	// of work: one for each remaining thief, and at least minBusyVictims if none is saturated.
	minVictimSeconds = 0.2
	minBusyVictims   = 10

	// Each round examines about maxStealCandidates tasks, with between minTasksPerVictim
	// and maxTasksPerVictim from each victim. It stops after maxThiefComparisons
	// task-thief comparisons.
	maxTasksPerVictim   = 4096
	maxStealCandidates  = 40_000
	minTasksPerVictim   = 16
	maxThiefComparisons = 100_000
)

// run performs one round of work stealing, starting with the tasks that are cheapest to move.
func (s *stealing) run() {
	if !s.config.WorkStealing || len(s.workers.list) < 2 || s.event.now.Sub(s.lastRun) < s.config.WorkStealingInterval {
		return
	}

	s.lastRun = s.event.now
	if s.placement.shares.all.Assigned == 0 {
		return
	}

	run := stealRound{
		stealing:         s,
		averageOccupancy: s.workers.occupancy() / float64(s.workers.threads),
		comparisonsLeft:  maxThiefComparisons,
	}
	run.findThieves()

	if len(run.thieves) == 0 || len(run.thieves) == len(s.workers.list) {
		return
	}

	run.findVictims()
	for level := range stealLevels {
		for i := range run.victims {
			run.stealFrom(&run.victims[i], level)
		}
	}
}

// stealRound holds the state of one round of work stealing.
type stealRound struct {
	*stealing
	averageOccupancy float64   // seconds per thread
	thieves          []*worker // includes those that are no longer idle, up to half of them
	satisfied        int       // number of those
	victims          []victim  // busiest first
	comparisonsLeft  int       // what remains of maxThiefComparisons
	nextThief        int       // rotates the sample when there are too many thieves to compare
}

// victim is a busy worker and its stealable tasks, grouped by steal level. Within a
// level, the lowest-priority tasks come first.
type victim struct {
	*worker
	candidates [stealLevels][]*task
}

// findThieves selects the running workers that are idle.
func (r *stealRound) findThieves() {
	for _, w := range r.workers.list {
		if w.acceptsTasks() && r.isIdle(w) {
			r.thieves = append(r.thieves, w)
		}
	}
}

// isIdle reports whether w would be underloaded even after the steals in flight.
func (r *stealRound) isIdle(w *worker) bool {
	return isUnderloaded(w, w.expectedOccupancy(), w.expectedSlots(), r.averageOccupancy)
}

// findVictims selects the saturated workers, and the busiest of the others.
// It also selects paused workers, which do not start any of their tasks, and those with a batch's
// task waiting, since the busiest workers may belong to another pool group.
func (r *stealRound) findVictims() {
	var saturated, busy, always []*worker
	for _, w := range r.workers.list {
		switch {
		case w.contact == Absent: // it cannot answer
		case w.isShortOfMemory():
			if w.expectedSlots() > 0 {
				always = append(always, w)
			}
		case w.expectedSlots() <= w.nthreads: // all of its tasks can be running
		case w.group != "" && slices.ContainsFunc(w.processing, (*task).isUnstartedItem):
			always = append(always, w)
		case r.isIdle(w):
		case w.isSaturated(r.averageOccupancy):
			saturated = append(saturated, w)
		case w.expectedOccupancy() > minVictimSeconds:
			busy = append(busy, w)
		}
	}

	heaviest := func(x, y *worker) int { return cmp.Compare(y.expectedOccupancy(), x.expectedOccupancy()) }
	wanted := max(len(r.thieves)-len(saturated), 0)
	if len(saturated) == 0 {
		wanted = max(wanted, minBusyVictims)
	}

	slices.SortStableFunc(busy, heaviest)
	all := slices.Concat(saturated, busy[:min(len(busy), wanted)], always)
	slices.SortStableFunc(all, heaviest)

	for _, w := range all {
		depth := min(max(maxStealCandidates/len(all), minTasksPerVictim), maxTasksPerVictim)
		r.victims = append(r.victims, victim{worker: w})
		r.collectCandidates(&r.victims[len(r.victims)-1], depth)
	}
}

// collectCandidates collects the stealable tasks among the last depth tasks of a victim.
func (r *stealRound) collectCandidates(v *victim, depth int) {
	tasks := v.processing[max(0, len(v.processing)-depth):]
	for _, t := range tasks {
		// A task with several threads was assigned because it could start. Asking for it would
		// use up the victim's surplus, and leave the tasks that wait behind it.
		if level := r.levelOf(t); level >= 0 && (t.restrictions.threads == 1 || v.isShortOfMemory()) {
			v.candidates[level] = append(v.candidates[level], t)
		}
	}

	for _, tasks := range v.candidates {
		slices.SortStableFunc(tasks, func(a, b *task) int { return comparePriority(b, a) })
	}
}

// stealFrom requests the victim's tasks at the given level for as long as moving them
// saves time.
func (r *stealRound) stealFrom(v *victim, level int) {
	paused := v.isShortOfMemory()
	for _, t := range v.candidates[level] {
		if len(r.thieves) == 0 || r.comparisonsLeft <= 0 || (!paused && v.expectedSlots() <= v.nthreads) {
			return
		}

		thief := r.chooseThief(t)
		if thief == nil || thief == v.worker {
			continue
		}

		runSeconds := t.threadSeconds(r.placement.estimateSeconds(t))
		victimSeconds := runSeconds + r.transferSeconds(t, v.worker)
		thiefSeconds := runSeconds + r.transferSeconds(t, thief)

		// As in Dask, the thief must finish the task before the victim would be halfway through it.
		savesTime := thief.expectedOccupancy()+thiefSeconds <= v.expectedOccupancy()-victimSeconds/2

		// A batch's task costs nothing to move, and its duration may be unknown for hours.
		startsNow := t.item() != nil && thief.expectedSlots() < thief.nthreads
		if !paused && !startsNow && (!savesTime || r.shouldStayOnHost(t, thief)) {
			continue
		}

		r.countRequest(t, victimSeconds)
		r.request(t, thief, victimSeconds, thiefSeconds)

		if !r.isIdle(thief) {
			r.satisfied++
		}

		// Remove the thieves that have enough in bulk, since doing so after each steal would be quadratic.
		if 2*r.satisfied > len(r.thieves) {
			r.thieves = slices.DeleteFunc(r.thieves, func(w *worker) bool { return !r.isIdle(w) })
			r.satisfied = 0
		}
	}
}

// shouldStayOnHost reports whether t's wait is too short to justify moving its inputs to the thief's host.
func (s *stealing) shouldStayOnHost(t *task, thief *worker) bool {
	w := t.processingOn
	if w.index.host == thief.index.host || s.transferSeconds(t, thief) <= s.transferSeconds(t, w) {
		return false
	}

	remaining := float64(w.expectedSlots()) / float64(w.usedSlots())
	return remaining*s.placement.backlogSeconds(w) < s.placement.localityWait(t)
}

// countRequest adds a request for t to the statistics.
func (s *stealing) countRequest(t *task, seconds float64) {
	level := s.levelOf(t)
	if level < 0 {
		level = stealLevels - 1
	}

	s.stats.Requests[level]++
	s.stats.Cost[level] += seconds
}

// chooseThief returns the idle worker that could start t soonest, preferring workers
// named in its restrictions.
func (r *stealRound) chooseThief(t *task) *worker {
	if t.restrictions.loose {
		if w := r.fastestThief(t, true); w != nil {
			return w
		}
	}
	return r.fastestThief(t, false)
}

// fastestThief returns the thief that could start t soonest. If there are many, it compares a
// sample, the holders of t's dependencies, and some that the restrictions of t select.
func (r *stealRound) fastestThief(t *task, namedOnly bool) *worker {
	c := thiefComparison{run: r, task: t, namedOnly: namedOnly}
	if len(r.thieves) <= maxComparedWorkers {
		for _, w := range r.thieves {
			c.consider(w)
		}
		return c.best
	}

	if t.restrictions.isUnrestricted() {
		r.nextThief++
		for i := range maxComparedIdle {
			c.consider(r.thieves[(r.nextThief*maxComparedIdle+i)%len(r.thieves)])
		}
	}

	for _, e := range t.dependencies[:min(len(t.dependencies), maxComparedWorkers)] {
		for j := range min(e.task.whoHas.len(), maxComparedWorkers) {
			c.consider(e.task.whoHas.at(j))
		}
	}
	if r.workers.spansHosts() && len(t.dependencies) > 0 {
		for _, w := range r.workers.availableOn(t.processingOn.index.host) {
			c.consider(w)
		}
	}

	// The sample had no eligible thief, so search among the workers that the restrictions allow.
	if c.best == nil {
		q := workerQuery{restrictions: t.restrictions, level: levelFreeSlot, free: enoughToWait, namedOnly: namedOnly, rotates: true}
		for w := range r.workers.search(q) {
			c.consider(w)
			if c.best != nil || r.comparisonsLeft <= 0 {
				break
			}
		}
	}
	return c.best
}

// thiefComparison tracks the best thief found so far for a task.
type thiefComparison struct {
	run       *stealRound
	task      *task
	namedOnly bool
	best      *worker
	cost      cost
}

// consider makes w the best thief if it is eligible and could start the task sooner.
func (c *thiefComparison) consider(w *worker) {
	c.run.comparisonsLeft--
	if !c.run.isIdle(w) || (c.namedOnly && !c.task.restrictions.names(w)) || !c.run.canTake(w, c.task) {
		return
	}

	candidate := cost{
		startSeconds: w.expectedOccupancy()/float64(w.nthreads) + c.run.transferSeconds(c.task, w),
		nbytes:       w.nbytes,
	}
	if c.best == nil || candidate.less(c.cost) {
		c.best = w
		c.cost = candidate
	}
}

// stealLevels is the number of steal levels, as in Dask.
const stealLevels = 15

// levelOf returns t's steal level, based on the ratio of its transfer time to its
// duration. The level is 0 for tasks with no dependencies, higher for tasks that are more
// expensive to move, and -1 for tasks that are never stolen.
func (s *stealing) levelOf(t *task) int {
	if t.flags&(flagActor|flagSeceded|flagStealing|flagRunning|flagShuffleBarrier) != 0 || t.hasStarted() {
		return -1
	}
	if len(t.dependencies) == 0 {
		return 0
	}

	inputBytes := int64(0)
	for i := range t.dependencies {
		inputBytes += s.sizeOf(t.dependencies[i].task)
	}

	ratio := (float64(inputBytes)/s.workers.bandwidth + stealLatency) / s.placement.estimateSeconds(t)
	level := math.RoundToEven(math.Log2(ratio) + 6)
	if !(level < stealLevels) { // a zero duration makes the ratio infinite
		return -1
	}
	return max(int(level), 1)
}

// transferSeconds returns how long w would take to fetch the dependencies of t that it
// does not hold.
func (s *stealing) transferSeconds(t *task, w *worker) float64 {
	seconds, _ := s.transferTo(w, t)
	return seconds
}

// StealingStats holds cumulative steal request statistics by steal level.
type StealingStats struct {
	Requests [stealLevels]int64
	Cost     [stealLevels]float64 // seconds of work
	InFlight int
}

// StealingStats returns the work stealing statistics.
func (m *Machine) StealingStats() StealingStats {
	s := m.stealing.stats
	s.InFlight = len(m.stealing.inFlight)
	return s
}

// StealMultiplier returns Dask's label for a steal level: the factor by which moving a
// task increases its cost.
func StealMultiplier(level int) float64 {
	if level == 0 {
		return 1
	}
	return 1 + math.Pow(2, float64(level-6))
}

// check verifies that each task being stolen is assigned to its victim and that the
// per-worker steal totals are accurate.
func (s *stealing) check(m *Machine, report reportFunc) {
	sums := map[*worker]stealSums{}
	add := func(w *worker, outgoing, incoming int, seconds float64) {
		x := sums[w]
		sums[w] = stealSums{x.outgoing + outgoing, x.incoming + incoming, x.seconds + seconds}
	}

	for t, req := range s.inFlight {
		if m.tasks.Get(t.key) != t || t.processingOn != req.victim || !req.victim.isRegistered() {
			report("task is not assigned to the victim", t.key)
		}
		if !t.is(flagStealing) || t.is(flagSeceded) || (t.is(flagActor) && !req.leavesAbandoned) || req.thief == req.victim {
			report("task is being stolen but is not stealable", t.key)
		}

		add(req.victim, t.restrictions.threads, 0, -req.victimSeconds)
		if req.thief != nil {
			add(req.thief, 0, t.restrictions.threads, req.thiefSeconds)
		}
	}

	for _, w := range m.workers.list {
		want := sums[w]
		if want.outgoing != w.steals.outgoing || want.incoming != w.steals.incoming ||
			!isClose(want.seconds, w.steals.seconds) {
			report("incorrect steal totals on "+w.address, "")
		}
	}

	for t := range m.tasks.All() {
		if t.is(flagStealing) && s.inFlight[t] == nil {
			report("marked as being stolen without a request", t.key)
		}
	}
}
