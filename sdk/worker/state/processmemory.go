package state

import "time"

// MemoryLimits are thresholds in bytes; 0 switches one off.
type MemoryLimits struct {
	// Target is for the values in memory. Above it the least recently used go to disk.
	Target int64
	// Spill is for the process. Above it values go to disk, until the process is below
	// Floor.
	Spill, Floor int64
	// Pause is for the process. Above it no task and no copy starts, until the process is
	// below Floor, or has been below Resume for a while.
	Pause, Resume int64
	// FreesAtOnce says that a value which has gone to disk leaves no garbage, as in Python. Writing then waits for no garbage
	// collection, and a pause ends as soon as the process is below Resume.
	FreesAtOnce bool
}

// Times of the measures against full memory.
const (
	collectionShare       = 20                     // garbage collections take one part in so many of the time at most
	minCollectionInterval = 500 * time.Millisecond // from the end of one to the next
	warningInterval       = 5 * time.Minute
	minWriteBackoff       = time.Second // pause after a failed write; doubled each time up to maxWriteBackoff
	maxWriteBackoff       = time.Minute
	stuckPauseTimeout     = 5 * time.Second  // after which endStuckPause acts
	stuckPauseRepeat      = 30 * time.Second // after which it acts again
	// minPause is the shortest pause that ends above Floor. Tasks that make large values would
	// otherwise end and begin pauses several times a second, and the scheduler moves tasks each time.
	minPause = 2 * time.Second
)

// monitor is what the machine knows of the memory of the worker's process.
type monitor struct {
	now                 time.Duration
	process             int64 // bytes of the process at the last measurement
	added               int64 // bytes of the values that have come into memory since then
	results             resultSizes
	spilling            bool          // the process was above Spill, and is not below Floor yet
	collecting          bool          // a garbage collection is under way
	collectedSinceWrite bool          // no value was written since the last garbage collection
	nextCollection      time.Duration // earliest time of the next one
	heapRaised          bool          // see MemoryOrders.HeapLimit
	pausedSince         time.Duration // when the last pause was ordered
	warned              bool
	nextWarning         time.Duration
	nextSlowdown        time.Duration // earliest time of the next MemoryOrders.Slowdown
	nextWrite           time.Duration // earliest time of the next write after a failed one
	failedWrites        int           // since the last that succeeded
	stuckSince          time.Duration // when the worker was last seen running, or with a way to free memory
	pauseDisabled       bool          // after ForceResume, until there is enough memory again
}

// MemorySample is a measurement of the memory of the process.
type MemorySample struct {
	Now     time.Duration // since a fixed moment
	Process int64         // bytes of the process, or of this worker's share
	Status  string        // of the worker
	// Collected is the duration of a garbage collection that has just ended, or 0.
	Collected time.Duration
}

// MemoryOrders are what the worker must do after a MemorySample.
type MemoryOrders struct {
	Collect bool   // collect garbage, give the memory back to the system, and measure again
	Status  string // the new status of the worker, "paused" or "running"; "": no change
	Warn    bool   // log that the process has too much memory, and no value is left that could go to disk
	// Slowdown has the worker log that tasks wait until values are written to disk.
	Slowdown bool
	// Restart asks for a new process, which alone can help a paused worker. If there will
	// be none, the worker must answer with ForceResume.
	Restart     bool
	MemoryShort bool // Status is "running" although the memory is short
	// HeapLimit changes the memory limit of the Go runtime: to HeapRaised when tasks need
	// the memory above Spill, so that constant garbage collections would not help, and to
	// HeapNormal when that is over.
	HeapLimit string
}

func (m *Machine) sampleMemory(e *MemorySample) {
	mem := &m.memory
	mem.now, mem.process, mem.added = e.Now, e.Process, 0
	mem.results.age()
	if e.Collected > 0 {
		mem.collecting, mem.collectedSinceWrite = false, true
		mem.nextCollection = e.Now + max(collectionShare*e.Collected, minCollectionInterval)
	}
	m.pauseOrResume(e)
	m.spillForProcess(e)
	m.spillToTarget()
	m.endStuckPause(e)
}

// ForceResume ends the pause of a worker although its memory is short.
type ForceResume struct{}

func (m *Machine) forceResume() {
	if m.paused {
		m.memory.pauseDisabled = true
		m.out.Memory.Status, m.out.Memory.MemoryShort = "running", true
	}
}

