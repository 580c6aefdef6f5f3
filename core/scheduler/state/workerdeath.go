package state

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

// workerDeath describes how a worker exited. The tasks it was processing may have killed
// it, so a task that is involved in too many deaths fails with Dask's KilledWorker error.
type workerDeath struct {
	failure.Death
	pid         int
	expected    bool           // stopped deliberately, or finished its work
	blamedTasks []wire.Key     // tasks that may have killed the worker
	running     []wire.Key     // tasks that had started, if the worker could tell; no others are blamed
	event       *history.Event // nil if the exit was expected
	tasks       string         // prefixes of the tasks it was processing
}

// mayBeCauseOf reports whether a task that the worker was processing may have killed it.
func (t *task) mayBeCauseOf(d *workerDeath) bool {
	return len(d.running) == 0 || slices.Contains(d.running, t.key)
}

func (w *worker) newDeath() *workerDeath {
	return &workerDeath{Death: failure.Death{
		WorkerDeath:    wire.WorkerDeath{Name: w.registration.Name, Address: w.address, Host: w.registration.Host},
		ReportExpected: w.exitIsReported(),
	}}
}

// setReport records a supervisor's exit report. The report is ignored if the scheduler
// removed the worker: the scheduler requested that exit, but the tasks may still be to
// blame.
func (d *workerDeath) setReport(e WorkerExit) {
	if d.Cause != "" {
		return
	}
	d.pid, d.expected, d.Reported, d.running = e.Pid, e.Expected, true, e.Running
	d.ExitCode, d.Signal, d.OutOfMemory, d.LastLog, d.Cause, d.Reason = e.ExitCode, e.Signal, e.OOM, e.LastLog, e.Cause, e.Reason
}

// programDeath describes the death of a program host whose worker is still alive.
func (w *worker) programDeath(d *wire.WorkerDeath) *failure.Death {
	death := &failure.Death{WorkerDeath: *d}
	death.Name, death.Address, death.Host, death.Reported = w.registration.Name, w.address, w.registration.Host, true
	return death
}

// exitIsReported reports whether a supervisor will send a WorkerExit for this worker.
// gdask supervisors do, but Dask nannies do not.
func (w *worker) exitIsReported() bool {
	return w.registration.Nanny != "" && (w.registration.GDaskNanny || !w.isDasks())
}

// taskLostWorker unassigns t from a lost worker so that it can run elsewhere. The task
// fails instead if too many workers have died while processing it.
func (m *Machine) taskLostWorker(t *task, w *worker, expected bool) {
	if !expected && t.mayBeCauseOf(w.death) {
		w.death.blamedTasks = append(w.death.blamedTasks, t.key)
		if m.blame(t, w, &w.death.Death) {
			m.addKilledRun(t, w, t.cause())
			t.recommended = noRecommendation // restarting its shuffle would otherwise retry it
			m.transition(t, Erred)           // immediately, before a dependent can restart it
			return
		}
	}
	m.removeProcessing(t)
	m.addAbandonedRun(t, w)
	m.toReleased(t)
}

// blame counts a death against t. If that exceeds the allowed failures, it sets the
// task's failure cause and returns true.
func (m *Machine) blame(t *task, w *worker, death *failure.Death) (failed bool) {
	t.suspicious++
	t.prefix.suspicious++
	x := t.rareFields()
	x.deaths = append(x.deaths, death)
	m.journal.amend(t)
	if int(t.suspicious) <= m.config.AllowedFailures {
		return false
	}
	t.setCause(failure.KilledWorker(t.key, x.deaths, int(t.suspicious), m.config.AllowedFailures, w.address))
	return true
}

// WorkerExit reports how a worker process exited, for use in KilledWorker errors. If
// Address is empty, the worker is identified by Pid.
type WorkerExit struct {
	Address  string
	Pid      int
	ExitCode int
	Signal   string
	OOM      bool
	LastLog  []string
	Expected bool   // stopped deliberately, or finished its work; no task is blamed
	Cause    string // why the supervisor killed the worker; empty if it did not
	Reason   string // reason given by the supervisor or cluster manager, such as failure.Frozen; may be empty
	// Running lists the tasks that had started. A worker that outlives its Python process
	// knows which they are and reports them before it exits.
	Running []wire.Key
}

// apply matches the report against lost workers and workers that are still connected. Any
// other report concerns a worker that never joined or that left cleanly, so no task was
// blamed.
func (e WorkerExit) apply(m *Machine) {
	for _, w := range slices.Backward(m.workers.lost) {
		// A second report about the same process is more complete than the first.
		if e.matches(w) && (!w.death.Reported || w.death.pid == e.Pid) {
			w.death.setReport(e)
			m.correctEndEvent(w, false)
			m.clearSuspicion(w)
			m.countSureExits()
			m.sendPendingErrors()
			return
		}
	}
	for _, w := range m.workers.list {
		if e.matches(w) {
			if w.death != nil && len(w.death.running) > 0 {
				return // the worker's own report is more detailed than the supervisor's
			}
			w.death = w.newDeath()
			w.death.setReport(e)
			return
		}
	}
}

// matches reports whether e refers to w. A supervisor may know only the PID of a worker
// that died early. If both are known, the address takes precedence, since the PID may
// belong to the worker's plugin.
func (e WorkerExit) matches(w *worker) bool {
	if e.Address == "" {
		return e.Pid != 0 && e.Pid == w.registration.Pid
	}
	return e.Address == w.address
}

// clearSuspicion withdraws the blame from a worker's tasks if its exit turns out to have
// been expected. Tasks that have already failed remain erred.
func (m *Machine) clearSuspicion(w *worker) {
	if !w.death.expected || w.death.OutOfMemory {
		return
	}
	for _, k := range w.death.blamedTasks {
		t := m.tasks.Get(k)
		if t == nil || t.state == Erred || t.rare == nil {
			continue
		}
		if i := slices.Index(t.rare.deaths, &w.death.Death); i >= 0 {
			t.rare.deaths = slices.Delete(t.rare.deaths, i, i+1)
			t.suspicious--
			t.prefix.acquitted++
			m.journal.amend(t)
		}
	}
	w.death.blamedTasks = nil
}
