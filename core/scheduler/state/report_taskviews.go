package state

import (
	"cmp"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// This file describes tasks for Dask's scheduler plugins, which run before the machine has a task or after it has moved on.

// TaskView describes a task and its group at one moment. As in Dask, Nbytes is -1 while the size is unknown.
type TaskView struct {
	TaskInfo
	GroupInfo *GroupInfo
}

// TaskChange is a transition, and its task just afterward.
type TaskChange struct {
	From     State
	Stimulus string
	TaskView
}

// RecordChanges sets whether a TaskChange is kept for each transition. While it is, the caller must call TakeChanges.
func (m *Machine) RecordChanges(on bool) { m.records.recordsChanges = on }

// TakeChanges returns the changes since the previous call, oldest first. Unlike the transition log, it omits none.
func (m *Machine) TakeChanges() []*TaskChange {
	changes := m.records.changes
	m.records.changes = nil
	return changes
}

func (m *Machine) recordChange(t *task, from State) {
	info, _ := m.Task(t.key)
	info.Nbytes = t.nbytes
	m.records.changes = append(m.records.changes, &TaskChange{from, m.stimulusName(), TaskView{info, t.group.info()}})
}

// recordAssignment completes the latest change, since a task enters the processing state before it has a worker.
func (m *Machine) recordAssignment(t *task) {
	changes := m.records.changes
	if n := len(changes); n > 0 && changes[n-1].Key == t.key && changes[n-1].ProcessingOn == "" {
		changes[n-1].ProcessingOn = t.processingOn.address
		changes[n-1].RunID = t.runID
	}
}

// PreviewGraph returns the tasks that e would define, without their dependents, and the keys
// of the existing tasks that it refers to. It changes nothing.
func (m *Machine) PreviewGraph(now time.Time, e *UpdateGraph) (created []TaskView, existing []wire.Key) {
	priority, _ := m.graphPriority(m.clock.At(now), m.tasks.Get(e.SubmittingTask), e.FifoTimeout)
	seen := make(map[wire.Key]bool, len(e.Tasks))
	groups := map[string]*GroupInfo{}

	for i := range e.Tasks {
		d := &e.Tasks[i]
		t := m.tasks.Get(d.Key)
		if seen[d.Key] || (t != nil && (t.hasRunSpec() || t.state != Released)) {
			continue
		}
		seen[d.Key] = true

		name := d.Key.Group()
		if groups[name] == nil {
			groups[name] = cmp.Or(m.tasks.groups[name], &group{name: name, prefix: &prefix{}}).info()
		}
		if t == nil {
			groups[name].Counts[Released]++
		}

		info := TaskInfo{Key: d.Key, Group: name, Dependencies: d.Dependencies, Annotations: d.Annotations, Nbytes: -1}
		info.Priority = [3]float64{-d.Priority, priority, float64(d.Order)}
		info.Retries = d.Retries
		info.Actor = d.Actor
		info.TaskRestrictions = TaskRestrictions{Workers: d.Workers, AllowOther: d.AllowOther, Resources: d.Resources}
		created = append(created, TaskView{info, groups[name]})
	}

	addExisting := func(keys ...wire.Key) {
		for _, k := range keys {
			if !seen[k] && m.tasks.Get(k) != nil {
				seen[k] = true
				existing = append(existing, k)
			}
		}
	}

	addExisting(e.Keys...)
	for i := range e.Tasks {
		addExisting(e.Tasks[i].Key)
		addExisting(e.Tasks[i].Dependencies...)
	}
	return created, existing
}
