package state

import "github.com/gdask/gdask/sdk/wire"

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
