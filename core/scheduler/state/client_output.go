package state

import "github.com/gdask/gdask/sdk/wire"

// OutputClients returns the clients that may show what a task prints, in order of preference:
// the one that submitted it or its outermost parent, and the one for which it is now scheduled.
func (m *Machine) OutputClients(k wire.Key) []string {
	t := m.tasks.Get(k)
	if t == nil || t.lane == nil {
		return nil
	}
	return []string{t.origin(), t.lane.share.client}
}
