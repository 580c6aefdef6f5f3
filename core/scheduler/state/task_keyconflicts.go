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

// rejectConflicts returns e without the tasks whose keys belong to another environment, and without
// their dependents. It fails the keys that c wants among them.
func (m *Machine) rejectConflicts(c *client, e UpdateGraph, programs graphPrograms) UpdateGraph {
	python, _ := wire.ParsePythonProgram(programs.python)
	if python.Environment == "" && !m.placement.environments.anySent() && len(c.conflicts) == 0 {
		return e
	}

	rejected := m.findConflicts(c, e.Tasks, python)
	if len(rejected) == 0 && len(c.conflicts) == 0 {
		return e
	}

	m.rejectDependents(c, e.Tasks, rejected)
	e.Tasks = slices.DeleteFunc(slices.Clone(e.Tasks), func(d wire.TaskDef) bool { return rejected[d.Key] != "" })
	e.Keys = slices.DeleteFunc(slices.Clone(e.Keys), func(k wire.Key) bool {
		if origin := rejected[k]; origin != "" {
			c.addConflict(k, origin)
		}
		return m.reportConflict(c, k)
	})
	return e
}

// findConflicts returns the keys of defs that another environment holds, each mapped to itself.
func (m *Machine) findConflicts(c *client, defs []wire.TaskDef, python wire.PythonProgram) (rejected map[wire.Key]wire.Key) {
	for i := range defs {
		d := &defs[i]
		c.removeConflict(d.Key) // the holder may be gone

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
			rejected = map[wire.Key]wire.Key{}
		}
		rejected[d.Key] = d.Key
	}

	if rejected == nil && len(c.conflicts) > 0 {
		return map[wire.Key]wire.Key{}
	}
	return rejected
}

// rejectDependents adds the new tasks that depend on a rejected key, of this graph or an earlier one.
func (m *Machine) rejectDependents(c *client, defs []wire.TaskDef, rejected map[wire.Key]wire.Key) {
	dependents := map[wire.Key][]wire.Key{}
	for i := range defs {
		if t := m.tasks.Get(defs[i].Key); t == nil || !t.hasRunSpec() {
			for _, k := range defs[i].Dependencies {
				dependents[k] = append(dependents[k], defs[i].Key)
			}
		}
	}

	for k := range dependents {
		if origin := c.conflicts[k]; origin != "" {
			rejected[k] = origin
		}
	}

	for stack := slices.Sorted(maps.Keys(rejected)); len(stack) > 0; {
		k := stack[len(stack)-1]
		stack = stack[:len(stack)-1]

		for _, dependent := range dependents[k] {
			if rejected[dependent] == "" {
				rejected[dependent] = rejected[k]
				stack = append(stack, dependent)
			}
		}
	}
}

// reportConflict sends c the error for a key that was rejected, and reports whether it was.
func (m *Machine) reportConflict(c *client, k wire.Key) bool {
	if len(c.conflicts) == 0 || c.conflicts[k] == "" {
		return false
	}
	m.output.sendToClient(c, failure.KeyConflict(c.conflicts[k]).Message(k))
	return true
}

// addConflict records that c's key k was rejected because another environment holds the key origin.
func (c *client) addConflict(k, origin wire.Key) {
	if c.conflicts == nil {
		c.conflicts = map[wire.Key]wire.Key{}
	}
	c.conflicts[k] = origin
	c.journal.add(record.KeyConflicts.Put(c.id+" "+string(k), record.KeyConflict{Client: c.id, Key: k, Origin: origin}))
}

// removeConflict lets c use k again.
func (c *client) removeConflict(k wire.Key) {
	if len(c.conflicts) == 0 || c.conflicts[k] == "" {
		return
	}

	delete(c.conflicts, k)
	c.journal.add(record.KeyConflicts.Delete(c.id + " " + string(k)))
}
