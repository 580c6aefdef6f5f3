package state

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

// workerDeath describes how a worker ended. The tasks that it was processing may have killed
// it. A task that was on too many such workers fails with Dask's KilledWorker.
type workerDeath struct {
	failure.Death
	pid         int
	expected    bool           // somebody stopped it, or its work was done
	blamedTasks []wire.Key     // tasks that may have killed the worker
	running     []wire.Key     // those that had begun, if the worker could tell; the others are innocent
	event       *history.Event // nil if the end was expected
	tasks       string         // the kinds of those that it had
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

// setReport adds what a supervisor has reported. If the scheduler has given the worker up, it has asked for that end itself, and
// the tasks may be to blame all the same.
func (d *workerDeath) setReport(e WorkerExit) {
	if d.Cause != "" {
		return
	}
	d.pid, d.expected, d.Reported, d.running = e.Pid, e.Expected, true, e.Running
	d.ExitCode, d.Signal, d.OutOfMemory, d.LastLog, d.Cause, d.Reason = e.ExitCode, e.Signal, e.OOM, e.LastLog, e.Cause, e.Reason
}

// programDeath describes the end of a program's process, whose worker lives.
func (w *worker) programDeath(d *wire.WorkerDeath) *failure.Death {
	death := &failure.Death{WorkerDeath: *d}
	death.Name, death.Address, death.Host, death.Reported = w.registration.Name, w.address, w.registration.Host, true
	return death
}

// exitIsReported reports whether a supervisor will send a WorkerExit for this worker.
// gdask's own supervisors do, Dask's nannies do not.
func (w *worker) exitIsReported() bool {
	return w.registration.Nanny != "" && (w.registration.GDaskNanny || !w.isDasks())
}

// taskLostWorker takes a task from a lost worker, so that another worker can run it. The
// task fails if too many workers have died while they were processing it.
func (m *Machine) taskLostWorker(t *task, w *worker, expected bool) {
	if !expected && t.mayBeCauseOf(w.death) {
		w.death.blamedTasks = append(w.death.blamedTasks, t.key)
		if m.blame(t, w, &w.death.Death) {
			m.addKilledRun(t, w, t.cause())
			t.recommended = noRecommendation // the restart of its shuffle would be a retry
			m.transition(t, Erred)           // at once, before a dependent can start it again
			return
		}
	}
	m.removeProcessing(t)
	m.addAbandonedRun(t, w)
	m.toReleased(t)
}

// blame counts a death that a task may have caused. It returns true, and sets the cause of the
// task's failure, when there were too many.
func (m *Machine) blame(t *task, w *worker, death *failure.Death) (failed bool) {
	t.suspicious++
	t.prefix.suspicious++
	x := t.rareFields()
	x.deaths = append(x.deaths, death)
	if int(t.suspicious) <= m.config.AllowedFailures {
		return false
	}
	t.setCause(failure.KilledWorker(t.key, x.deaths, int(t.suspicious), m.config.AllowedFailures, w.address))
	return true
}

// WorkerExit reports how a worker process ended, for the text of KilledWorker errors. If
// Address is empty, Pid identifies the worker.
type WorkerExit struct {
	Address  string
	Pid      int
	ExitCode int
	Signal   string
	OOM      bool
	LastLog  []string
	Expected bool   // somebody stopped it, or its work was done; no task is blamed
	Cause    string // why its supervisor has killed it; "" when it has not
	Reason   string // of the supervisor or cluster manager, such as failure.Frozen; "" if it gives none
	// Running are the tasks that had begun. A worker that outlives its Python process knows them, and reports before it ends.
	Running []wire.Key
}

// apply looks for the worker among the lost ones and those that are still connected. Other
// reports concern workers that never joined or left as expected, for which no task is
// blamed.
func (e WorkerExit) apply(m *Machine) {
	for _, w := range slices.Backward(m.workers.lost) {
		// the second report about the same process knows more than the first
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
				return // the worker has known more than its supervisor
			}
			w.death = w.newDeath()
			w.death.setReport(e)
			return
		}
	}
}

// matches reports whether e is about w. A supervisor may not know the address of a worker
// that died early, only its process. If both are known the address decides, since the
// process may be that of the worker's plugin.
func (e WorkerExit) matches(w *worker) bool {
	if e.Address == "" {
		return e.Pid != 0 && e.Pid == w.registration.Pid
	}
	return e.Address == w.address
}

// clearSuspicion no longer blames tasks for the end of a worker if the report says that it
// was expected. A task that has failed already stays erred.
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
			t.prefix.suspicious--
		}
	}
	w.death.blamedTasks = nil
}
