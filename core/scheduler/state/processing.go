package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/usage"
	"github.com/gdask/gdask/sdk/wire"
)

// A task is in the processing state from the time it is assigned to a worker until the
// worker reports the outcome. During that time it counts toward the worker's occupancy.

// addProcessing assigns t to w.
func (p *placement) addProcessing(t *task, w *worker, expected expectedTime) {
	t.processingOn, t.processingIndex = w, int32(len(w.processing))
	w.processing = append(w.processing, t)
	t.expected, t.claim = expected, p.claimOf(t)
	p.countAssigned(t, 1)
	if p := t.prefix; p.samples == 0 && p.longestRunning == 0 && t.restrictions.threads == 1 {
		p.assumeDuration(t)
	}
	w.occupancy += expected.seconds()
	w.pipelinedSeconds += p.pipelineCost(t, expected)
	w.useResources(t, 1)
	if t.is(flagActor) {
		w.actors++
	}
	p.updateAvailability(w)
}

// removeProcessing unassigns t and returns the worker it was assigned to.
func (m *Machine) removeProcessing(t *task) *worker {
	m.placement.updateExpectedTime(t)
	w := t.processingOn
	end := len(w.processing) - 1
	last := w.processing[end]
	w.processing[t.processingIndex] = last
	last.processingIndex = t.processingIndex
	w.processing[end] = nil
	w.processing = w.processing[:end]
	w.tasksRemoved++
	if w.stalled != nil {
		delete(w.stalled, t)
	}
	if t.is(flagStealing) {
		m.stealing.end(t)
	}
	if t.is(flagSeceded) {
		t.clear(flagSeceded)
		w.seceded--
	} else {
		m.placement.removeOccupancy(t, w)
	}
	t.processingOn, t.processingIndex, m.placement.lastFreed = nil, -1, w
	w.useResources(t, -1)
	if t.is(flagActor) {
		w.actors--
	}
	if end == 0 {
		w.occupancy, w.pipelinedSeconds = 0, 0 // discard floating-point error
		m.operations.checkRetirementSoon(w)
	}
	m.placement.updateAvailability(w)
	return w
}

func (p *placement) removeOccupancy(t *task, w *worker) {
	w.occupancy = max(w.occupancy-t.expected.seconds(), 0)
	w.pipelinedSeconds = max(w.pipelinedSeconds-p.pipelineCost(t, t.expected), 0)
	t.expected = expectedTime{}
	p.countAssigned(t, -1)
	t.clear(flagOvertaking | flagOvertakingShort)
}

// setExpected changes the expected run time of an assigned task.
func (p *placement) setExpected(t *task, e expectedTime) {
	w := t.processingOn
	w.occupancy += e.seconds() - t.expected.seconds()
	w.pipelinedSeconds += p.pipelineCost(t, e) - p.pipelineCost(t, t.expected)
	t.expected = e
	if c := usage.ClaimOf(float64(e.compute) / t.work(1)); c > t.claim {
		p.countAssigned(t, -1)
		t.claim = c
		p.countAssigned(t, 1)
	}
}

// updateExpectedTime corrects the expectedTime of a task whose duration was assumed.
func (p *placement) updateExpectedTime(t *task) {
	if !t.is(flagAssumedDuration) {
		return
	}
	t.clear(flagAssumedDuration)
	w, a := t.processingOn, &t.prefix.assumed
	if a.tasks[w]--; a.tasks[w] == 0 {
		delete(a.tasks, w)
	}
	w.occupancy -= a.correction
	corrected := t.expected
	corrected.compute = max(corrected.compute+float32(a.correction), 0)
	p.setExpected(t, corrected)
	p.updateAvailability(w)
}

// A worker starts its tasks in the order of the priorities that it was sent. The scheduler
// replaces the generation in them with a position in the worker's line, so that lanes are served
// in the order in which they were given slots. A line can be long: short tasks are pipelined,
// tasks wait at their inputs, shuffle outputs are never queued, and worker-saturation may be
// infinite. A lane that uses less than the one in line therefore overtakes: it sends a few tasks
// to the front, whether or not the worker has a free slot. The line advances whenever it does not.

// line describes the order of the tasks on a worker.
type line struct {
	lane           *lane   // of the task that last joined the line
	offset         float64 // added to the generations of that lane's tasks
	last           float64 // highest position in the line
	lowestPriority float64 // lowest user priority since the line was last empty, negated
	long, short    int     // number of overtaking tasks; short ones can be pipelined
}

// frontOfLine plus a run ID's low bits is an exact position before every generation.
const frontOfLine = -(1 << 52)

