package state

import (
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A job that is built again usually has new keys, so nothing says which of its tasks repeat the cancelled ones that are
// still running. Waiting for all of them would delay unrelated calls of the same function. The client is warned instead.
//
// Dask names a fused task after all of its functions, so tasks count as the same function if their prefixes share a word.

// minCancelledTime is how long a run must outlast its cancellation to be worth a warning. Programs drop the futures of
// short tasks all the time.
const minCancelledTime = 100 * time.Millisecond

// replacementTime is how long before a cancellation a submission counts as its replacement. In `futures = client.map(...)`,
// the new tasks are submitted before the old futures are released.
const replacementTime = 500 * time.Millisecond

// clientFunction identifies one client's tasks with the same prefix, or with the same word in it.
type clientFunction struct{ client, name string }

// submission is the latest graph that had tasks of a prefix.
type submission struct {
	client     string
	event      uint64
	generation int64 // which is also the wall time in nanoseconds
}

// replaces reports whether s has just taken the place of t, as opposed to being part of the same job.
func (s submission) replaces(t *task, wall time.Time) bool {
	isRecent := wall.Sub(time.Unix(0, s.generation)) < replacementTime
	return isRecent && s.client == t.lane.share.client && time.Duration(s.generation-t.generation) > replacementTime
}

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
	f := m.earlier.function(clientFunction{client: t.lane.share.client, name: t.prefix.name})
	f.runs++
	r.function = f
	r.ignoresUntil = m.event.count

	if last := t.prefix.lastSubmission; last.replaces(t, m.event.wall) {
		r.ignoresUntil = last.event - 1
		f.submitted = max(f.submitted, last.event)
	}
	m.cancelledRunContinues(r) // the task may have been waiting for an even earlier run on the same worker
}

// words returns the keys of a prefix in earlierRuns.functions.
func (id clientFunction) words() (words []clientFunction) {
	for word := range strings.SplitSeq(id.name, "-") {
		words = append(words, clientFunction{client: id.client, name: word})
	}
	return words
}

// function returns the entry of a prefix, and adds it if necessary.
func (e *earlierRuns) function(id clientFunction) *cancelledFunction {
	words := id.words()
	for _, f := range e.functions[words[0]] {
		if f.clientFunction == id {
			return f
		}
	}

	f := &cancelledFunction{clientFunction: id}
	for _, word := range words {
		e.functions[word] = append(e.functions[word], f)
	}
	return f
}

func (e *earlierRuns) forgetCancellation(r *earlierRun) {
	f := r.function
	if f == nil {
		return
	}

	f.runs--
	if f.runs > 0 {
		return
	}
	for _, word := range f.words() {
		e.functions[word] = slices.DeleteFunc(e.functions[word], func(other *cancelledFunction) bool { return other == f })
		if len(e.functions[word]) == 0 {
			delete(e.functions, word)
		}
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
	mayRerun := len(m.earlier.functions) > 0
	if mayRerun {
		m.runTransitions() // so that the tasks that wait for their own earlier runs are active
	}

	for _, t := range created {
		if t.prefix.lastSubmission.event == m.event.count {
			continue
		}

		t.prefix.lastSubmission = submission{client: client, event: m.event.count, generation: t.generation}
		if mayRerun {
			m.noteRerun(clientFunction{client: client, name: t.prefix.name})
		}
	}
}

func (m *Machine) noteRerun(id clientFunction) {
	for _, word := range id.words() {
		for _, f := range m.earlier.functions[word] {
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
		m.output.Reruns = append(m.output.Reruns, Rerun{Client: f.client, Function: f.name, Running: running})
	}
}
