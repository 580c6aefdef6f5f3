package state

import (
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// UpdateData reports that a client scattered data to workers.
type UpdateData struct {
	Client string // client that wants the data, if any
	WhoHas wire.KeyAddresses
	Nbytes wire.KeySizes
}

func (e UpdateData) apply(m *Machine) {
	sizes := make(map[wire.Key]int64, len(e.Nbytes))
	for _, n := range e.Nbytes {
		sizes[n.Key] = n.Nbytes
	}

	for _, h := range e.WhoHas {
		t := m.tasks.Get(h.Key)
		if t == nil {
			t = m.newTask(h.Key)
			m.journal.add(&record.Data{Keys: []wire.Key{h.Key}})
		}
		if n, ok := sizes[h.Key]; ok {
			m.setNbytes(t, n)
		}

		if e.Client != "" {
			c := m.getOrAddClient(e.Client)
			c.addWant(t)
			if t.state == Memory {
				m.reportToClient(c, t)
			}
		}

		for _, a := range h.Addresses {
			if w := m.workers.byAddress[a]; w != nil {
				m.addScatteredReplica(t, w)
			}
		}

		if t.state != Released {
			continue
		}

		if t.hasRunSpec() { // the workers that received the data have left
			m.transitions.recommend(t, Waiting)
		} else {
			m.transitions.recommend(t, Forgotten)
		}
	}
}

// addScatteredReplica records that w holds a value that was not computed there.
func (m *Machine) addScatteredReplica(t *task, w *worker) {
	switch {
	case t.state == Memory:
		m.replicas.add(t, w)
	case t.state == Erred:
		m.freeKey(w, t.key)
	case t.needed():
		m.toMemory(t, w, nil)
	case t.hasRunSpec():
		m.freeKey(w, t.key) // recomputed on demand
	default: // not wanted yet, so keep it until a client wants and releases it
		m.replicas.add(t, w)
		m.setState(t, Memory)
	}
}
