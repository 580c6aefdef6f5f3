package programs

import (
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/program/delivery"
)

const (
	// fanOut is the number of hosts to which the scheduler, and each host, sends a file.
	fanOut = 2

	// maxChildren limits the hosts that one serves, including the children that it adopts from failed hosts.
	maxChildren = 2 * fanOut

	// maxCandidates limits the free slots that are considered for one request.
	maxCandidates = 32

	// maxReports is the number of failed parents after which a host is taken to be behind a firewall.
	maxReports = 4

	// treeLifetime is how long a tree outlasts the last request for its file. Hosts are not removed when
	// they leave, so an old tree would mostly name hosts that are gone.
	treeLifetime = time.Minute
)

// trees decides where each host gets a file from. It is safe for concurrent use.
type trees struct {
	mu     sync.Mutex
	byFile map[string]*tree
}

// tree has the hosts that are downloading a file or recently did.
type tree struct {
	hosts     map[string]*host // by ticket
	slots     []*host          // each host once for every child that it can take, oldest first
	roots     int              // serving hosts that were told to use the scheduler when they joined
	checksums func() ([]byte, error)
	expiry    *time.Timer
}

type host struct {
	address  string // "" if it does not serve
	ticket   string
	parent   *host // nil for the scheduler
	children int
	failed   bool // a child has given up on it
	reports  int  // number of parents that it has given up on
}

// assign returns the peer from which the sender of m should get the file, or nil if the scheduler should send
// it. The caller must add the checksums, which take time to compute.
func (ts *trees) assign(m *delivery.Read, read Reader) (source *delivery.Source, checksums func() ([]byte, error)) {
	ts.mu.Lock()
	defer ts.mu.Unlock()

	t := ts.byFile[m.ID]
	if t != nil {
		t.expiry.Reset(treeLifetime)
	}
	if m.Ticket == "" {
		return nil, nil
	}

	if t == nil {
		t = ts.add(m.ID, read)
	}

	parent := t.parentOf(m)
	if parent == nil {
		return nil, nil
	}
	return &delivery.Source{Address: parent.address, Ticket: parent.ticket}, t.checksums
}

// add creates a file's tree. The caller must hold the lock.
func (ts *trees) add(id string, read Reader) *tree {
	t := &tree{hosts: map[string]*host{}}
	remove := func() {
		ts.mu.Lock()
		defer ts.mu.Unlock()

		t.expiry.Stop()
		if ts.byFile[id] == t {
			delete(ts.byFile, id)
		}
	}

	t.expiry = time.AfterFunc(treeLifetime, remove)
	t.checksums = sync.OnceValues(func() ([]byte, error) {
		sums, err := delivery.Checksums(read)
		if err != nil { // let the next request retry
			remove()
		}
		return sums, err
	})

	if ts.byFile == nil {
		ts.byFile = map[string]*tree{}
	}
	ts.byFile[id] = t
	return t
}

// addSource adds a host that has a file, if others are downloading it.
func (ts *trees) addSource(id, address, ticket string) {
	ts.mu.Lock()
	defer ts.mu.Unlock()

	if t := ts.byFile[id]; t != nil && t.hosts[ticket] == nil {
		t.add(&host{address: address, ticket: ticket})
	}
}

func (ts *trees) clear() {
	ts.mu.Lock()
	defer ts.mu.Unlock()

	for _, t := range ts.byFile {
		t.expiry.Stop()
	}
	ts.byFile = nil
}

// parentOf returns the parent of the host that sent m, or nil for the scheduler. A repeated request changes nothing.
func (t *tree) parentOf(m *delivery.Read) *host {
	h := t.hosts[m.Ticket]
	switch {
	case h == nil:
		h = &host{address: m.Peer, ticket: m.Ticket}
		if t.roots == fanOut {
			t.attach(h)
		} else if h.address != "" {
			t.roots++
		}
		t.add(h)

	case h.parent != nil && h.parent.ticket == m.Failed:
		h.reports++
		if h.reports > maxReports {
			h.parent = nil
			break
		}

		h.parent.failed = true
		t.attach(h)
	}
	return h.parent
}

func (t *tree) add(h *host) {
	t.hosts[h.ticket] = h
	if h.address == "" {
		return
	}

	for range fanOut {
		t.slots = append(t.slots, h)
	}
}

// attach chooses a parent for h. It prefers an ancestor, which has at least the chunks that h has.
func (t *tree) attach(h *host) {
	parent := h.parent
	for parent != nil && (parent.failed || parent.children >= maxChildren) {
		parent = parent.parent
	}
	if parent == nil {
		parent = t.takeSlot(h)
	}

	h.parent = parent
	if parent != nil {
		parent.children++
	}
}

// takeSlot returns the oldest host that has room for h and does not wait for it, or nil.
func (t *tree) takeSlot(h *host) *host {
	for len(t.slots) > 0 && t.slots[0].failed {
		t.slots = t.slots[1:]
	}

	for i, candidate := range t.slots[:min(len(t.slots), maxCandidates)] {
		if !candidate.failed && !candidate.dependsOn(h) {
			t.slots[i] = t.slots[0]
			t.slots = t.slots[1:]
			return candidate
		}
	}
	return nil
}

// dependsOn reports whether other is h or one of its ancestors.
func (h *host) dependsOn(other *host) bool {
	for ancestor := h; ancestor != nil; ancestor = ancestor.parent {
		if ancestor == other {
			return true
		}
	}
	return false
}
