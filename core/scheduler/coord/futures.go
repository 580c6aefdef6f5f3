package coord

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// A task whose future is stored in a queue or variable must be kept even if no client
// wants it. Each queue and variable therefore has a pseudo-client that wants those tasks.

// retainKey adds a reference from a pseudo-client to a key.
func (m *Machine) retainKey(client string, k wire.Key) {
	ks := m.retainedKeys[client]
	if ks == nil {
		ks = map[wire.Key]int{}
		m.retainedKeys[client] = ks
	}
	ks[k]++
	m.out.References = append(m.out.References, KeyReference{client, k, true})
}

// releaseKey removes a reference added by retainKey.
func (m *Machine) releaseKey(client string, k wire.Key) {
	ks := m.retainedKeys[client]
	if ks[k] == 0 {
		return
	}

	ks[k]--
	if ks[k] > 0 {
		return
	}

	delete(ks, k)
	m.out.References = append(m.out.References, KeyReference{client, k, false})

	if len(ks) == 0 {
		delete(m.retainedKeys, client)
		m.out.References = append(m.out.References, KeyReference{Client: client})
	}
}

// pendingFuture is a future that a queue has sent to a getter. It stays pending until the
// getter confirms that it holds its own reference to the task.
type pendingFuture struct {
	client string
	key    wire.Key
}

func (m *Machine) addPendingFuture(p pendingFuture, o Owner) {
	o = o.identity()
	m.pendingFutures[p] = append(m.pendingFutures[p], o)
	m.addHolding(o, p)
}

// removePendingFuture removes one of an owner's pending futures. If a named owner has
// none, it falls back to an unnamed owner, because Dask clients send the request
// anonymously but confirm with their name.
func (m *Machine) removePendingFuture(p pendingFuture, o Owner) bool {
	o = o.identity()
	owners := m.pendingFutures[p]
	i := slices.Index(owners, o)
	if i < 0 {
		i = slices.IndexFunc(owners, func(x Owner) bool { return x.Client == "" })
	}
	if i < 0 {
		return false
	}

	m.removeHolding(owners[i], p)
	m.setPendingFuture(p, slices.Delete(owners, i, i+1))
	return true
}

func (m *Machine) setPendingFuture(p pendingFuture, owners []Owner) {
	if len(owners) == 0 {
		delete(m.pendingFutures, p)
		return
	}
	m.pendingFutures[p] = owners
}

func (p pendingFuture) ownerLost(m *Machine, o Owner) {
	owners := m.pendingFutures[p]
	left := slices.DeleteFunc(slices.Clone(owners), func(x Owner) bool { return x == o })
	m.setPendingFuture(p, left)
	for range len(owners) - len(left) {
		m.releaseKey(p.client, p.key)
	}
}

func (e FutureReceived) apply(m *Machine) {
	p := pendingFuture{queueClient(e.Name), e.Key}
	if m.removePendingFuture(p, Owner{Client: e.Client}) {
		m.releaseKey(p.client, p.key)
	}
}

func (p pendingFuture) sortKey() string { return "pending future " + p.client + " " + string(p.key) }
