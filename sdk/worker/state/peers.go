package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/helper/heap"
)

// A peer is another worker that holds inputs of local tasks.
type peer struct {
	address       string
	host          string
	values        int                      // number of tasks that list it in whoHas
	alone         []*peer                  // shared whoHas slice for tasks held only by this peer
	queue         heap.Heap[*fetchRequest] // most urgent first
	newest        *fetchRequest            // latest request in queue, or nil if unknown
	inFlight      bool
	inFlightBytes int64 // size of the transfer in progress
	busy          bool
}

// A fetchRequest holds the values that one task needs from a peer.
type fetchRequest struct {
	priority Priority
	values   []requestedValue
	first    [1]requestedValue // inline storage for values, since most tasks need only one
}

// A requestedValue becomes stale when the task's epoch changes.
type requestedValue struct {
	task  *Task
	epoch uint32
}

func (p *peer) addRequest(t *Task) {
	r := p.newest
	if r == nil || r.priority != t.priority {
		r = &fetchRequest{priority: t.priority}
		r.values = r.first[:0]
		p.newest = r
		p.queue.Push(r)
	}
	r.values = append(r.values, requestedValue{task: t, epoch: t.epoch})
}

// nextRequested returns the most urgent task to fetch from p, or nil. It discards stale
// requests.
func (p *peer) nextRequested() *Task {
	for p.queue.Len() > 0 {
		r := p.queue.First()
		for len(r.values) > 0 {
			if v := r.values[0]; v.task.State == Fetch && v.task.epoch == v.epoch {
				return v.task
			}
			r.values = r.values[1:]
		}

		p.queue.Pop()
		if r == p.newest {
			p.newest = nil
		}
	}
	return nil
}

func (m *Machine) getOrCreatePeer(address string) *peer {
	p := m.copies.peers[address]
	if p == nil {
		p = &peer{
			address: address,
			host:    m.config.Host(address),
			queue:   heap.New(func(a, b *fetchRequest) bool { return a.priority.less(&b.priority) }),
		}

		p.alone = []*peer{p}
		m.copies.peers[address] = p
		m.copies.peerList = append(m.copies.peerList, p)
	}
	return p
}

// startCopies starts fetching from as many peers as the limits allow.
func (m *Machine) startCopies() {
	for m.copies.fetching > 0 && !m.throttled() {
		p := m.bestPeer()
		if p == nil {
			return
		}

		next := p.nextRequested()
		if m.paused && !m.fetchesWhilePaused(next) {
			return
		}
		if m.shouldDelayFetch(next) {
			return
		}
		m.startGather(p)
	}
	m.copies.replicas = m.copies.replicas && m.copies.fetching > 0
}

// fetchesWhilePaused reports whether a paused worker should still fetch t. It does so for
// replicas that the scheduler is rescuing from a retiring worker, as long as memory use
// stays below the midpoint between the pause and terminate thresholds.
func (m *Machine) fetchesWhilePaused(t *Task) bool {
	used := m.memory.process + m.memory.added + m.copies.inFlightBytes
	return t.replicaWanted && used+max(t.Nbytes, 1) <= m.config.Memory.Pause/8*9
}

// throttled reports whether the transfer limits have been reached. The peer limit is
// ignored while transfers are small.
func (m *Machine) throttled() bool {
	if m.copies.inFlight == 0 {
		return false
	}

	atPeerLimit := m.copies.inFlight >= m.config.MaxPeers && m.copies.inFlightBytes >= m.config.ThrottleFrom
	atByteLimit := m.config.TransferLimit > 0 && m.copies.inFlightBytes >= m.config.TransferLimit
	return atPeerLimit || atByteLimit
}

// bestPeer returns the peer with the most urgent request. Ties go to a peer on this host,
// then to the peer with the most values, and are otherwise broken randomly.
func (m *Machine) bestPeer() *peer {
	var best *peer
	ties := 1
	for _, p := range m.copies.peerList {
		if p.inFlight || p.busy || p.nextRequested() == nil {
			continue
		}

		order := 1
		if best != nil {
			order = m.comparePeers(p, best)
		}

		switch {
		case order > 0:
			best = p
			ties = 1
		case order == 0:
			ties++
			if m.rng.IntN(ties) == 0 {
				best = p
			}
		}
	}

	return best
}

