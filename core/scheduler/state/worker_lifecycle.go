package state

import (
	"fmt"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// A worker has two states, which change independently. Its Contact says whether the scheduler can reach it, and its
// Duty what it may be given. It gets new tasks only while it is Connected and Running. Only this file changes either.
//
// For example, a draining worker that loses its connection is Absent and still Draining. It keeps its tasks and
// results, and its drain (worker_drain.go) keeps waiting. Then one of four things happens:
//
//   - It resumes its stream. It is Connected, and the drain continues. If it has to register again instead, the old
//     registration is Lost, but its results and its drain pass to the new one.
//   - Retire.Timeout passes first. If the worker has the only copy of any result, the drain fails and the worker gets
//     its earlier duty back, although it is still Absent. Otherwise the drain succeeds, and the request that began
//     it closes the worker.
//   - Its grace period ends. It is Lost: its tasks run elsewhere and its results are dropped. If one of them was an
//     only copy, the drain fails and names it.
//   - Its nanny reports its exit. It has Exited, with the same consequences.
//
// A worker that began the drain itself, because it is being stopped, does not reconnect. It exits, and its Drain
// returns an error, or its Stop logs a warning, if it still has results.
//
// Package session watches the connections and the grace period, and reports changes with SetAbsent and RemoveWorker.

// Contact says whether the scheduler can reach a worker.
type Contact uint8

const (
	// Connected means that the worker's stream works, as far as is known.
	Connected Contact = iota

	// Absent means that its stream broke or its host is silent. It stays registered and keeps its tasks, results and
	// actors, but gets nothing new.
	Absent

	// Lost means that it was removed, but may still be running. If it returns, it needs a new registration.
	Lost

	// Exited means that it was removed, and is known to have stopped its tasks.
	Exited
)

// contactTransitions lists what may follow each contact, and why.
var contactTransitions = [...][]Contact{
	Connected: {
		Absent, // its stream broke, or its host stopped answering
		Lost,   // it exceeded its TTL, or cannot be given a grace period
		Exited, // it closed, or its nanny reported its exit
	},
	Absent: {
		Connected, // its stream continues, and no message was lost
		Lost,      // its grace period ended, or it registered again
		Exited,    // its nanny reported its exit, or another process has its address
	},
	Lost: {
		Exited, // its nanny's report arrived late
	},
	Exited: {},
}

// IsRegistered reports whether a worker with this contact is a member of the cluster.
func (c Contact) IsRegistered() bool { return c == Connected || c == Absent }

func (c Contact) String() string { return [...]string{"connected", "absent", "lost", "exited"}[c] }

// Duty says what a worker may be given. It follows from the worker's status, and from its part in a replacement.
type Duty uint8

const (
	// Starting means that the worker is still setting up its plugins. It gets nothing.
	Starting Duty = iota

	// Running means that it gets tasks and replicas. A cordon (worker_cordon.go) or a rest (batch_resting.go) is
	// only a preference of placement, and does not change that.
	Running

	// Paused means that it stays and keeps its results, but starts no tasks. It is short of memory, or it is a
	// successor that needs its memory for the results of the worker that it replaces.
	Paused

	// Draining means that it finishes its tasks and hands over its results, in order to leave.
	Draining

	// Leaving means that it is closing or has been removed. Nothing that it holds can be relied on.
	Leaving
)

// dutyTransitions lists what may follow each duty, and why.
var dutyTransitions = [...][]Duty{
	Starting: {
		Running, Paused, // it is ready
		Draining, Leaving,
	},
	Running: {
		Paused,   // it is short of memory
		Draining, // see Retire
		Leaving,  // it was asked to close, is closing by itself, or was removed
	},
	Paused: {
		Running, // it has room again, or its predecessor has left
		Draining, Leaving,
	},
	Draining: {
		Starting, Running, Paused, // the drain failed or was cancelled, so it has its earlier duty back
		Leaving,
	},
	Leaving: {},
}

func (d Duty) String() string {
	return [...]string{"starting", "running", "paused", "draining", "leaving"}[d]
}

// Dask's names for a worker's status, which are used on the wire.
const (
	statusInit     = "init"
	statusRunning  = "running"
	statusPaused   = "paused"
	statusRetiring = "closing_gracefully"
	statusClosed   = "closed"
)

// DutyOf returns the duty that a Dask status stands for.
func DutyOf(status string) Duty {
	switch status {
	case statusRunning:
		return Running
	case statusPaused:
		return Paused
	case statusRetiring:
		return Draining
	case "closing", statusClosed:
		return Leaving
	}
	return Starting
}

// lifecycle holds a worker's contact and duty.
type lifecycle struct {
	contact Contact // set by setContact
	duty    Duty    // set by updateDuty

	// status is what the worker last reported or setDraining assumed, whichever is later. It is kept for
	// display, and because a worker that is being replaced can be short of memory too.
	status string

	// requestedStatuses holds what setDraining has told the worker, oldest first, until the worker confirms it.
	requestedStatuses []string
}

// isRegistered reports whether w is a member of the cluster. Its address may belong to a later worker by now.
func (w *worker) isRegistered() bool { return w.contact.IsRegistered() }

// acceptsTasks reports whether w may be given tasks and replicas now.
func (w *worker) acceptsTasks() bool { return w.contact == Connected && w.duty == Running }

// isStaying reports whether the results on w count as safe: it has started, and is not about to leave.
func (w *worker) isStaying() bool { return w.duty == Running || w.duty == Paused }

// isShortOfMemory reports whether w has paused itself, whatever its duty is. A task that holds the GIL has the same effect.
func (w *worker) isShortOfMemory() bool { return w.status == statusPaused }

// describeLifecycle returns the state that keeps w from getting tasks, for explanations.
func (w *worker) describeLifecycle() string {
	switch {
	case w.contact == Absent:
		return "absent (the scheduler is waiting for it to reconnect)"
	case w.drain.replacement != noReplacement:
		return "being replaced"
	case w.drain.predecessor != nil:
		return "waiting for the worker that it replaces to leave"
	}
	return w.status
}

// setContact changes a worker's contact. The caller must call workersChanged.
func (p *placement) setContact(w *worker, next Contact) {
	if next == w.contact {
		return
	}
	if !slices.Contains(contactTransitions[w.contact], next) {
		p.output.Errors = append(p.output.Errors, Defect{What: fmt.Sprintf("worker %s is %v, and cannot become %v", w.address, w.contact, next)})
		return
	}

	w.contact = next
	if !w.isRegistered() {
		w.status = statusClosed
	}
	p.updateDuty(w)
}

// updateDuty must follow each change of a worker's status, drain.replacement or drain.predecessor. The caller must
// call workersChanged.
func (p *placement) updateDuty(w *worker) {
	w.duty = w.nextDuty()
	p.updateAvailability(w)
}

func (w *worker) nextDuty() Duty {
	switch duty := DutyOf(w.status); {
	case duty == Leaving:
		return Leaving
	case w.drain.replacement != noReplacement:
		return Draining
	case duty == Running && w.drain.predecessor != nil:
		return Paused
	default:
		return duty
	}
}

// mayTakeStatus reports whether a status is a change that dutyTransitions allows. For example, a worker that has
// begun to close must not return to service because a drain failed afterward.
func (w *worker) mayTakeStatus(status string) bool {
	from, to := DutyOf(w.status), DutyOf(status)
	return status != w.status && (from == to || slices.Contains(dutyTransitions[from], to))
}

// SetAbsent reports that contact with a worker was lost or restored. The caller decides when to remove it.
type SetAbsent struct {
	Address string
	Absent  bool
}

func (e SetAbsent) apply(m *Machine) {
	w := m.workers.byAddress[e.Address]
	if w == nil {
		return
	}

	next := Connected
	if e.Absent {
		next = Absent
	}
	m.placement.setContact(w, next)
	m.placement.workersChanged()

	if e.Absent { // others can fetch those replicas sooner
		m.replicas.cancelAll(slices.Clone(w.incoming))
	}
	m.operations.scheduleCheck()
}

// WorkerStatus reports a worker's new status, such as running, paused, closing_gracefully or closing.
type WorkerStatus struct {
	Address, Status, StimulusID string
}

func (e WorkerStatus) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	w := m.workers.byAddress[e.Address]
	if w == nil || w.isStaleStatusAck(e.Status) || !w.mayTakeStatus(e.Status) {
		return
	}

	// The worker paused or resumed before it read the instruction to drain. If it stayed, its own results would count as saved.
	if duty := DutyOf(e.Status); w.isRetiring() && duty != Draining && duty != Leaving && w.awaitsDrain() {
		w.drain.statusBefore = e.Status
		return
	}

	m.addStatusEvent(w, e.Status)
	w.status = e.Status
	w.lastSeen = m.event.now
	m.placement.updateDuty(w)
	m.placement.workersChanged()
	m.operations.scheduleCheck()
}

