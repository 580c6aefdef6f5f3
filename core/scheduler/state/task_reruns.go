package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A job that is built again usually has new keys, so nothing says which of its tasks repeat the cancelled ones that are
// still running. Waiting for all of them would delay unrelated calls of the same function. The client is warned instead.

// minCancelledTime is how long a run must outlast its cancellation to be worth a warning. Programs drop the futures of
// short tasks all the time.
const minCancelledTime = 100 * time.Millisecond

// clientFunction identifies one client's tasks with the same prefix.
type clientFunction struct{ client, prefix string }

// cancelledFunction exists while such tasks have cancelled runs.
type cancelledFunction struct {
	clientFunction
	runs        int           // number of earlier runs that refer to it
	unmentioned []*earlierRun // those that their workers have listed, and that no warning has named
	submitted   uint64        // the number of the last event that submitted another of its tasks
}

// Rerun tells a client that it has submitted tasks of a function whose cancelled tasks are still running.
type Rerun struct {
	Client, Function string
	Running          []wire.Key
}

func (m *Machine) noteCancellation(r *earlierRun, t *task) {
	id := clientFunction{client: t.lane.share.client, prefix: t.prefix.name}
	f := m.earlier.functions[id]
	if f == nil {
		f = &cancelledFunction{clientFunction: id}
		m.earlier.functions[id] = f
	}

	f.runs++
	r.function = f
	r.ignoresUntil = m.event.count
	m.cancelledRunContinues(r) // the task may have been waiting for an even earlier run on the same worker
}

func (e *earlierRuns) forgetCancellation(r *earlierRun) {
	f := r.function
	if f == nil {
		return
	}

	f.runs--
	if f.runs == 0 {
		delete(e.functions, f.clientFunction)
	}
}

// cancelledRunContinues handles a run that its worker may have listed. The next submission may have overtaken the list.
func (m *Machine) cancelledRunContinues(r *earlierRun) {
	f := r.function
	if f == nil || r.listed() == nil {
		return
	}

	f.unmentioned = slices.DeleteFunc(f.unmentioned, func(other *earlierRun) bool { return other.isOver || other == r })
	f.unmentioned = append(f.unmentioned, r)
	m.warnOfRerun(f)
}

// noteSubmitted looks for reruns among a client's new tasks.
func (m *Machine) noteSubmitted(client string, created []*task) {
	if len(m.earlier.functions) == 0 {
		return
	}

	m.runTransitions() // so that the tasks that wait for their own earlier runs are active
	for _, t := range created {
		if !t.state.active() {
			continue
		}

		f := m.earlier.functions[clientFunction{client: client, prefix: t.prefix.name}]
		if f != nil && f.submitted != m.event.count {
			f.submitted = m.event.count
			m.warnOfRerun(f)
		}
	}
}

// checkReruns is called on every tick, for the runs that were too recent when their function was submitted again.
func (m *Machine) checkReruns() {
	checked := map[*cancelledFunction]bool{}
	for _, r := range m.earlier.list {
		if f := r.function; f != nil && len(f.unmentioned) > 0 && !checked[f] {
			checked[f] = true
			m.warnOfRerun(f)
		}
	}
}

// warnOfRerun names the runs that were cancelled before f's last submission, unless a task of their own key waits for them.
func (m *Machine) warnOfRerun(f *cancelledFunction) {
	var running []wire.Key
	f.unmentioned = slices.DeleteFunc(f.unmentioned, func(r *earlierRun) bool {
		if r.isOver || r.listed() == nil {
			return true
		}
		if t := m.tasks.Get(r.key); t != nil && t.state.active() {
			r.ignoresUntil = m.event.count
		}
		if f.submitted <= r.ignoresUntil || m.event.now.Sub(r.listed().since) < minCancelledTime {
			return false
		}

		running = append(running, r.key)
		return true
	})

	if len(running) > 0 {
		m.output.Reruns = append(m.output.Reruns, Rerun{Client: f.client, Function: f.prefix, Running: running})
	}
}
