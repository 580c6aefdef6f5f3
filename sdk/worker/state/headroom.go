package state

import (
	"cmp"
	"time"
)

const (
	// maxLibraries limits MemorySample.Libraries, since tasks may also map data files. It also applies without Python.
	maxLibraries = 96 << 20

	// Unmanaged memory is worth a collection once it has grown by 1/garbageShare of the limit.
	garbageShare = 20

	// A worker spills 1/batchShare of the limit more than it must, so that the next tasks run while that is written.
	batchShare = 50

	// releaseShare limits such collections to 1/releaseShare of the time, unless the process
	// would otherwise grow well beyond its thresholds.
	releaseShare = 8

	// Running tasks are worth waiting for once they hold 1/runningShare of the limit.
	runningShare = 32

	// A task that has waited for stallTimeout starts anyway if the running tasks used less
	// than 1/idleShare of a CPU in that time, since they may be waiting for it.
	stallTimeout = time.Minute
	idleShare    = 10

	// guessTimeout is how long a need that was only guessed makes work wait for running
	// tasks that are not growing.
	guessTimeout = time.Second
)

// A stall is a period in which work is held back and no task finishes, except for those
// that passed it.
type stall struct {
	active       bool
	since        time.Duration
	cpu          time.Duration
	process      int64
	collectedAt  time.Duration
	guessExpired bool // guessTimeout has passed
	expired      bool // the next task starts without waiting for running tasks
}

// thresholds returns the expected process memory above which the worker frees memory, the
// level that it then aims for, and the level above which it runs fewer tasks at once.
func (m *Machine) thresholds() (ceiling, floor, hard int64) {
	l := &m.config.Memory
	hard = l.Limit
	if l.Pause > 0 {
		hard = l.Pause
	}

	if l.Spill <= 0 {
		return hard, hard, hard
	}

	libraries := cmp.Or(m.memory.libraries, maxLibraries)
	ceiling = min(max(l.Floor, l.Spill-libraries), hard)
	floor = ceiling - l.Limit/batchShare
	return ceiling, floor, hard
}

// resident returns the size of the values in memory, including those being written.
func (m *Machine) resident() int64 { return m.stats.Managed - m.stats.SpilledMemory }

// measure records a sample. The process already holds pending bytes of a value that is
// about to be stored.
func (m *Machine) measure(e *MemorySample, pending int64) {
	mem := &m.memory

	// Samples from different goroutines can overtake each other.
	if e.Now >= mem.now || e.Collected > 0 {
		mem.now = max(mem.now, e.Now)
		mem.process = e.Process
		mem.added = -pending
		mem.starting = e.Starting
		mem.unmanaged = e.Process - m.resident() - pending
		mem.freesAtOnce = e.FreesAtOnce || m.config.Memory.FreesAtOnce

		if mem.freesAtOnce && m.stats.OnDisk == 0 { // spill files are mapped too
			mem.libraries = min(e.Libraries, maxLibraries)
		}

		if !mem.sampled || mem.unmanaged < mem.baseline {
			mem.sampled = true
			mem.baseline = max(mem.unmanaged, 0) // views make values look larger than the process
		}

		// What running tasks hold survives a collection, but may be garbage later.
		if e.Collected > 0 {
			mem.baseline = max(mem.baseline, mem.unmanaged-mem.reserved)
		}
	}

	m.observeRuns(max(e.Peak, e.Process))
	mem.sampleRequested = false

	switch s := &mem.stall; {
	case !mem.holding && !mem.isPassing():
		*s = stall{}
	case !s.active || e.Process > s.process+m.config.Memory.Limit/runningShare:
		*s = stall{active: true, since: e.Now, cpu: e.CPU, process: e.Process}
	case e.Now-s.since >= stallTimeout:
		idle := e.CPU-s.cpu < stallTimeout/idleShare
		*s = stall{active: true, since: e.Now, cpu: e.CPU, process: e.Process, guessExpired: true, expired: idle}
	case e.Now-s.since >= guessTimeout:
		s.guessExpired = true
	}

	if mem.stall.guessExpired {
		for i := range mem.runs {
			if r := &mem.runs[i]; r.passed == notPassed {
				mem.reserve(r, r.proven)
			}
		}
	}
}

// collectIfStalled orders a collection now and then while work waits for long tasks. What
// they have freed looks as if it were in use until their allocator returns it.
func (m *Machine) collectIfStalled() {
	mem := &m.memory
	s := &mem.stall
	if !s.active || mem.alone > 0 || mem.reserved < m.config.Memory.Limit/runningShare {
		return
	}

	if mem.now-max(s.since, s.collectedAt) >= settleTime && m.requestGC() {
		s.collectedAt = mem.now
	}
}

