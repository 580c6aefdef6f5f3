package coord

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// QueueCreate creates a queue or joins an existing one. Max is the capacity; zero or less
// means unlimited.
type QueueCreate struct {
	Caller
	Name wire.Key
	Max  int
}

// QueueRelease undoes one QueueCreate. The last release deletes the queue and its items.
type QueueRelease struct {
	Owner Owner
	Name  wire.Key
}

// QueuePut waits until the queue has room and then appends an item.
type QueuePut struct {
	Caller
	Name   wire.Key
	Record Record

	// Front returns the item of a cancelled get: it goes to the front, even if the queue is
	// full. A scheduler that recovers the queue orders it like an appended item.
	Front bool
}

// QueueGet waits for Batch items and removes them. A zero Batch means one item. If All is
// set, it immediately returns all available items instead.
type QueueGet struct {
	Caller
	Name  wire.Key
	Batch int
	All   bool
}

// QueueReturn puts undelivered items back at the front of the queue.
type QueueReturn struct {
	Owner   Owner
	Name    wire.Key
	Records []Record
}

// QueueSize queries the number of items in a queue.
type QueueSize struct {
	Caller
	Name wire.Key
}

// FutureReceived reports that a getter now holds its own reference to a future.
type FutureReceived struct {
	Client string
	Name   wire.Key
	Key    wire.Key
}

type queue struct {
	name        wire.Key
	max         int
	items       fifo[Record]
	users       map[Owner]int // number of QueueCreate calls per owner
	getters     fifo[getter]
	putters     fifo[putter]
	unusedSince clock.Time // when a user was last lost
}

type getter struct {
	Caller
	n   int
	got []Record
}

type putter struct {
	Caller
	record Record
}

// queueClient returns the name of a queue's pseudo-client.
func queueClient(name wire.Key) string { return "queue-" + name.String() }

func (e QueueCreate) apply(m *Machine) {
	q := m.queues[e.Name]
	if q == nil {
		q = &queue{name: e.Name, max: e.Max, users: map[Owner]int{}}
		m.queues[e.Name] = q
	}

	q.users[e.Owner.identity()]++
	m.addHolding(e.Owner, q)
	q.record(m)
	m.ok(e.Ticket)
}

// findQueue returns the named queue. If it does not exist, findQueue responds with an
// error and returns nil.
func (m *Machine) findQueue(c Caller, name wire.Key) *queue {
	q := m.queues[name]
	if q == nil {
		m.refuse(c.Ticket, "KeyError", "queue %s does not exist: %s",
			name, m.withCrashHint("it was never created, or its last user closed it"))
	}
	return q
}

func (e QueuePut) apply(m *Machine) {
	q := m.findQueue(e.Caller, e.Name)
	if q == nil {
		return
	}

	if e.Record.Key != "" {
		m.retainKey(queueClient(q.name), e.Record.Key)
	}

	if e.Front {
		q.items.pushFront(q.recordItem(m, e.Record))
		m.ok(e.Ticket)
		q.serve(m)
		return
	}

	q.putters.push(putter{e.Caller, e.Record})
	m.addHolding(e.Owner, q)
	q.serve(m)

	if q.putters.isLast(func(p putter) bool { return p.Ticket == e.Ticket }) {
		m.wait(e.Caller, q)
	}
}

func (e QueueGet) apply(m *Machine) {
	q := m.findQueue(e.Caller, e.Name)
	switch {
	case q == nil:
		return
	case e.Batch < 0:
		m.refuse(e.Ticket, "ValueError", "invalid batch size %d for queue %s: must be at least 1", e.Batch, e.Name)
		return
	case e.All:
		q.getAll(m, e.Caller)
		return
	}

	q.getters.push(getter{Caller: e.Caller, n: max(e.Batch, 1)})
	m.addHolding(e.Owner, q)
	q.serve(m)

	if q.getters.isLast(func(g getter) bool { return g.Ticket == e.Ticket }) {
		m.wait(e.Caller, q)
	}
}

// getAll responds with all items, or with none if other getters are already waiting.
func (q *queue) getAll(m *Machine, c Caller) {
	var got []Record
	for q.getters.len() == 0 && q.items.len() > 0 {
		got = append(got, q.items.all()...)
		q.items.clear()
		q.serve(m) // admit waiting putters
	}
	q.replyToGetter(m, c, got)
}

// serve satisfies as many waiting getters and putters as possible.
func (q *queue) serve(m *Machine) {
	for {
		switch {
		case q.getters.len() > 0 && q.items.len() > 0:
			g := q.getters.first()
			g.got = append(g.got, q.items.pop())
			if len(g.got) == g.n {
				done := q.getters.pop()
				m.removeHolding(done.Owner, q)
				q.replyToGetter(m, done.Caller, done.got)
			}
		case q.putters.len() > 0 && (q.max <= 0 || q.items.len() < q.max):
			p := q.putters.pop()
			q.items.push(q.recordItem(m, p.record))
			m.removeHolding(p.Owner, q)
			m.doneWaiting(p.Ticket)
			m.ok(p.Ticket)
		default:
			return
		}
	}
}

