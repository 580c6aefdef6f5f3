package coord

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// Saved is the state that a scheduler passes to its successor in a planned restart.
// Waiting requests are omitted because their callers retry them. Future releases read it,
// so fields may be added but existing fields must keep their meaning.
type Saved struct {
	Queues     []SavedQueue
	Variables  []SavedVariable
	Semaphores []SavedSemaphore
	MultiLocks []SavedMultiLock
	Flags      []wire.Key // names of the Dask events that are set

	Pending   []SavedFuture
	LastToken uint64
}

// SavedQueue is the saved state of a queue, including its items.
type SavedQueue struct {
	Name  wire.Key
	Max   int
	Items []Record
	Users map[Owner]int
}

// SavedVariable is the saved state of a variable that has a value.
type SavedVariable struct {
	Name   wire.Key
	Record Record
}

// SavedSemaphore is the saved state of a semaphore or lock.
type SavedSemaphore struct {
	Name               wire.Key
	Max                int
	Timeout            time.Duration
	Users              []Owner
	Leases             map[string]Owner
	Acquired, Released int64
}

// SavedMultiLock is a set of locks that were acquired together.
type SavedMultiLock struct {
	ID    string
	Owner Owner
	Locks []wire.Key
}

// SavedFuture is a future that a queue or variable sent to a client that has not
// confirmed it yet.
type SavedFuture struct {
	Client string // pseudo-client of the queue or variable
	Key    wire.Key
	Token  string // empty for a queue
	Owner  Owner
}

// Save returns the state of all primitives.
func (m *Machine) Save() Saved {
	s := Saved{LastToken: m.lastToken}
	for _, k := range slices.Sorted(maps.Keys(m.queues)) {
		q := m.queues[k]
		saved := SavedQueue{Name: q.name, Max: q.max, Users: q.users}
		for _, g := range q.getters.all() { // partially filled batches go back to the front
			saved.Items = append(saved.Items, g.got...)
		}
		saved.Items = append(saved.Items, q.items.all()...)
		s.Queues = append(s.Queues, saved)
	}
	for _, k := range slices.Sorted(maps.Keys(m.variables)) {
		if v := m.variables[k]; v.set {
			s.Variables = append(s.Variables, SavedVariable{v.name, v.record})
		}
	}
	for _, k := range slices.Sorted(maps.Keys(m.semaphores)) {
		s.Semaphores = append(s.Semaphores, m.semaphores[k].save())
	}
	for _, id := range slices.Sorted(maps.Keys(m.multiLocks)) {
		if r := m.multiLocks[id]; r.acquired {
			s.MultiLocks = append(s.MultiLocks, SavedMultiLock{r.id, r.Owner, r.locks})
		}
	}
	for _, k := range slices.Sorted(maps.Keys(m.flags)) {
		if m.flags[k].set {
			s.Flags = append(s.Flags, k)
		}
	}
	for p, owners := range m.pendingFutures {
		for _, o := range owners {
			s.Pending = append(s.Pending, SavedFuture{Client: p.client, Key: p.key, Owner: o})
		}
	}
	for _, t := range m.tokens {
		s.Pending = append(s.Pending, SavedFuture{t.client, t.key, t.token, t.owner})
	}
	return s
}

func (s *semaphore) save() SavedSemaphore {
	saved := SavedSemaphore{
		Name: s.name, Max: s.max, Timeout: s.timeout, Users: slices.Collect(maps.Keys(s.users)),
		Leases: map[string]Owner{}, Acquired: s.acquired, Released: s.released,
	}
	for id, l := range s.leases {
		saved.Leases[id] = l.owner
	}
	return saved
}

// Restore loads the previous scheduler's primitives into a new machine. Clients lists the
// clients that may reconnect; all others lose their holdings.
type Restore struct {
	Saved
	Clients map[string]bool
}

func (e Restore) apply(m *Machine) {
	m.lastToken = max(m.lastToken, e.LastToken)
	for _, s := range e.Queues {
		m.restoreQueue(s)
	}
	for _, s := range e.Variables {
		v := m.variable(s.Name)
		v.set, v.record = true, s.Record
		m.retainRecords(v.client(), s.Record)
	}
	for _, s := range e.Semaphores {
		m.restoreSemaphore(s)
	}
	for _, s := range e.MultiLocks {
		r := &multiLock{Caller: Caller{Owner: ofEarlierConn(s.Owner)}, id: s.ID, locks: s.Locks, acquired: true}
		m.multiLocks[r.id] = r
		m.addHolding(r.Owner, r)
		for _, l := range r.locks {
			m.locks[l] = append(m.locks[l], r)
		}
	}
	for _, k := range e.Flags {
		m.flag(k).set = true
	}
	for _, f := range e.Pending {
		o := ofEarlierConn(f.Owner)
		m.retainKey(f.Client, f.Key)
		if f.Token == "" {
			m.addPendingFuture(pendingFuture{f.Client, f.Key}, o)
			continue
		}
		t := futureToken{token: f.Token, client: f.Client, key: f.Key, owner: o}
		m.tokens[t.token] = t
		m.addHolding(o, t)
	}
	m.releaseLost(e.Clients)
}

// retainRecords retains the tasks of the futures stored in a queue or variable.
func (m *Machine) retainRecords(client string, records ...Record) {
	for _, r := range records {
		if r.Key != "" {
			m.retainKey(client, r.Key)
		}
	}
}

func (m *Machine) restoreQueue(s SavedQueue) {
	q := &queue{name: s.Name, max: s.Max, users: map[Owner]int{}, unusedSince: m.now}
	m.queues[s.Name] = q
	q.items.push(s.Items...)
	m.retainRecords(q.client(), s.Items...)
	for o, n := range s.Users {
		o = ofEarlierConn(o)
		q.users[o] = n
		for range n {
			m.addHolding(o, q)
		}
	}
}

func (m *Machine) restoreSemaphore(saved SavedSemaphore) {
	s := &semaphore{
		name: saved.Name, max: saved.Max, timeout: saved.Timeout, users: map[Owner]struct{}{}, leases: map[string]*lease{},
		waitingFor: map[string]Ticket{}, unusedSince: m.now, acquired: saved.Acquired, released: saved.Released,
	}
	m.semaphores[s.name] = s
	for _, o := range saved.Users {
		o = ofEarlierConn(o)
		s.users[o] = struct{}{}
		m.addHolding(o, s)
	}
	for id, o := range saved.Leases {
		l := &lease{}
		s.leases[id] = l
		s.renew(m, l, ofEarlierConn(o))
	}
}

// earlierConns is the bit that marks the IDs of connections to a previous scheduler. New
// connection IDs start at 1.
const earlierConns = 1 << 62

// ofEarlierConn marks o's connection ID so that it cannot collide with a new connection.
func ofEarlierConn(o Owner) Owner {
	if o.Client == "" {
		o.Conn |= earlierConns
	}
	return o
}

// Retained returns the keys retained by a queue or variable, given the name of its
// pseudo-client.
func (m *Machine) Retained(client string) map[wire.Key]int { return m.retainedKeys[client] }

// releaseLost releases the holdings of connections to the previous scheduler and of
// clients that will not reconnect.
func (m *Machine) releaseLost(clients map[string]bool) {
	for _, o := range slices.SortedFunc(maps.Keys(m.holdings), compareAge) {
		if !clients[o.Client] { // leases that can be refreshed over another connection are kept until they expire
			m.releaseAll(o)
		}
	}
}