func (l *line) overtakers(short bool) *int {
	if short {
		return &l.short
	}
	return &l.long
}

// joinLine returns the position of a task that is about to be assigned to w. It is the task's
// generation unless tasks of other lanes have been waiting there.
func (p *placement) joinLine(t *task, w *worker) float64 {
	overtakes := p.mayOvertake(t, w)
	if overtakes {
		if t.set(flagOvertaking); p.overtakesInBulk(t) {
			t.set(flagOvertakingShort)
		}
	}
	if overtakes || t.restrictions.threads > 1 { // later tasks must not take the threads that were set aside for t
		return float64(frontOfLine + t.runID&(1<<50-1))
	}
	l := &w.line
	if w.usedSlots() < w.nthreads && l.long+l.short == 0 { // nothing is waiting for a thread
		l.offset, l.last, l.lowestPriority = 0, 0, t.priority[0]
	} else if l.lane != t.lane {
		l.offset = l.last + 2 // the generations of nested graphs are slightly negative
	}
	position := l.offset + t.priority[1]
	l.lane, l.last, l.lowestPriority = t.lane, max(l.last, position), max(l.lowestPriority, t.priority[0])
	return position
}

// lastInLine returns a recently assigned task that is not overtaking, or nil. If w has a
// backlog, the task is usually part of it.
func (w *worker) lastInLine() *task {
	for _, t := range slices.Backward(w.processing) {
		if !t.is(flagOvertaking | flagSeceded) {
			return t
		}
	}
	return nil
}

// mayOvertake reports whether t can be sent to the front of the line of a busy worker.
func (p *placement) mayOvertake(t *task, w *worker) bool {
	if !p.hasRivals(t) || !w.running() || w.usedSlots() < min(w.nthreads, w.slots) || !w.accepts(t) {
		return false
	}
	short, limit := p.overtakesInBulk(t), w.sharedSlots
	if w.usedSlots()-w.line.long-w.line.short > w.sharedSlots {
		limit += w.nthreads // a thread takes from the backlog unless its next task is already there
	}
	if short {
		perThread := min(p.config.PipelineDuration.Seconds()/t.prefix.meanDuration, float64(p.config.PipelineTasks))
		limit += min(int(perThread)*w.nthreads, t.prefix.samples)
	}
	if *w.line.overtakers(short) >= limit {
		return false
	}
	last := w.lastInLine()
	return last != nil && (t.priority[0] < last.priority[0] || t.lane != last.lane && p.runsBefore(t, last))
}

// overtakesInBulk reports whether t is so short that a thread needs many such tasks to stay busy.
func (p *placement) overtakesInBulk(t *task) bool { return len(t.dependents) == 0 && p.canPipeline(t) }

// maxSharedLine is the length, as a multiple of a worker's slots, up to which a line does not count
// as a backlog. It leaves room for the tasks that wait at their inputs while programs take turns.
const maxSharedLine = 3

// mayJoinLine reports whether t can wait on w instead of in its queue without ending up behind
// another lane's backlog.
func (p *placement) mayJoinLine(t *task, w *worker) bool {
	if !w.accepts(t) {
		return false
	}
	if !p.rivalsWait(t) || w.usedSlots() < maxSharedLine*w.sharedSlots || p.mayOvertake(t, w) {
		return true
	}
	last := w.lastInLine()
	return last != nil && last.lane == t.lane
}

// work converts a run time of t to thread-seconds.
func (t *task) work(seconds float64) float64 { return seconds * float64(t.restrictions.threads) }

func (w *worker) useResources(t *task, sign float64) {
	if t.restrictions == nil || len(t.restrictions.resources) == 0 {
		return
	}
	if w.usedResources == nil {
		w.usedResources = map[string]float64{}
	}
	for r, n := range t.restrictions.resources {
		if w.usedResources[r] += sign * n; w.usedResources[r] < 1e-9 {
			delete(w.usedResources, r)
		}
	}
}

func (s *shared) reportingWorker(address string) *worker {
	w := s.workers.byAddress[address]
	if w != nil {
		w.lastSeen = s.event.now
	}
	return w
}

// assignedTask returns the task that a worker's report refers to, or nil if the report is
// for a stale run.
func (s *shared) assignedTask(w *worker, k wire.Key, run int64) *task {
	t := s.tasks.Get(k)
	if t == nil || t.processingOn != w || run != 0 && t.runID != run {
		return nil
	}
	return t
}

