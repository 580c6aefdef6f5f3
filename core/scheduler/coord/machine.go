// Package coord implements the scheduler's side of the coordination primitives: queues,
// variables, semaphores, locks, events and multi-locks. A [Machine] consumes requests and
// produces responses. It performs no I/O, never reads the clock and starts no goroutines,
// and it must be owned by a single goroutine.
//
// Waiting callers are served in FIFO order. Anything they acquire belongs to their
// [Owner] and is released when that owner goes away. After [Recover], every change also
// produces journal records, which must be synced before any later response is sent.
package coord

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// Config holds the machine's timing settings. Zero values select Dask's defaults.
type Config struct {
	// CheckInterval is the time between checks for expired leases. The default is 10s.
	CheckInterval time.Duration

	// UnusedLifetime is how long an unused primitive is kept. The default is 10m.
	UnusedLifetime time.Duration
}

// Machine holds the state of all primitives.
type Machine struct {
	c   Config
	now clock.Time // time of the current event

	queues     map[wire.Key]*queue
	variables  map[wire.Key]*variable
	semaphores map[wire.Key]*semaphore
	flags      map[wire.Key]*flag
	locks      map[wire.Key][]*multiLock // the head of each list holds the lock
	multiLocks map[string]*multiLock

	waiting        map[Ticket]waitList
	holdings       map[Owner]map[holding]int
	disconnected   map[Owner]clock.Time // connections that closed while they still owned something
	lostHosts      map[string]clock.Time
	retainedKeys   map[string]map[wire.Key]int // reference counts, by pseudo-client
	pendingFutures map[pendingFuture][]Owner   // getters that each future was sent to
	tokens         map[string]futureToken
	lastToken      uint64
	lastCheck      clock.Time

	receipts     map[string]*receipt // by lane
	openRequests map[Ticket]openRequest
	openLanes    map[string]Ticket
	released     releasedLocks
	recovery     recovery
	journaled    bool
	lastItem     uint64 // number of the latest queue item in the journal

	out Output
}

// DefaultConfig returns Dask's defaults.
func DefaultConfig() Config {
	return Config{CheckInterval: 10 * time.Second, UnusedLifetime: 10 * time.Minute}
}

// New returns an empty Machine.
func New(c Config) *Machine {
	if c.CheckInterval <= 0 {
		c.CheckInterval = DefaultConfig().CheckInterval
	}
	if c.UnusedLifetime <= 0 {
		c.UnusedLifetime = DefaultConfig().UnusedLifetime
	}

	return &Machine{
		c:              c,
		queues:         map[wire.Key]*queue{},
		variables:      map[wire.Key]*variable{},
		semaphores:     map[wire.Key]*semaphore{},
		flags:          map[wire.Key]*flag{},
		locks:          map[wire.Key][]*multiLock{},
		multiLocks:     map[string]*multiLock{},
		waiting:        map[Ticket]waitList{},
		holdings:       map[Owner]map[holding]int{},
		disconnected:   map[Owner]clock.Time{},
		lostHosts:      map[string]clock.Time{},
		retainedKeys:   map[string]map[wire.Key]int{},
		pendingFutures: map[pendingFuture][]Owner{},
		tokens:         map[string]futureToken{},
		receipts:       map[string]*receipt{},
		openRequests:   map[Ticket]openRequest{},
		openLanes:      map[string]Ticket{},
		released:       releasedLocks{reasons: map[lockID]releaseReason{}},
	}
}

// An Event is a request or a notification about a caller.
type Event interface{ apply(m *Machine) }

// Ticket identifies a request until it receives a response. Tickets are never reused.
type Ticket uint64

// Caller identifies the sender of a request.
type Caller struct {
	Ticket Ticket
	Owner  Owner
	NoWait bool // respond with TimedOut instead of waiting if the request cannot be granted immediately

	// Request is zero unless the sender repeats the request if its response is lost.
	Request Request
}

// Record is an item in a queue or variable: either the key of a future or a value.
type Record struct {
	Key   wire.Key // empty for a value
	Value wire.Opaque

	number uint64 // position among the queue items in the journal; 0 if it is not there
}

// Reply is the response to a request. Apart from Err and TimedOut, only the fields
// relevant to the request are set.
type Reply struct {
	Ticket   Ticket
	Err      *Error
	TimedOut bool // the request timed out before it could be granted
	OK       bool
	N        int
	Records  []Record
	Token    string
	Lost     []string   // lease IDs
	Locks    []wire.Key // the locks that a multi-lock acquired

	// Unsynced is for the machine's caller to set if the response must wait for the journal.
	Unsynced bool
}

// Error describes a rejected request. Class is the exception class for Python clients.
type Error struct{ Class, Text string }

