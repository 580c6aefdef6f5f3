package state

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// A client that loads an edit moves to a new environment. Its earlier tasks keep theirs, since each graph names its
// own. Its idle workers follow it without waiting for demand, so that they all start their imports at the same time,
// and Client.run reaches as many as before.

// moveClient records that c is about to leave its environment for another.
func (m *Machine) moveClient(c *client, to wire.PythonProgram) {
	if c.pythonProgram == "" || c.python.Binding() == to.Binding() {
		return
	}

	ix := &m.placement.environments
	ix.get(c.python.Binding()).leftBy = c.id
	ix.get(to.Binding()).leftBy = ""
	ix.changed = true

	// A task's client only follows its worker.
	if !c.inTask {
		ix.edits++
		ix.get(to.Binding()).edit = ix.edits
		ix.get(to.Binding()).editor = c.id
		ix.get(c.python.Binding()).editor = c.id
	}
}

// followers returns the workers that should follow a client now, with their new environments.
func (m *Machine) followers() map[*worker]*environment {
	ix := &m.placement.environments
	targets := map[string]*environment{} // by binding
	for id, e := range ix.byID {
		if c := m.clients.byID[e.leftBy]; c != nil && e.leftBy != "" && !m.hasClients(id) {
			targets[id] = ix.byID[c.python.Binding()]
		}
	}
	if len(targets) == 0 {
		return nil
	}

	// Unfinished work may need any of its environment's workers, which would then have to switch back.
	for _, rs := range m.placement.restrictions {
		if rs.environment != nil && rs.queue.length+rs.unrunnable > 0 {
			delete(targets, rs.environment.id)
		}
	}
	for _, w := range m.workers.list {
		if slices.ContainsFunc(w.processing, (*task).usesPython) || m.placement.servesRequest(w) {
			delete(targets, w.registration.Binding)
		}
	}

	followers := map[*worker]*environment{}
	for _, w := range m.workers.list {
		to := targets[w.registration.Binding]
		isFree := w.acceptsTasks() && len(w.processing) == 0 && !w.python.switching.requested()
		if to != nil && isFree && m.obstacleTo(w, to) == "" && to.refusals[w.lineageID()] == "" && !m.isDownloadStuck(w, to) {
			followers[w] = to
		}
	}
	return followers
}

func (t *task) usesPython() bool { return t.restrictions.environment != nil }

// awaitsFollowers reports whether workers are still on their way to e, so that a request should wait for them.
func (m *Machine) awaitsFollowers(e *environment) bool {
	ix := &m.placement.environments
	isFollowing := func(s *environmentSwitch) bool {
		from := ix.byID[s.from]
		return s.to == e && s.requested() && from != nil && from.leftBy != ""
	}

	// A successor installs the environment's plugins and files while it starts, and a function must not overtake them.
	isStarting := func(w *worker) bool {
		return w.duty == Starting && w.contact == Connected && w.registration.Binding == e.id && len(w.python.formerNames) > 0
	}

	return slices.ContainsFunc(ix.switches, isFollowing) || slices.ContainsFunc(m.workers.list, isStarting) ||
		slices.Contains(slices.Collect(maps.Values(m.followers())), e)
}

// UsesEnvironment reports whether a task, request, worker or client has used a binding since the last tick.
func (m *Machine) UsesEnvironment(binding string) bool {
	return m.placement.environments.byID[binding] != nil
}

// TaskNames returns the sorted names of the Python tasks that belong to the given bindings; see [wire.Key.Name].
func (m *Machine) TaskNames(bindings []string) []string {
	selected := map[*environment]bool{}
	for _, id := range bindings {
		if e := m.placement.environments.byID[id]; e != nil && e.users > 0 {
			selected[e] = true
		}
	}

	names := map[string]bool{}
	if len(selected) > 0 {
		for t := range m.tasks.All() {
			if t.restrictions != nil && selected[t.restrictions.environment] {
				names[t.key.Name()] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}