// awaitsDrain reports whether w's drain is in progress, or w has yet to confirm it.
func (w *worker) awaitsDrain() bool {
	return w.drain.operations > 0 || slices.Contains(w.requestedStatuses, statusRetiring)
}

// isStaleStatusAck reports whether status merely confirms an instruction that has since been superseded. If a drain
// is cancelled at once, the worker is told to retire and then to run, and its first answer must not undo the second.
func (w *worker) isStaleStatusAck(status string) bool {
	i := slices.Index(w.requestedStatuses, status)
	if i < 0 {
		return false
	}
	w.requestedStatuses = w.requestedStatuses[i+1:] // workers do not report a status they already have
	return len(w.requestedStatuses) > 0
}

// maxRequestedStatuses is the maximum number of unconfirmed status changes tracked per worker.
const maxRequestedStatuses = 10

// setDraining tells a worker that its drain begins or ends, and reports the change to the caller. A worker is never told
// to pause, since only it knows whether the reason still holds. Its earlier status is assumed until it answers.
func (p *placement) setDraining(w *worker, draining bool, stimulus string) {
	request, status := statusRunning, w.drain.statusBefore
	if draining {
		request = statusRetiring
		status = statusRetiring
	}
	if !w.mayTakeStatus(status) {
		return
	}

	p.event.stimulus = stimulus
	w.status = status
	p.updateDuty(w)

	if len(w.requestedStatuses) == maxRequestedStatuses {
		w.requestedStatuses = w.requestedStatuses[1:]
	}
	w.requestedStatuses = append(w.requestedStatuses, request)

	p.output.sendToWorker(w, &wire.WorkerStatusChange{Status: request, StimulusID: stimulus})
	p.output.StatusChanges = append(p.output.StatusChanges, WorkerStatus{Address: w.address, Status: status, StimulusID: stimulus})
	p.workersChanged()
}

// Duty returns the duty of the worker at an address, or Leaving if there is none.
func (m *Machine) Duty(address string) Duty {
	w := m.workers.byAddress[address]
	if w == nil {
		return Leaving
	}
	return w.duty
}
