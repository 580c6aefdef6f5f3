package coord

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// A sender repeats a request whose response was lost. So that the request takes effect
// only once, it carries a Request ID: a lane, in which the sender has one request at a
// time, and a number that increases within the lane. The machine keeps a receipt for the
// latest request in each lane, so a sender needs no more receipts than it has concurrent
// requests.
//
// The items of a get stay in its receipt until the sender confirms them, and the sender
// uses them only after that. They can therefore go back to the queue whenever the sender
// seems to be gone, without being delivered twice.

// Request identifies a request that may be repeated.
type Request = record.Request

// Confirm takes the items that the get with the caller's Request ID returned. The response
// is not OK if they went back to the queue, in which case the sender repeats the get.
type Confirm struct{ Caller }

// Abandon reports that the sender gave up on the request with the caller's Request ID.
// Items and locks that it acquired are given back, and it is refused if it arrives later.
type Abandon struct{ Caller }

// Undo gives back what a request with an ID acquired, because its response could not be
// sent. It has no effect if the request has been repeated since.
type Undo struct{ Caller }

// confirmTimeout is how long an unnamed owner has to confirm items.
const confirmTimeout = 30 * time.Second

type receipt struct {
	Request
	client  string // empty if the receipt expires instead of lasting as long as a client
	outcome record.Outcome
	queue   wire.Key
	items   []Record
	ticket  Ticket // the latest response
	used    clock.Time
}

// openRequest is a request with an ID that has no response yet.
type openRequest struct {
	Caller
	needsReceipt bool
	queue        wire.Key // set for a get
}

// openRequestOf returns e as an openRequest, and whether e has an ID that matters.
func openRequestOf(e Event) (o openRequest, ok bool) {
	switch e := e.(type) {
	case QueueGet:
		o = openRequest{Caller: e.Caller, needsReceipt: true, queue: e.Name}
	case QueueCreate, QueuePut, VariableSet, FlagSet, FlagClear, SemaphoreRelease, SemaphoreClose, MultiRelease:
		o.needsReceipt = true
	case SemaphoreAcquire, SemaphoreJoin, MultiAcquire:
		// The lock is its own receipt, and unlike a receipt shows whether it is still held.
	default:
		return o, false
	}

	if c, has := e.(interface{ caller() Caller }); has {
		o.Caller = c.caller()
	}
	return o, o.Request != Request{}
}

func (c Caller) caller() Caller { return c }

// admit reports whether a request must be applied. If not, admit responds to it.
func (m *Machine) admit(o openRequest) bool {
	id := o.Request
	r := m.receipts[id.Lane]
	earlier, isOpen := m.openRequests[m.openLanes[id.Lane]]
	switch {
	case isOpen && earlier.Request.Number > id.Number,
		r != nil && (r.Number > id.Number || (r.Request == id && r.outcome == record.Abandoned)):
		m.refuse(o.Ticket, "RuntimeError", "request %d of lane %s arrived after its sender gave up on it",
			id.Number, id.Lane)
		return false
	case r != nil && r.Request == id && r.outcome == record.Applied:
		r.ticket = o.Ticket
		r.used = m.now
		m.reply(Reply{Ticket: o.Ticket, OK: true, Records: r.items})
		return false
	case r != nil:
		r.deliver(m, o.Owner) // a later request implies the confirmation
	}

	m.cancelOpenRequest(id)
	m.openRequests[o.Ticket] = o
	m.openLanes[id.Lane] = o.Ticket
	return true
}

// cancelOpenRequest ends the wait of id or an earlier request in its lane. The scheduler
// has yet to notice that its connection is broken.
func (m *Machine) cancelOpenRequest(id Request) {
	o, ok := m.openRequests[m.openLanes[id.Lane]]
	if !ok || o.Request.Number > id.Number {
		return
	}

	wasWaiting := m.stopWaiting(o.Ticket)
	if wasWaiting {
		m.refuse(o.Ticket, "ConnectionError", "request %d of lane %s was repeated or abandoned by its sender",
			o.Request.Number, id.Lane)
	}
}

