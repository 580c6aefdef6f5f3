package state

// Moving an input to another host costs more than the wait for it: both ends spend CPU time, the
// copy takes memory, and other transfers slow down. A task whose inputs are large for its duration
// therefore stays on their host, even while threads elsewhere are idle, until the wait there is
// several times as long as the transfer. Within a single host, a transfer costs a copy into new shared
// memory, so the same holds for the worker that has large inputs.

const (
	// fetchLatency is the fixed overhead of fetching one dependency, in seconds,
	// excluding the transfer time.
	fetchLatency = 1e-3

	// sameHostSpeedup is how much faster shared memory or loopback is assumed to be than the network.
	sameHostSpeedup = 10

	// minLocalBytes is the size of the inputs below which a transfer costs little more than its latency.
	minLocalBytes = 64 << 10

	// A task waits for between minWaitRatio and maxWaitRatio times its transfer, and longer the less work
	// a move would offload. It does not wait if it takes more than maxWaitRatio times the transfer.
	minWaitRatio, maxWaitRatio = 2, 32

	// maxSummedTasks is the number of a worker's tasks from which its backlog is estimated.
	maxSummedTasks = 64
)

// heldInputs is a worker's or host's share of the inputs of the task being placed. It is valid for
// a single placement decision.
type heldInputs struct {
	decisionID uint64 // the other fields are stale unless this equals placement.decisionID
	nbytes     int64  // total size of the inputs that it holds
	count      int32  // their number
	last       int32  // position of the last input that was counted, from 1
}

// add counts the input at a position once, and reports whether it is the first of this decision.
func (h *heldInputs) add(decisionID uint64, position int, nbytes int64) (first bool) {
	first = h.decisionID != decisionID
	if first {
		*h = heldInputs{decisionID: decisionID}
	}

	if h.last != int32(position+1) {
		h.last = int32(position + 1)
		h.nbytes += nbytes
		h.count++
	}
	return first
}

// spansHosts reports whether some transfers use the network. On a single host, the measured
// bandwidth is the one within that host.
func (ix *workerIndex) spansHosts() bool { return ix.sets.hosts > 1 }

// sumInputs begins a decision. It totals the task's input bytes per worker and host, and records those
// workers in holders. Of the holders of an input with many replicas, it records only a sample.
func (c *workerChoice) sumInputs() {
	p := c.placement
	p.decisionID++
	p.holders = p.holders[:0]
	p.widelyReplicated = p.widelyReplicated[:0]
	spansHosts := p.workers.spansHosts()

	for i := range c.task.dependencies {
		d := c.task.dependencies[i].task
		n := c.sizeOf(d)
		c.inputBytes += n

		replicas := d.whoHas.len()
		if replicas > maxComparedWorkers {
			p.widelyReplicated = append(p.widelyReplicated, d)
			continue
		}

		for j := range replicas {
			w := d.whoHas.at(j)
			if w.inputs.add(p.decisionID, i, n) {
				p.holders = append(p.holders, w)
			}
			if spansHosts {
				w.index.host.inputs.add(p.decisionID, i, n)
			}
		}
	}

	// Each decision samples other holders, which spreads the dependents over them.
	for _, d := range p.widelyReplicated[:min(len(p.widelyReplicated), maxComparedIdle)] {
		for j := range uint64(maxComparedWorkers) {
			w := d.whoHas.at(int((p.decisionID*maxComparedWorkers + j) % uint64(d.whoHas.len())))
			if w.inputs.decisionID != p.decisionID {
				w.inputs = heldInputs{decisionID: p.decisionID}
				p.holders = append(p.holders, w)
			}
		}
	}
}

// heldBy returns the size and number of the task's inputs that w holds, and the size of those on its host.
func (c *workerChoice) heldBy(w *worker) (nbytes int64, count int, hostBytes int64) {
	if w.inputs.decisionID == c.decisionID {
		nbytes = w.inputs.nbytes
		count = int(w.inputs.count)
	}

	hostBytes = nbytes
	if host := w.index.host; host != nil && host.inputs.decisionID == c.decisionID {
		hostBytes = host.inputs.nbytes
	}

	for _, d := range c.widelyReplicated {
		if d.whoHas.find(w) != nil {
			nbytes += c.sizeOf(d)
			hostBytes += c.sizeOf(d)
			count++
		}
	}
	return nbytes, count, hostBytes
}

// fetchSeconds returns how long it takes to fetch some bytes from other hosts and some from the same host.
func (ix *workerIndex) fetchSeconds(remote, local int64) float64 {
	return (float64(remote) + float64(local)/sameHostSpeedup) / ix.bandwidth
}

// transferTo returns how long w would take to fetch the inputs of t that it does not hold, and the
// size of all inputs.
func (s *shared) transferTo(w *worker, t *task) (seconds float64, inputBytes int64) {
	var remote, local int64
	for i := range t.dependencies {
		d := t.dependencies[i].task
		n := s.sizeOf(d)
		inputBytes += n

		switch {
		case d.whoHas.find(w) != nil: // no transfer
		case s.workers.spansHosts() && d.isOnHostOf(w):
			local += n
		default:
			remote += n
		}
	}
	return s.workers.fetchSeconds(remote, local), inputBytes
}