// Error implements the error interface.
func (e *Error) Error() string { return e.Text }

// KeyReference reports that a pseudo-client retained or released a key. An empty key
// means that the pseudo-client holds no more keys and can be removed.
type KeyReference struct {
	Client   string
	Key      wire.Key
	Retained bool
}

// Output holds the actions that the machine's caller must carry out, in field order.
type Output struct {
	References []KeyReference
	Records    []record.Record
	Replies    []Reply
	Log        []string // messages to log about conditions that may surprise users
}

// Apply handles an event that occurred at time now. Output accumulates until the next
// call to Drain.
func (m *Machine) Apply(now clock.Time, e Event) {
	m.now = now

	if request, hasID := openRequestOf(e); hasID {
		admitted := m.admit(request)
		if !admitted {
			return
		}
	}
	e.apply(m)
}

// Drain returns the output produced since the previous call.
func (m *Machine) Drain() Output {
	o := m.out
	m.out = Output{}
	return o
}

func (m *Machine) reply(a Reply) {
	m.closeRequest(a)
	m.out.Replies = append(m.out.Replies, a)
}

func (m *Machine) ok(t Ticket) { m.reply(Reply{Ticket: t, OK: true}) }

func (m *Machine) refuse(t Ticket, class, format string, args ...any) {
	m.reply(Reply{Ticket: t, Err: &Error{Class: class, Text: fmt.Sprintf(format, args...)}})
}

func (m *Machine) logf(format string, args ...any) {
	m.out.Log = append(m.out.Log, fmt.Sprintf(format, args...))
}

// waitList is a list of waiting callers.
type waitList interface {
	// removeWaiter removes a request and releases anything it had already acquired.
	removeWaiter(m *Machine, t Ticket)
}

// Expire reports that a request timed out.
type Expire struct{ Ticket Ticket }

// Leave reports that a caller stopped waiting. No response is sent.
type Leave struct{ Ticket Ticket }

func (e Expire) apply(m *Machine) {
	wasWaiting := m.stopWaiting(e.Ticket)
	if wasWaiting {
		m.reply(Reply{Ticket: e.Ticket, TimedOut: true})
	}
}

func (e Leave) apply(m *Machine) {
	m.stopWaiting(e.Ticket)
	m.closeRequest(Reply{Ticket: e.Ticket})
}

func (m *Machine) stopWaiting(t Ticket) bool {
	l := m.waiting[t]
	if l == nil {
		return false
	}
	delete(m.waiting, t)
	l.removeWaiter(m, t)
	return true
}

// wait adds a caller to a wait list, or responds immediately if NoWait is set.
func (m *Machine) wait(c Caller, l waitList) {
	if c.NoWait {
		l.removeWaiter(m, c.Ticket)
		m.reply(Reply{Ticket: c.Ticket, TimedOut: true})
		return
	}
	m.waiting[c.Ticket] = l
}

// doneWaiting removes a request that has received its response.
func (m *Machine) doneWaiting(t Ticket) { delete(m.waiting, t) }

// Tick advances time, expiring leases and deleting unused primitives.
type Tick struct {
	// UnresponsiveHosts lists the hosts with a worker or client that is connected but currently
	// unresponsive. A task there may be holding the GIL and blocking the rest of its
	// process, so leases on these hosts do not expire.
	UnresponsiveHosts []string

	// AbsentHosts has the hosts with a worker or client that is within its grace period.
	AbsentHosts map[string]Absence
}

// Absence is how the scheduler lost contact with a peer.
type Absence int

// Kinds of absence. A host with several peers has the highest.
const (
	Present Absence = iota
	HungUp          // it has probably exited
	CutOff          // leases on its host do not expire, even if their connections have closed
)

func (e Tick) apply(m *Machine) {
	// The session of an absent peer closes long after its connections.
	for o, at := range m.disconnected {
		if e.AbsentHosts[o.Host] != Present && m.now.Sub(at) <= disconnectWindow {
			m.disconnected[o] = m.now
		}
	}

	if len(e.UnresponsiveHosts)+len(e.AbsentHosts) > 0 {
		for _, s := range m.semaphores {
			s.extendUnresponsiveLeases(m, e)
		}
	}

	m.settle(e)
	if m.now.Sub(m.lastCheck) < m.c.CheckInterval {
		return
	}

	m.lastCheck = m.now
	m.expireReceipts()
	for _, k := range slices.Sorted(maps.Keys(m.semaphores)) {
		m.semaphores[k].cleanUp(m)
	}

	for _, k := range slices.Sorted(maps.Keys(m.queues)) {
		m.queues[k].cleanUp(m)
	}

	for host, at := range m.lostHosts {
		if m.now.Sub(at) > disconnectWindow {
			delete(m.lostHosts, host)
		}
	}
}
