package state

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

// Clients that send an environment salt their keys with it, but explicit keys can still collide.
// The first task keeps its key. The other is never created, and neither are its dependents. Their
// client holds futures for them, so the keys remain errors for that client until it releases them.

// rejection is why a client's key has no task. Keys that an admission plugin has rejected are kept in the same way.
type rejection struct {
	origin    wire.Key             // the rejected key itself, or one that it depends on; empty in the zero value
	admission *wire.AdmissionError // nil if another environment holds origin
}

// rejectConflicts returns e without the tasks whose keys belong to another environment, and without
// their dependents. It fails the keys that c wants among them.
func (m *Machine) rejectConflicts(c *client, e UpdateGraph, programs graphPrograms) UpdateGraph {
	python, _ := wire.ParsePythonProgram(programs.python)
	if python.Environment == "" && !m.placement.environments.anySent() && len(c.rejections) == 0 {
		return e
	}

	rejected := m.findConflicts(c, e.Tasks, python)
	if len(rejected) == 0 && len(c.rejections) == 0 {
		return e
	}

	m.rejectDependents(c, e.Tasks, rejected)
	e.Tasks = slices.DeleteFunc(slices.Clone(e.Tasks), func(d wire.TaskDef) bool { return rejected[d.Key].origin != "" })
	e.Keys = slices.DeleteFunc(slices.Clone(e.Keys), func(k wire.Key) bool {
		if why, ok := rejected[k]; ok {
			c.addRejection(k, why)
		}
		return m.reportRejection(c, k)
	})
	return e
}

// findConflicts returns the keys of defs that another environment holds.
func (m *Machine) findConflicts(c *client, defs []wire.TaskDef, python wire.PythonProgram) (rejected map[wire.Key]rejection) {
	for i := range defs {
		d := &defs[i]
		c.removeRejection(d.Key) // the holder may be gone

		t := m.tasks.Get(d.Key)
		if t == nil || t.restrictions == nil {
			continue
		}

		sent := ""
		if isPythonTask(d) {
			sent = python.Environment
		}
		if t.restrictions.sentID() == sent {
			continue
		}

		if rejected == nil {
			rejected = map[wire.Key]rejection{}
		}
		rejected[d.Key] = rejection{origin: d.Key}
	}

	if rejected == nil && len(c.rejections) > 0 {
		return map[wire.Key]rejection{}
	}
	return rejected
}

// rejectDependents adds the new tasks that depend on a rejected key, of this graph or an earlier one.
func (m *Machine) rejectDependents(c *client, defs []wire.TaskDef, rejected map[wire.Key]rejection) {
	dependents := map[wire.Key][]wire.Key{}
	for i := range defs {
		if t := m.tasks.Get(defs[i].Key); t == nil || !t.hasRunSpec() {
			for _, k := range defs[i].Dependencies {
				dependents[k] = append(dependents[k], defs[i].Key)
			}
		}
	}

	for k := range dependents {
		if why, ok := c.rejections[k]; ok {
			rejected[k] = why
		}
	}

	for stack := slices.Sorted(maps.Keys(rejected)); len(stack) > 0; {
		k := stack[len(stack)-1]
		stack = stack[:len(stack)-1]

		for _, dependent := range dependents[k] {
			if rejected[dependent].origin == "" {
				rejected[dependent] = rejected[k]
				stack = append(stack, dependent)
			}
		}
	}
}

// reportRejection sends c the error for a key that was rejected, and reports whether it was.
func (m *Machine) reportRejection(c *client, k wire.Key) bool {
	why, ok := c.rejections[k]
	if !ok {
		return false
	}

	cause := failure.KeyConflict(why.origin)
	if why.admission != nil {
		cause = failure.NotAdmitted(why.origin, why.admission)
	}
	m.output.sendToClient(c, cause.Message(k))
	return true
}

// addRejection records that c's key k has no task.
func (c *client) addRejection(k wire.Key, why rejection) {
	if c.rejections == nil {
		c.rejections = map[wire.Key]rejection{}
	}
	c.rejections[k] = why

	saved := record.KeyConflict{Client: c.id, Key: k, Origin: why.origin, Admission: why.admission}
	c.journal.add(record.KeyConflicts.Put(c.id+" "+string(k), saved))
}

// removeRejection lets c use k again.
func (c *client) removeRejection(k wire.Key) {
	if _, ok := c.rejections[k]; !ok {
		return
	}

	delete(c.rejections, k)
	c.journal.add(record.KeyConflicts.Delete(c.id + " " + string(k)))
}