// endStuckPause ends a pause that would otherwise last for ever: no task runs whose end could
// free memory, no value can go to disk, and collecting garbage does not help. A new
// process has the memory again. But the worker goes on in this one if a restart would
// lose values, or tasks that have seceded.
func (m *Machine) endStuckPause(e *MemorySample) {
	mem := &m.memory
	canWrite := mem.failedWrites == 0 && (mem.tail != nil || mem.writingBytes > 0) // a full disk may stay full
	canFree := m.slots.executing > 0 || canWrite
	if e.Status != "paused" || m.config.Memory.Pause <= 0 || m.out.Memory.Status != "" || canFree {
		mem.stuckSince = e.Now
		return
	}
	if e.Collected == 0 || e.Now-mem.stuckSince < stuckPauseTimeout {
		return
	}
	mem.stuckSince = e.Now + stuckPauseRepeat - stuckPauseTimeout
	if m.slots.longRunning > 0 || m.stats.InMemory > m.stats.OnDisk {
		m.forceResume()
		return
	}
	m.out.Memory.Restart = true
}

// pauseOrResume collects garbage first, and pauses the worker only if that does not
// help.
func (m *Machine) pauseOrResume(e *MemorySample) {
	l := &m.config.Memory
	if e.Process < l.Resume {
		m.memory.pauseDisabled = false
	}
	switch {
	case l.Pause <= 0:
	case e.Process > l.Pause:
		if ordered := m.orderCollection(); e.Status == "running" && !ordered && !m.memory.collecting && !m.memory.pauseDisabled {
			m.out.Memory.Status, m.memory.pausedSince = "paused", e.Now
		}
	case e.Status == "paused" && (e.Process < l.Floor || e.Process < l.Resume && (l.FreesAtOnce || e.Now-m.memory.pausedSince >= minPause)):
		m.out.Memory.Status = "running"
	case e.Status == "paused":
		m.orderCollection() // so that garbage does not prolong the pause
	}
}

// orderCollection orders a garbage collection, unless there was one a short while ago.
// It returns whether it has.
func (m *Machine) orderCollection() bool {
	mem := &m.memory
	if mem.collecting || mem.now < mem.nextCollection {
		return false
	}
	mem.collecting, m.out.Memory.Collect = true, true
	return true
}

// spillForProcess orders values to be written while the process is too large: as many
// bytes as it is above the floor. Then a garbage collection shows how much that has
// helped, and it begins again.
func (m *Machine) spillForProcess(e *MemorySample) {
	mem, l := &m.memory, &m.config.Memory
	mem.spilling = l.Spill > 0 && (e.Process > l.Spill || mem.spilling && e.Process > l.Floor)
	if mem.heapRaised && e.Process <= l.Floor {
		mem.heapRaised, m.out.Memory.HeapLimit = false, HeapNormal
	}
	if mem.spilling && l.FreesAtOnce && mem.tail != nil {
		m.spillBytes(e.Process - l.Floor - mem.writingBytes)
		return
	}
	if !mem.spilling || mem.collecting || mem.writingBytes > 0 {
		return
	}
	if !mem.collectedSinceWrite && m.orderCollection() {
		return
	}
	if !mem.collectedSinceWrite || !m.canWrite() {
		return // wait for the next garbage collection, or for room on the disk
	}
	mem.collectedSinceWrite = false
	if mem.tail == nil {
		m.warnNothingToSpill()
		return
	}
	m.spillBytes(e.Process - l.Floor)
}

// spillBytes orders the least recently used values to be written, until they have this size together.
func (m *Machine) spillBytes(need int64) {
	for mem := &m.memory; need > 0 && mem.tail != nil && m.canWrite(); {
		need -= max(mem.tail.Nbytes, 1)
		m.spill(mem.tail)
	}
}

func (m *Machine) warnNothingToSpill() {
	mem := &m.memory
	if !mem.heapRaised {
		mem.heapRaised, m.out.Memory.HeapLimit = true, HeapRaised
	}
	if mem.warned && mem.now < mem.nextWarning {
		return
	}
	mem.warned, mem.nextWarning = true, mem.now+warningInterval
	m.out.Memory.Warn = true
}

func (m *Machine) writeSucceeded() { m.memory.failedWrites, m.memory.collectedSinceWrite = 0, false }

// writeFailed stops the writing for a while, since the disk is probably full.
func (m *Machine) writeFailed() {
	mem := &m.memory
	if mem.failedWrites > 0 && mem.now < mem.nextWrite {
		return // it was written at the same time as one that has failed already
	}
	mem.nextWrite = mem.now + min(minWriteBackoff<<min(mem.failedWrites, 10), maxWriteBackoff)
	mem.failedWrites++
}

// canWrite returns whether a value may be written now. After a failure they are written
// one at a time, until one succeeds.
func (m *Machine) canWrite() bool {
	mem := &m.memory
	return mem.failedWrites == 0 || mem.now >= mem.nextWrite && mem.writingBytes == 0
}

// Values of MemoryOrders.HeapLimit.
const (
	HeapRaised = "raised"
	HeapNormal = "normal"
)