// closeRequest stores the receipt of a request with an ID, if the request took effect.
func (m *Machine) closeRequest(reply Reply) {
	o, ok := m.openRequests[reply.Ticket]
	if !ok {
		return
	}

	delete(m.openRequests, reply.Ticket)
	delete(m.openLanes, o.Request.Lane)

	if reply.OK && o.needsReceipt {
		r := &receipt{Request: o.Request, client: o.Owner.Client, queue: o.queue, items: reply.Records, ticket: reply.Ticket}
		m.storeReceipt(r)
	}
}

func (m *Machine) storeReceipt(r *receipt) {
	if old := m.receipts[r.Lane]; old != nil && old.client != "" {
		m.removeHolding(Owner{Client: old.client}, old)
	}
	if r.client != "" {
		m.addHolding(Owner{Client: r.client}, r)
	}

	m.receipts[r.Lane] = r
	r.used = m.now
	r.record(m)
}

// deliver passes the receipt's items to o for good.
func (r *receipt) deliver(m *Machine, o Owner) {
	if len(r.items) > 0 {
		m.deliverItems(r.queue, r.items, o)
		r.items = nil
		r.record(m)
	}
}

// returnItems puts the receipt's items back at the front of their queue.
func (r *receipt) returnItems(m *Machine) {
	items := r.items
	if len(items) == 0 {
		return
	}

	r.items = nil
	r.outcome = record.Undone
	r.record(m)

	if q := m.queues[r.queue]; q != nil {
		q.items.pushFront(items...)
		q.serve(m)
		return
	}
	m.dropItems(r.queue, items)
}

func (e Confirm) apply(m *Machine) {
	r := m.receipts[e.Request.Lane]
	if r == nil || r.Request != e.Request { // the journal lacks the get, so the sender may have the only copy
		m.ok(e.Ticket)
		return
	}

	r.deliver(m, e.Owner)
	r.used = m.now
	m.reply(Reply{Ticket: e.Ticket, OK: r.outcome == record.Applied})
}

func (e Abandon) apply(m *Machine) {
	m.cancelOpenRequest(e.Request)
	m.revokeLocks(e.Request, func(Ticket) bool { return true })

	if r := m.receipts[e.Request.Lane]; r == nil || r.Number <= e.Request.Number {
		if r != nil {
			r.returnItems(m)
		}
		m.storeReceipt(&receipt{Request: e.Request, client: e.Owner.Client, outcome: record.Abandoned})
	}
	m.ok(e.Ticket)
}

func (e Undo) apply(m *Machine) {
	m.revokeLocks(e.Request, func(t Ticket) bool { return t == e.Ticket })
	if r := m.receipts[e.Request.Lane]; r != nil && r.ticket == e.Ticket {
		r.returnItems(m)
	}
}

// revokeLocks releases the lease or multi-lock that request id acquired, if the ticket of
// its latest response matches.
func (m *Machine) revokeLocks(id Request, matches func(Ticket) bool) {
	if id == (Request{}) {
		return
	}

	for _, s := range m.semaphores {
		for _, l := range s.leases {
			if l.request == id && matches(l.ticket) {
				s.releaseLease(m, l.id, released)
				s.grant(m)
				return
			}
		}
	}

	for _, r := range m.multiLocks {
		if r.Request == id && r.acquired && matches(r.Ticket) {
			r.unlock(m)
			return
		}
	}
}

// ownerLost keeps the receipt until it expires, because a client that was presumed dead
// may still repeat its request.
func (r *receipt) ownerLost(m *Machine, _ Owner) {
	r.client = ""
	r.used = m.now
	r.record(m)
	r.returnItems(m)
}

// expireReceipts cleans up the receipts that belong to no client.
func (m *Machine) expireReceipts() {
	for _, lane := range slices.Sorted(maps.Keys(m.receipts)) {
		r := m.receipts[lane]
		if idle := m.now.Sub(r.used); r.client == "" && idle > confirmTimeout {
			r.returnItems(m)
			if m.receipts[lane] == r && idle > max(m.c.UnusedLifetime, DefaultConfig().UnusedLifetime) {
				delete(m.receipts, lane)
				remove(m, record.Receipts, lane)
			}
		}
	}
}

// sortKey places receipts after queues, so that the owner's waiting gets are cancelled
// before its items go back.
func (r *receipt) sortKey() string { return "receipt " + r.Lane }
