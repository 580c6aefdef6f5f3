package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A run is abandoned if it continues although its task was cancelled or has timed out. The scheduler has then forgotten
// it, and would take its thread for free, so the worker reports such runs until they end.

// abandonedReportDelay leaves out the many cancelled runs that end by themselves.
const abandonedReportDelay = 100 * time.Millisecond

// abandonedRuns tracks the runs that have been abandoned and have not ended.
type abandonedRuns struct {
	runs       []*abandonedRun
	isReported bool                // the scheduler understands the reports; set by SetReportAbandoned
	reported   []wire.AbandonedRun // what it was last told
	hasTimer   bool                // a reportAbandoned event is pending

	// An interrupt can leave the state of Python modules half changed.
	firstInterrupted wire.Key // set when the scheduler releases the interrupts
	isReplaced       bool     // the scheduler replaces such a worker, which holds them until then; set by SetReplaceInterrupted
	reportedTaint    wire.Key // what it was last told
}

type abandonedRun struct {
	key         wire.Key
	task        *Task    // the cancelled task; nil once the run has timed out
	overdue     *Overdue // set instead of task
	since       int64    // when it was interrupted, or else abandoned
	interrupted bool
	isPython    bool
	isCommand   bool // cancelling it kills its processes, so it needs no interrupt
	isDue       bool // it has outlasted abandonedReportDelay

	// These are set by mustAskScheduler, while the run's interrupt is held.
	returned map[wire.Key]bool // the tasks that were given back since its report
	isKnown  bool              // one of them was assigned again, so the scheduler has seen that report
}

// reportAbandoned is the event that ends abandonedReportDelay.
type reportAbandoned struct{}

// SetReplaceInterrupted controls whether Python functions get their interrupts only when the scheduler releases them.
func (m *Machine) SetReplaceInterrupted(on bool) { m.abandoned.isReplaced = on }

// TaintedBy returns the task whose interrupt has taken the worker out of service, or "".
func (m *Machine) TaintedBy() wire.Key {
	if !m.abandoned.isReplaced {
		return ""
	}
	return m.abandoned.firstInterrupted
}

// HoldsInterrupts reports whether Python functions must not get the interrupts of timeouts and Output.Interrupt yet.
func (m *Machine) HoldsInterrupts() bool {
	return m.abandoned.isReplaced && m.abandoned.firstInterrupted == ""
}

func (m *Machine) isHeld(r *abandonedRun) bool {
	return r.interrupted && r.isPython && m.HoldsInterrupts()
}

// returnIfTainted gives a ready task back to the scheduler if it must not run in this process, and reports whether it did.
// The scheduler learns of the taint only afterward.
func (m *Machine) returnIfTainted(t *Task) bool {
	if t.Msg.Runtime != "python" || (m.TaintedBy() == "" && !m.mustAskScheduler(t)) {
		return false
	}

	m.out.Send = append(m.out.Send, &wire.Reschedule{Key: t.Key})
	m.release(t)
	return true
}

// mustAskScheduler reports whether the scheduler may have assigned t without knowing of a held interrupt, and reports that run
// if so. A task that is submitted right after an interrupt would otherwise see what the run has left half done.
func (m *Machine) mustAskScheduler(t *Task) (must bool) {
	for _, r := range m.abandoned.runs {
		r.isKnown = r.isKnown || r.returned[t.Key]
		if r.isKnown || !m.isHeld(r) || !m.abandoned.isReported {
			r.returned = nil
			continue
		}

		if r.returned == nil {
			r.returned = map[wire.Key]bool{}
		}
		r.returned[t.Key] = true
		r.isDue = true
		must = true
	}

	if must {
		m.sendAbandoned()
	}
	return must
}

// SetReportAbandoned controls whether the machine sends [wire.AbandonedRuns]. It must be called for each new stream.
func (m *Machine) SetReportAbandoned(on bool) {
	m.abandoned.isReported = on
	m.abandoned.reported = nil
	m.abandoned.reportedTaint = ""
}

// ReportAbandonedNow skips the delay of the next report, for a caller who is about to act on those runs.
func (m *Machine) ReportAbandonedNow() {
	for _, r := range m.abandoned.runs {
		r.isDue = true
	}
}

// AbandonedKeys returns the keys of the abandoned runs. A registration lists them, since the scheduler could otherwise
// start a retry before the first report arrives.
func (m *Machine) AbandonedKeys() (keys []wire.Key) {
	for _, r := range m.abandoned.runs {
		keys = append(keys, r.key)
	}
	return keys
}

// TakeAbandonedReport returns the report that a new stream starts with, if there is anything to report.
func (m *Machine) TakeAbandonedReport() (report []wire.Msg) {
	undrained := m.out.Send
	m.out.Send = nil
	m.sendAbandoned()

	report = m.out.Send
	m.out.Send = undrained
	return report
}

