package coord

import (
	"cmp"
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// Waiting requests are not recorded, because their callers repeat them. Neither are lease
// expiry times, which start again after a restart, nor futures on their way to a getter;
// see inheritFutures.

// put records a table entry if there is a journal.
func put[T any](m *Machine, table record.Table[T], key string, v T) {
	if m.journaled {
		m.out.Records = append(m.out.Records, table.Put(key, v))
	}
}

// remove records the removal of a table entry if there is a journal.
func remove[T any](m *Machine, table record.Table[T], key string) {
	if m.journaled {
		m.out.Records = append(m.out.Records, table.Delete(key))
	}
}

// recorded returns the part of o that outlasts the scheduler.
func (o Owner) recorded() record.Owner {
	o = o.identity()
	return record.Owner{Client: o.Client, Host: o.Host}
}

func (r Record) recorded() record.Item {
	return record.Item{Key: r.Key, Value: record.ValueOf(r.Value)}
}

func recordedUsers(counts map[record.Owner]int) []record.User {
	users := make([]record.User, 0, len(counts))
	for o, n := range counts {
		users = append(users, record.User{Owner: o, Count: n})
	}

	slices.SortFunc(users, func(a, b record.User) int {
		return cmp.Or(cmp.Compare(a.Owner.Client, b.Owner.Client), cmp.Compare(a.Owner.Host, b.Owner.Host))
	})
	return users
}

func (q *queue) record(m *Machine) {
	if !m.journaled || m.queues[q.name] != q {
		return
	}

	counts := map[record.Owner]int{}
	for o, n := range q.users {
		counts[o.recorded()] += n
	}
	put(m, record.Queues, string(q.name), record.Queue{Max: q.max, Users: recordedUsers(counts)})
}

// recordItem records an item that enters q, and returns it with its number.
func (q *queue) recordItem(m *Machine, r Record) Record {
	if !m.journaled {
		return r
	}

	if r.number == 0 {
		m.lastItem++
		r.number = m.lastItem
	}

	put(m, record.QueueItems, record.QueueItemKey(r.number),
		record.QueueItem{Queue: q.name, Number: r.number, Item: r.recorded()})
	return r
}

// removeItems records that items have left their queue for good.
func (m *Machine) removeItems(items []Record) {
	for _, r := range items {
		if r.number != 0 {
			remove(m, record.QueueItems, record.QueueItemKey(r.number))
		}
	}
}

func (s *semaphore) record(m *Machine) {
	if !m.journaled || m.semaphores[s.name] != s {
		return
	}

	counts := map[record.Owner]int{}
	for o := range s.users {
		counts[o.recorded()] = 1
	}

	put(m, record.Semaphores, string(s.name), record.Semaphore{
		Max:     s.max,
		Timeout: s.timeout,
		Users:   recordedUsers(counts),
	})
}

func (s *semaphore) recordLease(m *Machine, l *lease) {
	put(m, record.Leases, record.LeaseKey(s.name, l.id), record.Lease{
		Semaphore: s.name,
		ID:        l.id,
		Owner:     l.owner.recorded(),
		Request:   l.request,
		Lost:      l.lost,
	})
}

func (r *multiLock) record(m *Machine) {
	put(m, record.MultiLocks, r.id, record.MultiLock{Locks: r.locks, Owner: r.Owner.recorded(), Request: r.Request})
}

func (r *receipt) record(m *Machine) {
	saved := record.Receipt{Number: r.Number, Client: r.client, Outcome: r.outcome}
	for _, item := range r.items {
		saved.Items = append(saved.Items, item.number)
	}
	put(m, record.Receipts, r.Lane, saved)
}