// isOnHostOf reports whether one of the first holders of t's result shares a host with w.
func (t *task) isOnHostOf(w *worker) bool {
	for i := range min(t.whoHas.len(), maxComparedWorkers) {
		if t.whoHas.at(i).index.host == w.index.host {
			return true
		}
	}
	return false
}

// inputHost returns the host that holds the most input bytes of the task, or nil if no host holds many.
func (c *workerChoice) inputHost() (best *workerSet) {
	if !c.workers.spansHosts() {
		return nil
	}

	most := int64(minLocalBytes - 1)
	for _, w := range c.holders {
		if host := w.index.host; host.inputs.decisionID == c.decisionID && host.inputs.nbytes > most {
			best = host
			most = host.inputs.nbytes
		}
	}
	return best
}

// availableOn returns some of a host's workers with a free slot, preferring those with an idle thread.
func (ix *workerIndex) availableOn(host *workerSet) (found []*worker) {
	if host == nil || len(host.members) == 1 {
		return nil
	}

	ix.refreshSets()
	for level := levelIdleThread; level >= levelFreeSlot && found == nil; level-- {
		ix.searchSet(host, &resourceVector{dimLevel: float32(level)}, func(w *worker) bool {
			found = append(found, w)
			return len(found) < maxComparedIdle
		})
	}
	return found
}

// localityWait returns how many seconds t should wait near its inputs rather than move them. It is 0 if
// they are too small to matter. Inputs with many dependents do not count, since one copy serves them all.
func (p *placement) localityWait(t *task) float64 {
	var total, largest int64
	users := 1
	for i := range t.dependencies {
		d := t.dependencies[i].task
		if len(d.dependents) > minSharedDependents {
			continue
		}

		n := p.sizeOf(d)
		total += n
		if n > largest {
			largest = n
			users = max(int(d.waiters)/2, 1) // half of them could use the copy
		}
	}

	if total < minLocalBytes {
		return 0
	}

	transfer := float64(total) / p.workers.bandwidth
	work := t.prefix.typicalSeconds() * float64(users)
	switch {
	case work > maxWaitRatio*transfer: // the transfer is negligible
		return 0
	case t.prefix.samples > 0:
		return stealLatency + transfer*min(max(transfer/work, minWaitRatio), maxWaitRatio)
	case len(t.dependents) > 0 && p.config.WorkStealing: // steps within a graph are often slices, and stealing corrects a mistake
		return stealLatency + transfer*minWaitRatio
	}
	return 0
}

// backlogSeconds estimates how long a new task would wait on w. Unlike the occupancy, it is not
// inflated by assumed durations or by one run that was preempted.
func (p *placement) backlogSeconds(w *worker) float64 {
	if w.usedSlots() < w.nthreads {
		return 0
	}

	sample := w.processing[max(len(w.processing)-maxSummedTasks, 0):]
	sum := 0.0
	for _, t := range sample {
		if !t.is(flagSeceded) {
			sum += t.threadSeconds(t.prefix.typicalSeconds())
		}
	}

	sum *= float64(len(w.processing)) / float64(max(len(sample), 1))
	return sum/float64(w.nthreads) + p.event.now.Sub(w.backlog.lastProgress).Seconds()
}

// inputsNear returns the size of the task's inputs that w can use without a costly transfer.
func (c *workerChoice) inputsNear(w *worker) int64 {
	held := &w.inputs
	if c.workers.spansHosts() {
		held = &w.index.host.inputs
	}

	if held.decisionID != c.decisionID {
		return 0
	}
	return held.nbytes
}

// workerNearInputs returns the worker on which t should wait so that its inputs stay where they are, or nil.
func (p *placement) workerNearInputs(t *task) *worker {
	localityWait := p.localityWait(t)
	if localityWait == 0 {
		return nil
	}

	// A move gains nothing while the other workers can start tasks that need no transfer. In the queue, t would need a
	// free slot, and the less urgent tasks that wait at their inputs would pass it and pile up their results.
	next := t.restrictions.queue.peek()
	othersHaveWork := next != nil && p.hasNeighbors(next) && p.config.WorkStealing

	minBytes := int64(minLocalBytes)
	if !p.workers.spansHosts() && !othersHaveWork {
		if t.prefix.samples == 0 {
			return nil // a needless copy costs less than the delay of a long task
		}
		minBytes = significantBytes
	}

	c := workerChoice{placement: p, task: t}
	c.sumInputs()

	var most int64
	for _, w := range p.holders {
		most = max(most, c.inputsNear(w))
	}
	if most < minBytes {
		return nil
	}

	for _, workers := range [...][]*worker{p.holders, p.workers.availableOn(c.inputHost())} {
		for _, w := range workers {
			holdsNearlyAsMuch := c.inputsNear(w) >= most/4*3
			if holdsNearlyAsMuch && w.acceptsTasks() && !w.backlog.overdue && t.restrictions.prefers(w) && p.canQueueOn(t, w) {
				c.compare(w)
			}
		}
	}

	if c.best == nil {
		return nil
	}

	if othersHaveWork || p.backlogSeconds(c.best) <= localityWait {
		return c.best
	}
	return nil
}
