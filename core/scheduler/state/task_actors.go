package state

// An actor is a task whose result is an object that stays on the worker that created it,
// called its home. Other workers hold only handles. Handles look like replicas, but only
// the home keeps the actor alive.

// actorHome returns the worker that hosts the actor, or nil.
func (t *task) actorHome() *worker {
	if t.rare == nil {
		return nil
	}
	return t.rare.actorHome
}

// setActorHome makes w the actor's home, unless it already has one.
func (t *task) setActorHome(w *worker) {
	if t.actorHome() == nil {
		t.rareFields().actorHome = w
		w.actors++
	}
}

// clearActorHome clears the actor's home if it is w.
func (t *task) clearActorHome(w *worker) {
	if t.actorHome() == w {
		t.rare.actorHome = nil
		w.actors--
	}
}

// hasNoHolder reports whether the result is lost. An actor is lost with its home, even if
// other workers have handles.
func (t *task) hasNoHolder() bool {
	return t.whoHas.len() == 0 || (t.is(flagActor) && t.actorHome() == nil)
}

// Actors returns the number of actors on a worker, including those still being created.
func (m *Machine) Actors(address string) int {
	if w := m.workers.byAddress[address]; w != nil {
		return w.actors
	}
	return 0
}
