package state

import (
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// This file produces the records from which a new scheduler can continue. They hold what clients submitted and want,
// but not which tasks have finished, since the workers can report that. The caller takes the records and writes them.

// recorder collects the journal records of the changes that the machine makes. A nil
// recorder, in a scheduler without a journal, records nothing.
type recorder struct{ records []record.Record }

// TakeRecords returns the journal records produced since the previous call.
func (m *Machine) TakeRecords() []record.Record {
	if m.journal == nil {
		return nil
	}
	taken := m.journal.records
	m.journal.records = nil
	return taken
}

func (r *recorder) add(x record.Record) {
	if r != nil {
		r.records = append(r.records, x)
	}
}

// last returns the most recent record, to which more keys can be appended.
func (r *recorder) last() record.Record {
	if len(r.records) == 0 {
		return nil
	}
	return r.records[len(r.records)-1]
}

// want records that c wants t. Consecutive keys of one client share a record.
func (r *recorder) want(c *client, t *task) {
	if w, ok := r.last().(*record.Want); ok && w.Client == c.id {
		w.Keys = append(w.Keys, t.key)
		return
	}
	r.add(&record.Want{Client: c.id, Keys: []wire.Key{t.key}})
}

// release records that c no longer wants t.
func (r *recorder) release(c *client, t *task) {
	if w, ok := r.last().(*record.Release); ok && w.Client == c.id {
		w.Keys = append(w.Keys, t.key)
		return
	}
	r.add(&record.Release{Client: c.id, Keys: []wire.Key{t.key}})
}

// graph records the tasks that a graph created. The others keep their earlier definition.
func (r *recorder) graph(g record.Graph, created []*task) {
	if r == nil || len(created) == 0 {
		return
	}

	// created is a subsequence of the graph's tasks, so one pass finds their definitions.
	if all := g.Tasks; len(all) > len(created) {
		g.Tasks = make([]wire.TaskDef, 0, len(created))
		for i := range all {
			if n := len(g.Tasks); n < len(created) && created[n].key == all[i].Key {
				g.Tasks = append(g.Tasks, all[i])
			}
		}
	}
	r.add(new(g))
}

// amend records everything about t that can change after its definition.
func (r *recorder) amend(t *task) {
	// A batch keeps its own journal.
	if r == nil || t.item() != nil {
		return
	}

	rare := t.rareFields()
	a := record.Amendment{Retries: rare.retries, Deaths: int(t.suspicious), Replicas: rare.replicaTarget, Lost: rare.lostReason}
	a.Attempts = rare.earlierAttempts()

	// A shuffle's binding of an output task lasts only for one run, so the task's own restriction is saved.
	if unbound := rare.unbound; unbound != nil {
		a.Workers = unbound.workers
		a.AllowOther = unbound.loose
	} else if rs := t.restrictions; rs != nil {
		a.Workers = rs.workers
		a.AllowOther = rs.loose
	}

	if rare.renewed {
		a.KeyGeneration = t.generation
	}
	if rare.actorHome != nil {
		a.ActorHome = rare.actorHome.address
	}
	if t.isRootFailure() {
		a.Failure = rare.cause.Record()
	}
	r.add(&record.Amend{Key: t.key, Amendment: a})
}

// isRootFailure reports whether t is erred for a reason that its dependencies do not show.
func (t *task) isRootFailure() bool {
	return t.state == Erred && (t.cause().Key == t.key || t.is(flagLostDependencies))
}
