package state

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// This file tracks clients and the results that they want. A client's references are what keep tasks alive.

// clientIndex holds the clients and the errors that have not been sent to them yet.
type clientIndex struct {
	byID           map[string]*client // added by getOrAddClient, also for a client that has not connected
	pendingErrors  []pendingError     // errors that wait for a worker's exit report
	rejectedGraphs []rejectedGraph    // the latest that admission plugins have rejected, oldest first
	refused        refusedTasks       // set by releaseFireAndForget
}

// client is the scheduler's record of a client and the results it wants.
type client struct {
	id          string
	connectedAt time.Time // when the machine first heard of it
	wantsWhat   []*task   // tasks that it holds futures for, in no particular order
	journal     *recorder // records changes of wantsWhat; nil without a journal, and for a batch's client

	// AddClient sets these.
	program       string             // description of its process, for users
	weight        float64            // its share of the threads; 1 applies unless it is positive
	inTask        bool               // a task or a worker created it, not a user
	python        wire.PythonProgram // version and environment of its Python tasks; zero for a Go client
	pythonProgram string             // python as a string

	modules *programModules // for its next Python tasks; set by DescribeModules

	submitted    bool                   // it has sent a graph
	cancelled    cancellation           // its latest cancellations, which share one event in the history
	batchBacklog int                    // tasks that its batch could run but has not added; set by AddBatchTasks
	rejections   map[wire.Key]rejection // its keys that have no task, until it releases them

	// unreportedGeneration is the number of its latest graph, until that has been acknowledged ahead of the next message
	// to it. It lets the client tell reports about that graph from earlier ones. It is the highest number so far, since a
	// graph that a Python signal handler submits can overtake the one that it has interrupted.
	unreportedGeneration int64
}

// getOrAddClient returns the client with an ID, creating it if necessary.
func (m *Machine) getOrAddClient(id string) *client {
	c := m.clients.byID[id]
	if c == nil {
		c = &client{id: id, connectedAt: m.event.wall, journal: m.journal}
		m.clients.byID[id] = c
	}
	return c
}

// addWant records that c wants t, unless it already does.
func (c *client) addWant(t *task) {
	if t.whoWants.find(c) == nil {
		t.whoWants.add(c, len(c.wantsWhat))
		c.wantsWhat = append(c.wantsWhat, t)
		if c.journal != nil {
			c.journal.want(c, t)
		}
	}
}

// removeWant records that the client no longer wants t. It reports whether the client
// wanted t before.
func (c *client) removeWant(t *task) bool {
	ref := t.whoWants.find(c)
	if ref == nil {
		return false
	}

	pos := int(ref.index)
	end := len(c.wantsWhat) - 1
	t.whoWants.remove(ref)

	if pos != end {
		moved := c.wantsWhat[end]
		c.wantsWhat[pos] = moved
		moved.whoWants.find(c).index = int32(pos)
	}

	c.wantsWhat[end] = nil
	c.wantsWhat = c.wantsWhat[:end]
	if c.journal != nil {
		c.journal.release(c, t)
	}
	return true
}

// fireAndForget is the ID of the pseudo-client that holds tasks whose results are never
// read. It releases each task as soon as the task finishes.
const fireAndForget = "fire-and-forget"

// releaseFireAndForget drops the fireAndForget client's reference to t if t has finished.
func (m *Machine) releaseFireAndForget(t *task) {
	if t.state != Memory && t.state != Erred {
		return
	}
	if c := m.clients.byID[fireAndForget]; c != nil && c.removeWant(t) {
		m.clients.refused.recordIfRefused(t)
		m.releaseIfUnneeded(t)
	}
}

// AddClient reports that a client connected.
type AddClient struct {
	ID      string
	Program string  // human-readable description of the client process, if provided
	Weight  float64 // share of the threads relative to other clients; 1 unless positive
	InTask  bool    // a task or a worker created it, so it says nothing about whether a user is still there

	// Python is the program of the client's Python tasks. It is zero for a Go client.
	Python wire.PythonProgram
}

func (e AddClient) apply(m *Machine) {
	c := m.getOrAddClient(e.ID)
	m.moveClient(c, e.Python)

	c.program = e.Program
	c.weight = e.Weight
	c.inTask = e.InTask
	c.python = e.Python
	c.pythonProgram = e.Python.String()
	m.describeShare(c)
}

// RemoveClient reports that a client disconnected. All of its keys are released.
type RemoveClient struct{ ID string }

func (e RemoveClient) apply(m *Machine) {
	c := m.clients.byID[e.ID]
	if c == nil {
		return
	}
	m.removeAllWants(c)
	delete(m.clients.byID, e.ID)
	m.placement.environments.changed = true
}

// removeAllWants releases all of c's keys, including the rejected ones.
func (m *Machine) removeAllWants(c *client) {
	for _, k := range slices.Sorted(maps.Keys(c.rejections)) {
		c.removeRejection(k)
	}

	for len(c.wantsWhat) > 0 {
		t := c.wantsWhat[len(c.wantsWhat)-1]
		c.removeWant(t)
		m.releaseIfUnneeded(t)
	}
}

