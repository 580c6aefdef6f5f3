package state

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

// A key that the user has named can be submitted for two different calls, or from two sent environments.
// The first task keeps its key. The other is never created, and neither are its dependents. Their
// client holds futures for them, so the keys remain errors for that client until it releases them.

// rejection is why a client's key has no task. Keys that an admission plugin has rejected are kept in the same way.
type rejection struct {
	origin      wire.Key             // the rejected key itself, or one that it depends on; empty in the zero value
	admission   *wire.AdmissionError // nil if another task holds origin
	isOtherCall bool                 // that task is a different call; otherwise it belongs to another environment
}

// rejectConflicts returns e without the tasks whose keys belong to another environment or call, and without
// their dependents. It fails the keys that c wants among them.
func (m *Machine) rejectConflicts(c *client, e UpdateGraph, programs graphPrograms) UpdateGraph {
	python, _ := wire.ParsePythonProgram(programs.python)
	if python.Environment == "" && !m.placement.environments.anySent() && len(c.rejections) == 0 && !hasNamedKey(e.Tasks) {
		return e
	}

	rejected := m.findConflicts(c, e.Tasks, programs, python.Environment)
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

func hasNamedKey(defs []wire.TaskDef) bool {
	for i := range defs {
		if len(defs[i].CallDigests) > 0 {
			return true
		}
	}
	return false
}

// findConflicts returns the keys of defs that another environment or call holds.
func (m *Machine) findConflicts(c *client, defs []wire.TaskDef, programs graphPrograms, environment string) (rejected map[wire.Key]rejection) {
	for i := range defs {
		d := &defs[i]
		c.removeRejection(d.Key) // the holder may be gone

		t := m.tasks.Get(d.Key)
		if t == nil || t.restrictions == nil {
			continue
		}

		sent := ""
		if isPythonTask(d) {
			sent = environment
		}
		isSameEnvironment := t.restrictions.sentID() == sent
		if isSameEnvironment && !t.isOtherCall(d, programs.of(d)) {
			continue
		}

		if rejected == nil {
			rejected = map[wire.Key]rejection{}
		}
		rejected[d.Key] = rejection{origin: d.Key, isOtherCall: isSameEnvironment}
	}

	if rejected == nil && len(c.rejections) > 0 {
		return map[wire.Key]rejection{}
	}
	return rejected
}

// isOtherCall reports whether d is known to be a different call than t.
func (t *task) isOtherCall(d *wire.TaskDef, program string) bool {
	if t.rare == nil || len(t.rare.callDigests) == 0 || len(d.CallDigests) == 0 {
		return false
	}

	// Python versions share results, but their digests of one function differ.
	if isPythonTask(d) && t.usesPython() && t.restrictions.program != program {
		return false
	}
	return !slices.ContainsFunc(d.CallDigests, func(digest int64) bool { return slices.Contains(t.rare.callDigests, digest) })
}

// rejectDependents adds the tasks that depend on a rejected key, of this graph or an earlier one.
func (m *Machine) rejectDependents(c *client, defs []wire.TaskDef, rejected map[wire.Key]rejection) {
	// An existing task with such a key has the result for the other call's input.
	includesExisting := false
	for _, why := range rejected {
		includesExisting = includesExisting || why.isOtherCall
	}

	dependents := map[wire.Key][]wire.Key{}
	for i := range defs {
		if t := m.tasks.Get(defs[i].Key); t == nil || !t.hasRunSpec() || includesExisting {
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
	} else if why.isOtherCall {
		cause = failure.KeyOfOtherCall(why.origin)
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

	saved := record.KeyConflict{Client: c.id, Key: k, Origin: why.origin, Admission: why.admission, OtherCall: why.isOtherCall}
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