// expected returns the process memory once the running tasks have reached their peaks and
// the transfers have arrived, assuming that freed values have left the process.
func (m *Machine) expected() int64 {
	mem := &m.memory
	unmanaged := mem.unmanaged
	if mem.reserved > 0 {
		unmanaged = max(unmanaged, mem.unmanagedBeforeRuns()+mem.reserved)
	}
	return unmanaged + m.resident() + m.copies.inFlightBytes
}

// garbage returns how much unmanaged memory a collection may release.
func (m *Machine) garbage() int64 {
	mem := &m.memory
	if !mem.dirty {
		return 0
	}
	return max(mem.unmanaged-mem.baseline-mem.reserved, 0)
}

// releases reports whether a collection is in progress, after ordering one if that much
// garbage justifies it.
func (m *Machine) releases(garbage int64, urgent bool) bool {
	mem := &m.memory
	limit := m.config.Memory.Limit
	worthwhile := mem.dirty && limit > 0 && garbage >= limit/garbageShare
	due := urgent || mem.now >= mem.nextRelease
	if !mem.collecting && worthwhile && due {
		m.collect()
	}
	return mem.collecting
}

// admit reports whether t may start now, and if so reserves its memory. Otherwise it starts
// to make room, and other tasks may start before t only if lookPast says so.
func (m *Machine) admit(t *Task) bool {
	mem := &m.memory
	if m.config.Memory.Limit <= 0 {
		return true
	}

	r := m.planRun(t)
	if (r.probe && r.estimate.probing) || (mem.alone > 0 && !mem.stall.expired) {
		m.hold()
		return false
	}

	if m.passing.open && !m.mayPass(&r) {
		return false
	}

	significant := r.need >= large || r.alone || (r.probe && mem.reserved >= large)
	if significant && m.taskWaits(&r) {
		return false
	}

	// The blocked task starts without room once waiting cannot help. Those that pass it never do.
	if _, _, hard := m.thresholds(); significant && m.passing.open && m.expected()+r.need > hard {
		return false
	}

	if !m.passing.open && !t.priority.less(&m.passing.blocked) {
		m.unblock()
	}

	mem.stall.expired = false
	m.trackRun(&r)
	return true
}

// taskWaits reports whether a task with a significant need must wait.
func (m *Machine) taskWaits(r *run) bool {
	mem := &m.memory
	ceiling, _, hard := m.thresholds()

	// Memory is not freed for a task that would only be prefetched.
	if m.slots.executing >= m.config.NThreads {
		return r.alone || m.expected()+r.need > ceiling
	}

	resultOverflows := r.estimate.result >= large && mem.process+mem.added+r.estimate.result > hard
	if m.isDiskFull() && m.config.Memory.Pause > 0 && resultOverflows {
		mem.awaited = r.estimate.result // the worker pauses instead of filling up with results
		return true
	}

	othersActive := m.slots.executing > 0 || m.copies.inFlightBytes >= large
	waitsToRunAlone := r.alone && !mem.stall.expired && othersActive
	if waitsToRunAlone || m.needsHeadroom(r.demand()) {
		mem.reclaiming = true
		m.hold()
		return true
	}
	return false
}

// A demand is the memory in bytes that a task or transfer needs to start.
type demand struct {
	task      *Task // nil for a transfer
	need      int64
	proven    int64 // the part of need that is worth a long wait; see run.proven
	temporary int64 // the part of need that is freed when the task finishes
}

func (r *run) demand() demand {
	lasting := max(r.estimate.result, r.requested) // a request follows a death, so no risk is taken with it
	return demand{task: r.task, need: r.need, proven: r.proven, temporary: max(r.need-lasting, 0)}
}

// peakAllowance returns how far the process may pass the ceiling, given the temporary memory of a task that is about to
// start. Room that is made for temporary memory is empty again when its task finishes. Dask, which measures now and
// then, rarely spills for such a peak either.
func (m *Machine) peakAllowance(temporary int64) int64 {
	for i := range m.memory.runs {
		temporary += m.memory.runs[i].demand().temporary
	}

	ceiling, _, hard := m.thresholds()
	margin := m.config.Memory.Limit / garbageShare
	highest := m.config.Memory.Spill
	if m.memory.freesAtOnce { // Go's runtime would collect constantly above Spill
		highest += margin
	}

	highest = min(highest, hard-margin)
	return max(min(temporary, highest-ceiling), 0)
}

// hold records that a task or transfer is held back, and asks for the sample that may end that.
func (m *Machine) hold() {
	mem := &m.memory
	mem.holding = true
	if !mem.sampleRequested {
		mem.sampleRequested = true
		m.out.Memory.Sample = true
	}
}

