package state

import "github.com/gdask/gdask/sdk/wire"

// This file keeps what admission plugins are told about a task that submits a graph. Lineages and principals are
// opaque here; package admitter makes them.

// ParentTask is what was recorded about a task when it was submitted.
type ParentTask struct {
	Lineage     string
	Annotations wire.Opaque
}

// ParentTask returns the task that a graph names as its submitter, if the graph's connection has the principal of that
// task's worker. Otherwise any client could act as another user by naming one of their tasks.
func (m *Machine) ParentTask(k wire.Key, principal string) (_ ParentTask, ok bool) {
	t := m.tasks.Get(k)
	if t == nil || !m.runsAs(t, principal) {
		return ParentTask{}, false
	}
	if t.rare == nil {
		return ParentTask{}, true
	}
	return ParentTask{Lineage: t.rare.lineage, Annotations: t.rare.annotations}, true
}

// runsAs reports whether the worker that runs t, or ran it last, has the principal.
func (m *Machine) runsAs(t *task, principal string) bool {
	switch {
	case t.processingOn != nil:
		return t.processingOn.registration.Principal == principal
	case t.rare == nil:
		return false
	case t.rare.actorHome != nil:
		return t.rare.actorHome.registration.Principal == principal
	case t.rare.lastPrincipal != "": // the task's outcome can overtake its graph, which is on another connection
		return t.rare.lastPrincipal == principal
	case t.is(flagRecovering):
		// After a restart, the task's client can return before its worker, and the journal does not say which that is.
		for _, w := range m.workers.awaited {
			if w.Principal == principal {
				return true
			}
		}
	}
	return false
}

// setLineage allocates nothing in a cluster without admission plugins, where lineages are empty.
func (t *task) setLineage(lineage string) {
	if lineage != "" {
		t.rareFields().lineage = lineage
	}
}
