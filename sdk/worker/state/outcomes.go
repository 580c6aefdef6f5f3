package state

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// maxUnsavedBytes is the size of unconfirmed outcomes at which no further batch task starts.
// It keeps a scheduler with a slow disk from exhausting the worker's memory, and keeps
// registrations far below the message size limit.
const maxUnsavedBytes = 64 << 20

// outcomes holds the outcomes of batch tasks until a scheduler confirms that it saved them.
type outcomes struct {
	last    uint64 // number of the latest outcome
	listed  uint64 // last at the time of the latest snapshot
	unsaved map[uint64]*wire.Outcome
	final   map[wire.BatchTask]*wire.Outcome // the unsaved outcomes that were not interrupted
	bytes   int
}

// newOutcomes starts numbering at an arbitrary point, so that a confirmation for an earlier
// worker with the same address matches nothing.
func newOutcomes(seed uint64) outcomes {
	return outcomes{last: seed >> 2, unsaved: map[uint64]*wire.Outcome{}, final: map[wire.BatchTask]*wire.Outcome{}}
}

func outcomeBytes(o *wire.Outcome) int { return 512 + cap(o.Stdout.Data) + cap(o.Stderr.Data) }

func (s *outcomes) add(o *wire.Outcome) {
	s.last++
	o.Number = s.last
	s.unsaved[o.Number] = o
	s.bytes += outcomeBytes(o)
	if !o.Interrupted {
		s.final[o.Task] = o
	}
}

func (s *outcomes) forget(numbers []uint64) {
	for _, n := range numbers {
		o := s.unsaved[n]
		if o == nil {
			continue
		}

		delete(s.unsaved, n)
		s.bytes -= outcomeBytes(o)
		if s.final[o.Task] == o {
			delete(s.final, o.Task)
		}
	}
}

// shouldDelay reports whether t must wait until the scheduler has saved some outcomes.
func (s *outcomes) shouldDelay(t *Task) bool { return s.bytes >= maxUnsavedBytes && t.Msg.Item != nil }

// UnsavedOutcomes returns the outcomes that no scheduler has confirmed, oldest first. A
// registration lists them along with the [Machine.Snapshot] taken at the same time.
func (m *Machine) UnsavedOutcomes() []*wire.Outcome {
	var all []*wire.Outcome
	for _, n := range slices.Sorted(maps.Keys(m.outcomes.unsaved)) {
		all = append(all, m.outcomes.unsaved[n])
	}
	return all
}

// UnlistedOutcomes returns the unconfirmed outcomes since the latest snapshot. They must
// be sent even if the other messages since then are dropped.
func (m *Machine) UnlistedOutcomes() (messages []wire.Msg) {
	for _, o := range m.UnsavedOutcomes() {
		if o.Number > m.outcomes.listed {
			messages = append(messages, o)
		}
	}
	return messages
}

// listOutcomes prepares a snapshot. It drops the finished batch tasks, because their
// outcomes say all that a scheduler needs to know.
func (m *Machine) listOutcomes() {
	m.outcomes.listed = m.outcomes.last

	var finished []*Task
	for t := range m.tasks.All() {
		if t.hasOutcome && (t.State == Memory || t.State == Error) {
			finished = append(finished, t)
		}
	}
	sortTasks(finished)

	for _, t := range finished {
		m.release(t)
	}
}

// finishBatchRun records the outcome of a finished run, and reports whether that
// completes t. If not, nobody is waiting for this run.
func (m *Machine) finishBatchRun(t *Task, e *Done, freed bool) bool {
	o := e.Outcome
	resumed := t.State == Resumed && t.next == Waiting && t.Msg.Item != nil && t.Msg.Item.Task == o.Task
	if o.Interrupted && (resumed || !freed) { // not cancelled by the user, so it runs again
		return false
	}
	m.outcomes.add(o)

	if resumed || t.State == Executing || t.State == LongRunning {
		t.foreign = false
		t.replacement = nil
		m.reportOutcome(t, o, e)
		return true
	}

	t.foreign = true // its key may have been assigned again, for another batch
	m.out.Send = append(m.out.Send, o)
	return false
}

// repeatOutcome answers a request for a batch task that has already run here, and reports
// whether it did. The request may have crossed the outcome after a reconnect.
func (m *Machine) repeatOutcome(t *Task, item *wire.BatchItem) bool {
	o := m.outcomes.final[item.Task]
	if o == nil || (t.State != Released && t.State != Memory && t.State != Error) {
		return false
	}

	if t.State == Memory {
		m.removeValue(t)
	}

	m.reportOutcome(t, o, nil)
	return true
}

// reportOutcome completes a batch task. Its error is only the status, because read-only
// users can see task errors.
func (m *Machine) reportOutcome(t *Task, o *wire.Outcome, e *Done) {
	if o.Status == "" {
		m.storeResult(t, &Done{Type: "nil"})
		report := m.sendFinished(t, e)
		report.Outcome = o
	} else {
		failure := &Failure{Text: o.Status, Exception: wire.StringOpaque(o.Status)}
		report := m.fail(t, failure, e)
		report.Outcome = o
	}
	t.hasOutcome = true
}