// needsHeadroom frees memory for d, and reports whether to wait for that or for running tasks. It returns false
// once waiting cannot help, whether or not there is room; a received value that does not fit goes to disk.
func (m *Machine) needsHeadroom(d demand) bool {
	mem := &m.memory
	limits := &m.config.Memory

	ceiling, floor, hard := m.thresholds()
	allowance := m.peakAllowance(d.temporary)
	garbageCeiling := ceiling + max(allowance, limits.Limit/garbageShare)
	ceiling += allowance
	floor += allowance

	expected := m.expected() + d.need

	// Values that were freed since the last sample may still be resident.
	freed := max(mem.process+mem.added-mem.unmanaged-m.resident(), 0)
	urgent := expected+freed > hard
	if expected <= ceiling && !urgent {
		return false
	}

	if m.expiringBytes() > 0 {
		return true // until they are freed, or until the sample that hold requests
	}

	// Decide whether the work in progress holds enough memory to be worth waiting for.
	runsHold := mem.reserved >= limits.Limit/runningShare
	transfersHold := d.task != nil && m.copies.inFlightBytes >= limits.Limit/runningShare
	othersHold := (runsHold || transfersHold) && !mem.stall.expired
	if mem.stall.guessExpired && (d.proven < large || expected-d.need+d.proven <= hard) {
		othersHold = false
	}

	garbage := m.garbage()
	if othersHold && expected-m.resident()-garbage > hard {
		return true // spilling would not be enough
	}
	if garbage < limits.Limit/garbageShare {
		garbage = 0
	}

	live := expected - garbage // garbage is reused or released, so it is no reason to spill
	if urgent {
		garbage += freed
	}
	if d.proven >= limits.Limit { // the estimates have proved wrong, so release everything
		garbage = limits.Limit
	}

	// Go's runtime keeps its heap below the spill threshold, but Python's allocators have no limit.
	overshoots := urgent || (mem.freesAtOnce && expected > garbageCeiling)
	if mem.writingBytes == 0 && (overshoots || live > ceiling) && m.releases(garbage, overshoots) {
		return true
	}

	if limits.Spill > 0 && (live > ceiling || d.proven >= limits.Limit) {
		m.spillFor(live-floor, d.task)
		if d.task != nil && live-mem.writingBytes > limits.Limit {
			m.spillInputs(d.task)
		}
	}

	if mem.writingBytes > 0 && (live > ceiling || overshoots) {
		if mem.now >= mem.nextSlowdown {
			mem.nextSlowdown = mem.now + warningInterval
			m.out.Memory.Slowdown = true
		}
		return true
	}

	return othersHold && expected > hard
}

// spillFor spills values other than t's inputs until excess bytes are being written.
func (m *Machine) spillFor(excess int64, t *Task) {
	if t != nil && t.Msg.Memory >= m.config.Memory.Limit {
		excess = m.resident()
	}
	m.spillBytes(excess-m.memory.writingBytes, t)
}

// spillInputs is the last resort for a task that does not fit next to its inputs. It can
// use large ones in their files, whose pages the kernel can evict.
func (m *Machine) spillInputs(t *Task) {
	for _, d := range t.Deps {
		if d.location == spillable && d.Nbytes >= large && d.pins == 0 && m.canWrite() {
			m.spill(d)
		}
	}
}

// isMemoryLow reports whether more bytes would bring the worker close to spilling.
func (m *Machine) isMemoryLow(more int64) bool {
	limits := &m.config.Memory
	low, _, _ := m.thresholds()
	if limits.Spill > 0 {
		low = min(limits.Floor, low-limits.Limit/garbageShare)
	}
	return limits.Limit > 0 && m.expected()+more > low
}

// shouldDelayFetch reports whether to delay fetching d. While memory is tight, inputs are
// fetched only for the task that would run next, since others would just be spilled.
func (m *Machine) shouldDelayFetch(d *Task) bool {
	mem := &m.memory
	if m.config.Memory.Limit <= 0 || m.copies.replicas { // a retiring worker may be waiting for those
		return false
	}
	if mem.alone > 0 && !mem.stall.expired {
		m.hold()
		return true
	}
	if d.Nbytes < orderedSize || (!mem.reclaiming && !m.isMemoryLow(d.Nbytes)) {
		return false
	}

	next := m.firstReady()
	isForNext := next == nil || d.priority.less(&next.priority)
	if m.passing.open {
		isForNext = d.priority.less(&m.passing.blocked)
	}
	if (mem.reclaiming || !isForNext) && !m.fetchMayPass(d) {
		return true
	}
	if m.needsHeadroom(demand{need: d.Nbytes}) {
		m.hold()
		return true
	}
	return false
}
