package state

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// A run is abandoned if it continues although its task was cancelled or has timed out. Its task may be forgotten, so only
// the worker's reports tell that it still occupies threads and resources. For the tasks that wait for it, see
// task_earlierruns.go.

// abandonedRuns describes a worker's abandoned runs.
type abandonedRuns struct {
	// Each report replaces these.
	runs      []abandonedRun
	threads   int            // that they occupy together
	resources wire.Resources // that they hold together
	taintedBy wire.Key       // the interrupted task, if Config.ReplaceAfterInterrupt applies to the worker

	// These are zero while the worker holds no interrupt.
	expectedWait time.Duration // a generous estimate for the tasks that it had when it began to
	isReleased   bool          // it has been told to deliver them

	lastCancel   clock.Time    // when a task was last taken from the worker, whose run may not be reported yet
	cutOff       clock.Time    // when a switch stops waiting for the runs; zero until one waits, and after a run was added
	interrupters []interrupter // the latest, who are told if a run cannot be stopped
}

type abandonedRun struct {
	wire.AbandonedRun
	since clock.Time // when it was interrupted, or else abandoned
}

// find returns a run of the key, or nil.
func (a *abandonedRuns) find(k wire.Key) *abandonedRun {
	for i := range a.runs {
		if a.runs[i].Key == k {
			return &a.runs[i]
		}
	}
	return nil
}

// AbandonedRuns reports all of a worker's abandoned runs.
type AbandonedRuns struct {
	Worker string
	*wire.AbandonedRuns
}

func (e AbandonedRuns) apply(m *Machine) {
	w := m.reportingWorker(e.Worker)
	if w == nil {
		return
	}

	a := &w.abandoned
	previous := *a
	if slices.ContainsFunc(e.Runs, func(r wire.AbandonedRun) bool { return previous.find(r.Key) == nil }) {
		a.cutOff = 0
	}

	a.taintedBy = e.TaintedBy
	a.runs = nil
	a.threads = 0
	a.resources = wire.Resources{}
	for _, r := range e.Runs {
		a.runs = append(a.runs, abandonedRun{AbandonedRun: r, since: m.event.now.Add(-seconds(r.Seconds))})
		a.threads = min(a.threads+max(r.Threads, 0), w.nthreads) // runs that were sent ahead share a thread
		for name, n := range r.Resources {
			a.resources[name] += n
		}
	}

	if !w.holdsInterrupts() {
		a.expectedWait = 0
		a.isReleased = false
	} else if a.expectedWait == 0 {
		a.expectedWait = max(2*m.placement.longestTask(w), time.Second)
	}

	if len(a.runs) > 0 || w.isTainted() {
		m.workers.abandoning[w.address] = w
	}
	m.placement.recordProgress(w)
	m.placement.updateAvailability(w)
	m.placement.workersChanged()
	m.operations.scheduleRetirementCheck(w)
	m.updateEarlierRuns(w, &previous)
	m.checkAbandonedOn(w)
}

// checkAbandonedRuns is called on every tick.
func (m *Machine) checkAbandonedRuns() {
	for _, address := range slices.Sorted(maps.Keys(m.workers.abandoning)) {
		w := m.workers.abandoning[address]
		if w.isRegistered() && (len(w.abandoned.runs) > 0 || w.isTainted()) {
			m.checkAbandonedOn(w)
		} else {
			delete(m.workers.abandoning, address)
		}
	}
}

func (m *Machine) checkAbandonedOn(w *worker) {
	if w.contact == Connected {
		m.stealing.moveFromAbandoned(w)
		m.replaceIfStuck(w)
	}
}

// isOccupied reports whether abandoned runs have all of w's threads.
func (w *worker) isOccupied() bool { return w.abandoned.threads == w.nthreads }

// fitsBesideAbandoned reports whether w's abandoned runs leave enough threads and resources for one task.
func (rs *restrictions) fitsBesideAbandoned(w *worker) bool {
	if len(w.abandoned.runs) == 0 {
		return true
	}

	for name, n := range rs.resources {
		if name != wire.ThreadsResource && w.abandoned.resources[name]+n > w.offers(name)+1e-9 {
			return false
		}
	}
	return w.abandoned.threads+rs.threads <= w.nthreads
}

// awaitsAbandoned reports whether t cannot start on w until an abandoned run ends. Besides taking room, a cancelled run
// keeps its worker from computing or fetching the same key.
func (t *task) awaitsAbandoned(w *worker) bool {
	if len(w.abandoned.runs) == 0 || t.is(flagSeceded) {
		return false
	}

	return !t.restrictions.fitsBesideAbandoned(w) || slices.ContainsFunc(w.abandoned.runs, func(r abandonedRun) bool {
		isInput := func(e edge) bool { return e.task.key == r.Key }
		return !r.TimedOut && (r.Key == t.key || slices.ContainsFunc(t.dependencies, isInput))
	})
}

// moveFromAbandoned takes back the tasks that wait for w's abandoned runs, if another worker could run them. This does
// not depend on Config.WorkStealing, which is about speed.
func (s *stealing) moveFromAbandoned(w *worker) {
	for _, t := range w.processing {
		if t.is(flagStealing|flagShuffleOutput) || t.hasStarted() || !t.awaitsAbandoned(w) {
			continue
		}

		var thief *worker
		for other := range s.workers.search(workerQuery{restrictions: t.restrictions, level: levelFull, limit: maxComparedIdle, rotates: true}) {
			if s.canTake(other, t) && (thief == nil || other.expectedSlots()*thief.nthreads < thief.expectedSlots()*other.nthreads) {
				thief = other
			}
		}
		if thief == nil {
			continue
		}

		// Placement knows which workers have room, and waits for the first one. It does not know about keys, and releasing
		// a batch's task or a shuffle's barrier has side effects.
		if !t.restrictions.fitsBesideAbandoned(w) && t.item() == nil && !t.is(flagShuffleBarrier) {
			thief = nil
		}
		s.placement.updateExpectedTime(t)
		s.request(t, thief, t.expected.seconds(), t.expected.seconds())
		s.inFlight[t].leavesAbandoned = true
	}
}
