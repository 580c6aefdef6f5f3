package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// This file tells clients what the replacements of worker_stuck.go wait for, and what they cost.

// warnOfObstacle tells the clients that wait for w's replacement why it does not happen.
func (m *Machine) warnOfObstacle(w *worker, obstacle string) {
	if w.isTainted() {
		m.warnPythonClients(nil, fmt.Sprintf("worker %s runs no more tasks after task %s was interrupted there "+
			"(scheduler.replace-after-interrupt), but it stays because %s", w.registration.Name, w.abandoned.taintedBy.Short(), obstacle))
	}

	for _, r := range w.abandoned.runs {
		if !m.isStuck(r) && !r.Held {
			continue
		}

		text := fmt.Sprintf("task %s did not stop and is still running on worker %s, because %s",
			r.Key.Short(), w.registration.Name, obstacle)
		if r.Held {
			text = fmt.Sprintf("task %s is still running on worker %s: an interrupt could damage that process for later tasks, "+
				"and the worker must stay because %s", r.Key.Short(), w.registration.Name, obstacle)
		}
		if r.Held && r.TimedOut { // the scheduler has forgotten whose task it was
			m.warnPythonClients(nil, text)
		}
		for _, i := range w.abandoned.interrupters {
			if slices.Contains(i.keys, r.Key) {
				m.warnClient(i.client, text)
			}
		}
	}
}

// warnOfCancelledRuns says that a switch of environments waits for its worker's cancelled runs, or cuts them off.
func (m *Machine) warnOfCancelledRuns(s *environmentSwitch, waits bool) {
	w := s.worker
	for _, r := range w.abandoned.runs {
		switch {
		case r.Interrupted || r.TimedOut:
		case waits:
			m.warnPythonClients(s.to, fmt.Sprintf("worker %s must be replaced to run your tasks, but first gives the cancelled task %s "+
				"a minute to finish; to stop it now, run `gdask interrupt --cancelled %s`", w.registration.Name, r.Key.Short(), r.Key.Prefix()))
		default: // the scheduler has forgotten whose task it was
			m.warnPythonClients(nil, fmt.Sprintf("the cancelled task %s is cut off, since worker %s is replaced for an edit or another "+
				"environment; any file that it was writing is incomplete", r.Key.Short(), w.registration.Name))
		}
	}
}

// warnPythonClients warns the Python programs that use an environment, or all of them if it is nil.
func (m *Machine) warnPythonClients(e *environment, text string) {
	for _, id := range slices.Sorted(maps.Keys(m.clients.byID)) {
		c := m.clients.byID[id]
		if !c.inTask && c.python.Version != "" && (e == nil || cmp.Or(c.python.Environment, wire.OwnEnvironment) == e.id) {
			m.warnClient(id, text)
		}
	}
}

// warnOfDiscarded tells each client which of the tasks and results that it needs are given up with a frozen process.
func (m *Machine) warnOfDiscarded(w *worker) {
	pending := slices.DeleteFunc(slices.Clone(w.hasWhat), func(t *task) bool { return t.whoHas.len() > 1 })
	for _, run := range w.executing {
		if t := m.assignedTask(w, run.Key, 0); t != nil {
			pending = append(pending, t)
		}
	}

	// A client also depends on the inputs of its unfinished tasks, so the search continues with those.
	cause := map[*task]wire.Key{}
	for _, t := range pending {
		cause[t] = t.key
	}

	discarded := map[string][]string{}
	for i := 0; i < len(pending); i++ {
		t := pending[i]
		for j := range t.whoWants.len() {
			id := t.whoWants.at(j).id
			discarded[id] = append(discarded[id], cause[t].Short())
		}
		for _, e := range t.dependents {
			if cause[e.task] == "" && e.task.state.active() {
				cause[e.task] = cause[t]
				pending = append(pending, e.task)
			}
		}
	}

	for _, id := range slices.Sorted(maps.Keys(discarded)) {
		names := slices.Compact(slices.Sorted(slices.Values(discarded[id])))
		if len(names) > maxNamedDiscards {
			names = append(names[:maxNamedDiscards], fmt.Sprintf("and %d more", len(names)-maxNamedDiscards))
		}
		m.warnClient(id, fmt.Sprintf("worker %s (%s) was replaced because an interrupted task held the GIL. These results and tasks "+
			"were discarded, and are computed again, so they change if they are random or their source has changed: %s",
			w.registration.Name, w.address, strings.Join(names, ", ")))
	}
}

// maxNamedDiscards limits the keys in that warning.
const maxNamedDiscards = 10