// releaseIfUnneeded recommends releasing or forgetting t if it is no longer needed after
// a client released it.
func (m *Machine) releaseIfUnneeded(t *task) {
	switch {
	case t.state == Forgotten || t.whoWants.len() > 0:
	case t.unreferenced():
		m.transitions.recommend(t, Forgotten)
	case !t.needed():
		m.transitions.recommend(t, releasedIfUnneeded)
	}
}

// reportToClient sends the result or the error of a finished task to a client.
func (m *Machine) reportToClient(c *client, t *task) {
	switch t.state {
	case Memory:
		m.output.sendToClient(c, m.keyInMemoryMessage(t))
	case Erred:
		m.output.sendToClient(c, t.cause().Message(t.key))
	}
}

// sendCancelled tells c that its future for k will never finish.
func (m *Machine) sendCancelled(c *client, k wire.Key, reason, msg string) {
	m.output.sendToClient(c, &wire.CancelledKeys{Keys: []wire.Key{k}, Reason: reason, Msg: msg})
}

// ClientDesiresKeys reports that a client wants the results of the given keys. Like the
// other key events, it mirrors the Dask message of the same name.
type ClientDesiresKeys struct {
	Client string
	Keys   []wire.Key
}

func (e ClientDesiresKeys) apply(m *Machine) {
	c := m.getOrAddClient(e.Client)
	for _, k := range e.Keys {
		if m.reportRejection(c, k) {
			continue
		}

		t := m.tasks.Get(k)
		if t == nil {
			m.sendCancelled(c, k, "unknown", "the key is not known to the scheduler")
			continue
		}

		c.addWant(t)
		m.reportToClient(c, t)

		// The task is known only as another task's dependency, so its result must be computed again.
		if t.state == Released {
			m.transitions.recommend(t, Waiting)
		}

		// The task may have finished before it was handed to fire-and-forget, and no later transition would release it.
		m.releaseFireAndForget(t)
	}
}

// ClientReleasesKeys reports that a client no longer wants the results of the given keys.
type ClientReleasesKeys struct {
	Client    string
	Keys      []wire.Key
	Interrupt bool // as in CancelKeys
}

func (e ClientReleasesKeys) apply(m *Machine) {
	c := m.clients.byID[e.Client]
	if c == nil {
		return
	}

	for _, k := range e.Keys {
		c.removeRejection(k)
		if t := m.tasks.Get(k); t != nil && c.removeWant(t) {
			m.releaseIfUnneeded(t)
		}
	}

	if e.Interrupt {
		m.interrupt(e.Client, e.Keys)
	}
}

// ReportKey requests that the state of a key be sent to a client.
type ReportKey struct {
	Client string
	Key    wire.Key
}

func (e ReportKey) apply(m *Machine) {
	c := m.clients.byID[e.Client]
	if c == nil || m.reportRejection(c, e.Key) {
		return
	}

	if t := m.tasks.Get(e.Key); t != nil {
		m.reportToClient(c, t)
		return
	}
	m.sendCancelled(c, e.Key, "unknown", "the key is not known to the scheduler")
}

// check verifies that wantsWhat and whoWants are consistent.
func (ix *clientIndex) check(m *Machine, report reportFunc) {
	for _, c := range ix.byID {
		for i, t := range c.wantsWhat {
			if ref := t.whoWants.find(c); ref == nil || int(ref.index) != i || m.tasks.Get(t.key) != t {
				report("incorrect index in "+c.id+".wantsWhat", t.key)
			}
		}
	}

	for t := range m.tasks.All() {
		for i := range t.whoWants.len() {
			if ref := t.whoWants.ref(i); int(ref.index) >= len(ref.node.wantsWhat) || ref.node.wantsWhat[ref.index] != t ||
				ix.byID[ref.node.id] != ref.node {
				report("incorrect index in "+ref.node.id+".wantsWhat", t.key)
			}
		}
	}

	// Per-client allowance: errors of released or retried tasks linger until
	// sendPendingErrors runs.
	const outdated = 100
	if len(ix.pendingErrors) > m.tasks.Len()+outdated*len(ix.byID) {
		report("too many pending errors", "")
	}
}

// ClientInfo describes a client.
type ClientInfo struct {
	ID      string
	Program string // human-readable description of the client process
	Wants   int
	Since   time.Time
	Python  wire.PythonProgram
}

// Clients returns all clients, sorted by ID.
func (m *Machine) Clients() []ClientInfo {
	r := make([]ClientInfo, 0, len(m.clients.byID))
	for _, c := range m.clients.byID {
		r = append(r, ClientInfo{ID: c.id, Program: c.program, Wants: len(c.wantsWhat), Since: c.connectedAt, Python: c.python})
	}
	slices.SortFunc(r, func(a, b ClientInfo) int { return strings.Compare(a.ID, b.ID) })
	return r
}

// Wants returns the keys that a client wants.
func (m *Machine) Wants(client string) []wire.Key {
	if c := m.clients.byID[client]; c != nil {
		return keysOf(c.wantsWhat)
	}
	return nil
}