// comparePeers returns a positive number if p is better than q, and a negative number if
// it is worse.
func (m *Machine) comparePeers(p, q *peer) int {
	a, b := p.queue.First().priority, q.queue.First().priority
	switch {
	case a.less(&b):
		return 1
	case b.less(&a):
		return -1
	}

	pIsLocal := p.host == m.host
	qIsLocal := q.host == m.host
	if pIsLocal != qIsLocal {
		if pIsLocal {
			return 1
		}
		return -1
	}
	return p.values - q.values
}

// maxKeysPerGather is the number of values requested from a peer at a time, so that
// tasks can use one batch while the next is in flight. It is exceeded only if a single
// task needs more, since that task could not start any sooner.
const maxKeysPerGather = 128

// startGather requests one batch of p's most urgent values.
func (m *Machine) startGather(p *peer) {
	gather := Gather{Peer: p.address}
	limit := m.config.BatchBytes
	if l := m.config.TransferLimit; l > 0 {
		limit = min(limit, l-m.copies.inFlightBytes)
	}

	var last Priority // values needed by the same task share a priority
	for t := p.nextRequested(); t != nil; t = p.nextRequested() {
		size := max(t.Nbytes, 1)
		if len(gather.Keys) > 0 && gather.Nbytes+size > limit {
			break
		}

		forAnotherTask := len(gather.Keys) > 0 && t.priority != last
		if forAnotherTask && len(gather.Keys) >= maxKeysPerGather {
			break
		}
		if forAnotherTask && size >= orderedSize && m.isMemoryLow(gather.Nbytes+size) {
			break
		}

		last = t.priority
		m.copies.fetching--
		t.source = p
		m.setState(t, Flight)
		gather.Keys = append(gather.Keys, t.Key)
		gather.Generations = append(gather.Generations, t.generation)
		gather.Nbytes += size
	}

	if len(gather.Keys) == 1 {
		gather.Program = programOfWaiters(m.tasks.Get(gather.Keys[0]))
	}

	p.inFlight = true
	p.inFlightBytes = gather.Nbytes
	m.copies.inFlight++
	m.copies.inFlightBytes += gather.Nbytes
	m.out.Gather = append(m.out.Gather, gather)
}

// programOfWaiters returns the program of the tasks waiting for t, or "" if they do not
// all share one.
func programOfWaiters(t *Task) (program string) {
	for _, w := range t.waiters {
		if w.outdated() {
			continue
		}

		next := w.task.Msg.Program
		if next == "" || (program != "" && next != program) {
			return ""
		}
		program = next
	}
	return program
}

func (m *Machine) retryPeer(address string) {
	if p := m.copies.peers[address]; p != nil {
		p.busy = false
		m.forgetIdlePeer(p)
	}
}

// removePeer removes a peer from the holders of all values.
func (m *Machine) removePeer(address string) {
	p := m.copies.peers[address]
	if p == nil {
		return
	}

	lost := make([]*Task, 0, p.values)
	for t := range m.tasks.All() {
		if slices.Contains(t.whoHas, p) {
			lost = append(lost, t)
		}
	}
	sortTasks(lost)

	for _, t := range lost {
		m.removeHolder(t, p)
		if t.State == Fetch && len(t.whoHas) == 0 {
			m.stopFetch(t)
			m.toMissing(t)
		}
	}

	p.queue.Fill(nil)
	p.newest = nil
	m.forgetIdlePeer(p)
}

// forgetIdlePeer removes p if this worker needs nothing from it.
func (m *Machine) forgetIdlePeer(p *peer) {
	if p.inFlight || p.busy || p.values > 0 || p.nextRequested() != nil {
		return
	}
	delete(m.copies.peers, p.address)
	m.copies.peerList = slices.DeleteFunc(m.copies.peerList, func(q *peer) bool { return q == p })
}
