package state

import "github.com/gdask/gdask/sdk/wire"

// This file tracks which client a task came from, also through tasks that submit other tasks.

// Provenance returns the client that submitted a task, and the address of a worker that holds
// its result, if any. Both are empty if the key is unknown or refers to pure data.
func (m *Machine) Provenance(k wire.Key) (client, holder string) {
	t := m.tasks.Get(k)
	if t == nil || t.lane == nil {
		return "", ""
	}

	if t.whoHas.len() > 0 {
		holder = t.whoHas.at(0).address
	}
	return t.lane.share.client, holder
}

// origin returns the ID of the client that submitted t or, if t is nested, its outermost parent.
func (t *task) origin() string {
	if t.rare != nil && t.rare.origin != "" {
		return t.rare.origin
	}
	return t.lane.share.client
}

// inheritOrigin gives nested tasks the origin of their parent, which may be nil.
func inheritOrigin(created []*task, parent *task) {
	if parent == nil || parent.origin() == parent.lane.share.client {
		return
	}

	for _, t := range created {
		t.rareFields().origin = parent.origin()
	}
}

// earlierAttempts counts the runs of a task that failed or were blamed for a worker's death.
func (r *rareFields) earlierAttempts() int { return r.retried + len(r.deaths) }

// addOrigin completes the message for a worker with wire.WorkerWantsOrigins.
func (t *task) addOrigin(msg *wire.ComputeTask) {
	if msg.Item != nil { // it has the batch's name and the attempt
		return
	}

	msg.Client = t.origin()
	if t.rare != nil {
		msg.EarlierAttempts = t.rare.earlierAttempts()
	}
}