// reportRunsOf lists the abandoned runs of a key without the usual delay.
func (m *Machine) reportRunsOf(k wire.Key) {
	for _, r := range m.abandoned.runs {
		r.isDue = r.isDue || r.key == k
	}
	m.sendAbandoned()
}

// HasInterruptedRuns reports whether a run continues although it was told to stop.
func (m *Machine) HasInterruptedRuns() bool {
	return slices.ContainsFunc(m.abandoned.runs, func(r *abandonedRun) bool { return r.interrupted })
}

// abandonedRunOf returns the entry for the current run of t, adding it if necessary.
func (m *Machine) abandonedRunOf(t *Task) *abandonedRun {
	if t.State == Cancelled || t.State == Resumed {
		i := slices.IndexFunc(m.abandoned.runs, func(r *abandonedRun) bool { return r.task == t })
		return m.abandoned.runs[i]
	}

	r := &abandonedRun{key: t.Key, task: t, since: m.now, isPython: t.Msg.Runtime == "python", isCommand: t.Msg.Runtime == "command"}
	m.abandoned.runs = append(m.abandoned.runs, r)
	return r
}

func (a *abandonedRuns) remove(hasEnded func(*abandonedRun) bool) {
	a.runs = slices.DeleteFunc(a.runs, hasEnded)
}

// isWantedAgain reports whether the task was assigned again, and will take the result of this run.
func (r *abandonedRun) isWantedAgain() bool {
	t := r.task
	return t != nil && t.State == Resumed && t.next == Waiting && !t.foreign
}

// awaitsAbandonedRun reports whether t was assigned again, and cannot start until its previous run ends.
func (t *Task) awaitsAbandonedRun() bool {
	return t.State == Resumed && t.Running() && t.next == Waiting && t.foreign && t.replacement == nil && t.Msg.Item == nil
}

// interrupt handles [wire.InterruptRuns].
func (m *Machine) interrupt(e *wire.InterruptRuns) {
	for _, r := range m.abandoned.runs {
		if r.interrupted || r.isCommand || r.isWantedAgain() || !slices.Contains(e.Keys, r.key) {
			continue
		}

		r.interrupted = true
		r.since = m.now
		if r.task != nil {
			r.task.foreign = true // a function that catches the interrupt may return a partial result
			m.out.Interrupt = append(m.out.Interrupt, r.key)
		}
	}

	// The runs may have finished meanwhile, which leaves the process intact.
	if i := slices.IndexFunc(m.abandoned.runs, m.isHeld); i >= 0 && e.Release {
		for _, r := range m.abandoned.runs {
			if m.isHeld(r) {
				r.since = m.now
			}
		}
		m.abandoned.firstInterrupted = m.abandoned.runs[i].key
		m.sendAbandoned() // ahead of the tasks that it returns
	}
}

// sendAbandoned tells the scheduler of any change in the abandoned runs.
func (m *Machine) sendAbandoned() {
	a := &m.abandoned
	isNewlyTainted := m.TaintedBy() != a.reportedTaint
	if !a.isReported || (len(a.runs)+len(a.reported) == 0 && !isNewlyTainted) {
		return
	}

	var runs []wire.AbandonedRun
	for _, r := range a.runs {
		delay := abandonedReportDelay - time.Duration(m.now-r.since)
		r.isDue = r.isDue || delay <= 0 || isNewlyTainted // the replacement must wait for it

		switch {
		case r.isWantedAgain():
		case r.isDue:
			run := r.describe(m.now)
			run.Held = m.isHeld(r)
			runs = append(runs, run)
		case !a.hasTimer:
			a.hasTimer = true
			m.out.Timers = append(m.out.Timers, Timer{After: delay, Event: reportAbandoned{}})
		}
	}

	isSame := func(x, y wire.AbandonedRun) bool {
		return x.Key == y.Key && x.Threads == y.Threads && len(x.Resources) == len(y.Resources) &&
			x.TimedOut == y.TimedOut && x.Interrupted == y.Interrupted && x.Held == y.Held && x.Seconds >= y.Seconds
	}
	if isNewlyTainted || !slices.EqualFunc(runs, a.reported, isSame) {
		a.reported = runs
		a.reportedTaint = m.TaintedBy()
		m.out.Send = append(m.out.Send, &wire.AbandonedRuns{Runs: runs, TaintedBy: a.reportedTaint})
	}
}

func (r *abandonedRun) describe(now int64) wire.AbandonedRun {
	held := r.overdue
	if t := r.task; t != nil {
		held = &Overdue{hasSlot: t.hasSlot, extraSlots: t.extraSlots, usedResources: t.usedResources}
	}

	run := wire.AbandonedRun{
		Key:         r.key,
		Resources:   held.usedResources,
		Seconds:     time.Duration(now - r.since).Seconds(),
		TimedOut:    r.overdue != nil,
		Interrupted: r.interrupted,
	}
	if held.hasSlot {
		run.Threads = 1 + int(held.extraSlots)
	}
	return run
}