// replyToGetter sends items to a getter. If the request has an ID, its receipt keeps them.
func (q *queue) replyToGetter(m *Machine, c Caller, got []Record) {
	if c.Request == (Request{}) {
		m.deliverItems(q.name, got, c.Owner)
	}
	m.doneWaiting(c.Ticket)
	m.reply(Reply{Ticket: c.Ticket, OK: true, Records: got})
}

// deliverItems passes items to o. Futures are retained until o has its own reference.
func (m *Machine) deliverItems(queue wire.Key, items []Record, o Owner) {
	m.removeItems(items)
	for _, r := range items {
		if r.Key != "" {
			m.addPendingFuture(pendingFuture{queueClient(queue), r.Key}, o)
		}
	}
}

func (q *queue) removeWaiter(m *Machine, t Ticket) {
	if g, ok := q.getters.remove(func(g getter) bool { return g.Ticket == t }); ok {
		q.items.pushFront(g.got...)
		m.removeHolding(g.Owner, q)
		q.serve(m)
		return
	}

	if p, ok := q.putters.remove(func(p putter) bool { return p.Ticket == t }); ok {
		m.removeHolding(p.Owner, q)
		m.dropItems(q.name, []Record{p.record})
	}
}

// dropItems discards items that nobody will receive.
func (m *Machine) dropItems(queue wire.Key, items []Record) {
	m.removeItems(items)
	for _, r := range items {
		if r.Key != "" {
			m.releaseKey(queueClient(queue), r.Key)
		}
	}
}

func (e QueueReturn) apply(m *Machine) {
	q := m.queues[e.Name]
	for _, r := range e.Records {
		if r.Key == "" {
			continue
		}
		p := pendingFuture{queueClient(e.Name), r.Key}
		if m.removePendingFuture(p, e.Owner) && q == nil {
			m.releaseKey(p.client, r.Key)
		}
	}

	if q != nil {
		for _, r := range e.Records {
			q.recordItem(m, r)
		}
		q.items.pushFront(e.Records...)
		q.serve(m)
	}
}

func (e QueueSize) apply(m *Machine) {
	if q := m.findQueue(e.Caller, e.Name); q != nil {
		m.reply(Reply{Ticket: e.Ticket, OK: true, N: q.items.len()})
	}
}

func (e QueueRelease) apply(m *Machine) {
	q := m.queues[e.Name]
	if q == nil {
		return
	}

	o := e.Owner.identity()
	if q.users[o] == 0 { // Dask clients do not identify themselves in this request
		o = q.oldestUnnamedUser()
	}
	if q.users[o] == 0 {
		return
	}

	m.removeHolding(o, q)
	q.users[o]--
	if q.users[o] == 0 {
		delete(q.users, o)
	}

	if len(q.users) == 0 {
		q.close(m)
	}
	q.record(m)
}

// oldestUnnamedUser returns the oldest user that has no client session, if any.
func (q *queue) oldestUnnamedUser() (first Owner) {
	for p := range q.users {
		if p.Client == "" && (first == Owner{} || compareAge(p, first) < 0) {
			first = p
		}
	}
	return first
}

func (q *queue) close(m *Machine) {
	delete(m.queues, q.name)
	remove(m, record.Queues, string(q.name))

	for _, g := range q.getters.all() {
		m.removeHolding(g.Owner, q)
		m.doneWaiting(g.Ticket)
		m.dropItems(q.name, g.got)
		m.refuse(g.Ticket, "RuntimeError", "queue %s was closed while waiting for an item", q.name)
	}

	for _, p := range q.putters.all() {
		m.removeHolding(p.Owner, q)
		m.doneWaiting(p.Ticket)
		m.dropItems(q.name, []Record{p.record})
		m.refuse(p.Ticket, "RuntimeError", "queue %s was closed while waiting for room", q.name)
	}

	m.dropItems(q.name, q.items.all())
	q.items.clear()
	q.getters.clear()
	q.putters.clear()
}

func (q *queue) ownerLost(m *Machine, o Owner) {
	if q.users[o] > 0 {
		delete(q.users, o)
		q.record(m)
	}

	var tickets []Ticket
	for _, g := range q.getters.all() {
		if g.Owner.identity() == o {
			tickets = append(tickets, g.Ticket)
		}
	}

	for _, p := range q.putters.all() {
		if p.Owner.identity() == o {
			tickets = append(tickets, p.Ticket)
		}
	}

	slices.Reverse(tickets) // the first getter may give back items, which must not go to the owner's other getters
	m.failWaits(tickets)
	q.unusedSince = m.now
}

// cleanUp deletes the queue if it is empty and has been unused for UnusedLifetime.
func (q *queue) cleanUp(m *Machine) {
	idle := len(q.users)+q.items.len()+q.getters.len()+q.putters.len() == 0
	if idle && m.now.Sub(q.unusedSince) > m.c.UnusedLifetime {
		q.close(m)
	}
}

func (q *queue) sortKey() string { return "queue " + string(q.name) }