// startAgain reschedules a task whose worker reported the outcome of a stale run. A
// Python worker that received the task again during that run considers it done and will
// not start a new run.
func (s *shared) startAgain(w *worker, k wire.Key) {
	if t := s.tasks.Get(k); t != nil && t.processingOn == w {
		s.transitions.recommend(t, Released)
	}
}

// TaskFinished reports that a task finished. Like the other worker reports, it embeds the
// worker's message.
type TaskFinished struct {
	Worker string
	*wire.TaskFinished
}

func (e TaskFinished) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	w := m.reportingWorker(e.Worker)
	if w == nil {
		return
	}
	t := m.assignedTask(w, e.Key, e.RunID)
	if t == nil {
		m.startAgain(w, e.Key)
		if t = m.tasks.Get(e.Key); t == nil || t.processingOn != w && t.whoHas.find(w) == nil {
			m.freeKey(w, e.Key)
		}
		return
	}
	m.recordRun(t, e.TaskFinished)
	m.placement.charge(t, e.StartStops)
	m.addRun(t, w, e.StartStops, e.Nbytes, nil)
	if m.records.taskStream != nil {
		m.records.taskStream.finished(e.TaskFinished, w.address, m.event.now)
	}
	m.setNbytes(t, e.Nbytes)
	m.toMemory(t, w, e.Value)
}

// LongRunning reports that a task has seceded from its worker's thread pool.
type LongRunning struct {
	Worker string
	*wire.LongRunning
}

func (e LongRunning) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	w := m.reportingWorker(e.Worker)
	if w == nil {
		return
	}
	t := m.assignedTask(w, e.Key, e.RunID)
	if t == nil || t.is(flagSeceded) {
		return
	}
	if e.ComputeDuration > 0 && e.ComputeDuration < maxSeconds {
		t.prefix.addDuration(e.ComputeDuration, m.placement.maxPipelinedSeconds(t))
	}
	if t.is(flagStealing) {
		m.stealing.end(t) // the task has already started
	}
	m.placement.updateExpectedTime(t)
	m.placement.removeOccupancy(t, w)
	t.set(flagSeceded)
	w.seceded++
	delete(w.stalled, t)
	m.placement.updateAvailability(w)
}

// Reschedule requests that a task be run on another worker.
type Reschedule struct {
	Worker string
	*wire.Reschedule
}

func (e Reschedule) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	if w := m.reportingWorker(e.Worker); w != nil {
		t := m.assignedTask(w, e.Key, 0)
		if t == nil {
			return
		}
		next := Released
		if e.Death != nil {
			death := w.programDeath(e.Death)
			if cause := m.blame(t, w, death, t.isAlone()); cause != nil {
				t.setCause(cause)
				next = Erred
			}
			m.programDied(t, w, death, next == Erred)
		} else if t.item() != nil {
			t.rare.retried++ // as in taskLostWorker
		}
		m.transitions.recommend(t, next)
	}
}

// A Python process cannot serve results while one of its tasks holds the GIL. Tasks on
// other workers that wait for those results would quickly fill every slot, so they do not
// count against slots while they are stalled.

// minPythonSilence is longer than typical pandas calls hold the GIL. A lower value would
// assign extra tasks too eagerly, which costs memory.
const minPythonSilence = 3 * time.Second

func isPythonSilent(metrics *wire.Metrics) bool {
	text := metrics.ExtraText(wire.SilentPython)
	if text == "" {
		return false
	}
	silence, err := time.ParseDuration(text)
	return err == nil && silence >= minPythonSilence
}

// findStalledTasks recomputes worker.stalled for every worker.
func (p *placement) findStalledTasks() {
	anySilent := false
	for _, w := range p.workers.list {
		anySilent = anySilent || w.silentPython
	}
	for _, w := range p.workers.list {
		if !anySilent && w.stalled == nil {
			continue
		}
		w.stalled = nil
		if anySilent && !w.silentPython {
			w.stalled = map[*task]bool{}
			for _, t := range w.processing {
				if !t.is(flagSeceded) && t.silentHolder() != nil {
					w.stalled[t] = true
				}
			}
		}
		p.updateAvailability(w)
	}
}

// silentHolder looks for an input of t that is held only by unresponsive Python
// processes. It returns one of the holders, or nil if there is no such input.
func (t *task) silentHolder() *worker {
	for i := range t.dependencies {
		holders := &t.dependencies[i].task.whoHas
		silent := 0
		for silent < holders.len() && holders.at(silent).silentPython {
			silent++
		}
		if silent > 0 && silent == holders.len() {
			return holders.at(0)
		}
	}
	return nil
}
