package coord

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// Owner identifies who owns whatever a request acquires: the client session named in the
// request or, failing that, the connection it arrived on and its remote host.
type Owner struct {
	Client string
	Conn   uint64
	Host   string
}

// identity returns o with its non-identifying fields cleared.
func (o Owner) identity() Owner {
	if o.Client != "" {
		return Owner{Client: o.Client}
	}
	return o
}

// holding is a resource held by an owner.
type holding interface {
	// ownerLost releases the owner's entire share of the resource.
	ownerLost(m *Machine, o Owner)

	// sortKey defines a deterministic order for releasing an owner's holdings.
	sortKey() string
}

// disconnectWindow is the window within which an unnamed owner's closed connection and a
// closed session from the same host are attributed to the same process exiting.
const disconnectWindow = 5 * time.Second

func (m *Machine) addHolding(o Owner, h holding) {
	o = o.identity()
	held := m.holdings[o]
	if held == nil {
		held = map[holding]int{}
		m.holdings[o] = held
	}
	held[h]++
}

func (m *Machine) removeHolding(o Owner, h holding) {
	o = o.identity()
	held := m.holdings[o]
	if held == nil { // the owner is being released
		return
	}

	held[h]--
	if held[h] > 0 {
		return
	}

	delete(held, h)
	if len(held) == 0 {
		delete(m.holdings, o)
		delete(m.disconnected, o)
	}
}

// ClientGone reports that a client's session closed permanently.
type ClientGone struct{ Client, Host string }

// WorkerGone reports that a worker's session closed.
type WorkerGone struct{ Host string }

// ConnClosed reports that a connection used for requests has closed.
type ConnClosed struct{ Owner Owner }

// SendersGone reports that the processes behind some unnamed owners are gone.
type SendersGone struct {
	Latest     []Caller // of each owner's latest request, newest first
	EndsLeases bool     // otherwise they expire soon, unless they are refreshed after all
}

func (e SendersGone) apply(m *Machine) {
	// If one owner's lock or items were released first, they could pass to another that is gone too.
	for _, c := range e.Latest {
		m.failWaits([]Ticket{c.Ticket})
	}

	for _, c := range e.Latest {
		for h := range m.holdings[c.Owner] {
			if s, ok := h.(*semaphore); ok && e.EndsLeases {
				s.tieLeases(c.Owner)
			}
		}
		m.releaseAll(c.Owner)

		if r := m.receipts[c.Request.Lane]; r != nil && r.ticket == c.Ticket {
			r.returnItems(m)
		}
	}
}

func (e ClientGone) apply(m *Machine) {
	m.releaseAll(Owner{Client: e.Client})
	m.handleSessionClosed(e.Host)
}

func (e WorkerGone) apply(m *Machine) { m.handleSessionClosed(e.Host) }

func (e ConnClosed) apply(m *Machine) {
	o := Owner{Conn: e.Owner.Conn, Host: e.Owner.Host}
	if len(m.holdings[o]) == 0 {
		return
	}
	if at, ok := m.lostHosts[o.Host]; ok && m.now.Sub(at) <= disconnectWindow {
		m.releaseAll(o)
		return
	}
	m.disconnected[o] = m.now

	for h := range m.holdings[o] {
		if s, ok := h.(*semaphore); ok {
			s.shortenLeases(m, o)
		}
	}
}

// handleSessionClosed releases the holdings of unnamed owners on host whose connections just
// closed, on the assumption that they belonged to the same process.
func (m *Machine) handleSessionClosed(host string) {
	if host == "" || m.now == m.recovery.at { // a session that a restart ended says nothing about its process
		return
	}

	m.lostHosts[host] = m.now
	var dead []Owner
	for o, at := range m.disconnected {
		if o.Host == host && m.now.Sub(at) <= disconnectWindow {
			dead = append(dead, o)
		}
	}
	slices.SortFunc(dead, compareAge)

	for _, o := range dead {
		m.releaseAll(o)
	}
}

// compareAge orders owners by the age of their connections, oldest first.
func compareAge(a, b Owner) int {
	return cmp.Or(cmp.Compare(a.Conn^recoveredConnID, b.Conn^recoveredConnID),
		strings.Compare(a.Host, b.Host), strings.Compare(a.Client, b.Client))
}

// releaseAll releases all of an owner's holdings.
func (m *Machine) releaseAll(o Owner) {
	held := m.holdings[o]
	delete(m.holdings, o)
	delete(m.disconnected, o)

	bySortKey := func(a, b holding) int { return strings.Compare(a.sortKey(), b.sortKey()) }
	for _, h := range slices.SortedFunc(maps.Keys(held), bySortKey) {
		h.ownerLost(m, o)
	}
}

// Owns reports whether o holds or waits for anything.
func (m *Machine) Owns(o Owner) bool { return len(m.holdings[o]) > 0 }

// HoldsLocks reports whether a client holds a lease or a multi-lock.
func (m *Machine) HoldsLocks(client string) bool {
	o := Owner{Client: client}
	for h := range m.holdings[o] {
		switch h := h.(type) {
		case *multiLock:
			if h.acquired {
				return true
			}
		case *semaphore:
			for _, l := range h.leases {
				if l.owner == o {
					return true
				}
			}
		}
	}
	return false
}

// ErrOwnerLost fails a request that had no effect, so its sender may repeat it after reconnecting.
var ErrOwnerLost = &Error{Class: "RuntimeError", Text: "the scheduler cancelled this request because its client disconnected"}

// failWaits fails the waiting requests of an owner that has gone away.
func (m *Machine) failWaits(tickets []Ticket) {
	for _, t := range tickets {
		if m.stopWaiting(t) {
			m.reply(Reply{Ticket: t, Err: ErrOwnerLost})
		}
	}
}

// ticketsOf returns the tickets of an owner's requests.
func ticketsOf(cs []Caller, o Owner) (ts []Ticket) {
	for _, c := range cs {
		if c.Owner.identity() == o {
			ts = append(ts, c.Ticket)
		}
	}
	return ts
}
