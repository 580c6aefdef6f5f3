package state

import (
	"time"

	"github.com/gdask/gdask/sdk/helper/retry"
)

// MemoryLimits holds memory thresholds in bytes. Zero disables a threshold.
type MemoryLimits struct {
	// Limit is the worker's memory limit. If it is set, the machine learns how much memory
	// tasks need, and makes room before it starts them.
	Limit int64

	// Target is the size of in-memory values above which some are spilled.
	Target int64

	// When process memory exceeds Spill, values are spilled until it drops below Floor.
	Spill, Floor int64

	// When process memory exceeds Pause, no tasks or transfers start until it drops below
	// Floor or has been below Resume for a while.
	Pause, Resume int64

	// FreesAtOnce indicates that spilling a value frees its memory immediately, as in
	// Python. If so, spilling does not wait for garbage collection, and the worker
	// resumes as soon as process memory is below Resume.
	FreesAtOnce bool
}

// Timing of the responses to memory pressure.
const (
	collectionShare       = 20                     // garbage collection takes at most 1/20 of the time
	minCollectionInterval = 500 * time.Millisecond // measured from the end of the previous collection
	warningInterval       = 5 * time.Minute
	minWriteBackoff       = time.Second // delay after a failed write; doubles up to maxWriteBackoff
	maxWriteBackoff       = 4 * time.Second
	stuckPauseTimeout     = 5 * time.Second  // before resumeIfStuck first acts
	stuckPauseRepeat      = 30 * time.Second // before it acts again

	// minPause is the minimum length of a pause while memory is above Floor. Without it,
	// tasks that produce large values would pause and resume the worker several times per
	// second, and the scheduler would move tasks each time.
	minPause = 2 * time.Second
)

// monitor tracks the memory use of the worker process.
type monitor struct {
	now       time.Duration
	process   int64 // process memory at the last sample, in bytes
	added     int64 // bytes of values added since the last sample
	unmanaged int64 // the part of process that was not values
	baseline  int64 // lowest unmanaged since the last collection
	libraries int64 // see MemorySample.Libraries
	arrived   int64 // total size of the values that were received or read back
	readBack  int64 // the part of arrived that was read back
	written   int64 // total size of the values that were spilled
	freed     int64 // total size of the values that left memory, including those

	sampled         bool // at least one sample has arrived
	freesAtOnce     bool // see MemoryLimits.FreesAtOnce
	starting        bool // see MemorySample.Starting
	dirty           bool // a task finished or a value was freed since the last collection began
	holding         bool // the last Schedule held back a task or transfer
	reclaiming      bool // the last Schedule held back a task to make room for it
	sampleRequested bool // MemoryOrders.Sample has not been answered
	stall           stall

	nextRelease         time.Duration // earliest time of a collection that avoids a spill
	spilling            bool          // memory exceeded Spill and is not yet below Floor
	collecting          bool          // a garbage collection is in progress
	collectedSinceWrite bool          // nothing has been spilled since the last collection
	nextCollection      time.Duration // earliest time of the next collection
	heapRaised          bool          // see MemoryOrders.HeapLimit

	pausedSince  time.Duration // start of the most recent pause
	warned       bool
	nextWarning  time.Duration
	nextSlowdown time.Duration // earliest time of the next MemoryOrders.Slowdown

	nextWrite    time.Duration // earliest time to retry after a failed write
	failedWrites int           // consecutive failed writes
	awaited      int64         // expected result size of a task that waits for disk space

	stuckSince    time.Duration // last time the worker was running or could free memory
	pauseDisabled bool          // set by ForceResume until memory recovers
}

// A MemorySample is a measurement of process memory.
type MemorySample struct {
	Now     time.Duration // time since an arbitrary fixed point
	Process int64         // bytes used by the process, or this worker's share
	Status  string        // worker status

	// Peak is the highest value of Process since the previous sample, or 0 if unknown.
	Peak int64

	// Libraries is the resident size of the files that the program hosts have mapped, or 0 if unknown. Dask counts
	// those pages toward its thresholds and Process does not, so room is made that much earlier.
	Libraries int64

	// CPU is the total CPU time of the processes that run tasks.
	CPU time.Duration

	// Starting indicates that tasks are waiting for their process to start.
	Starting bool

	// Collected is the duration of the garbage collection that just finished, or 0.
	Collected time.Duration

	// FreesAtOnce has the effect of MemoryLimits.FreesAtOnce, for a worker whose Python
	// process started later.
	FreesAtOnce bool
}

// MemoryOrders holds the instructions that result from a MemorySample.
type MemoryOrders struct {
	Collect bool   // collect garbage, return memory to the OS, and sample again
	Status  string // new worker status, "paused" or "running"; "" if unchanged
	Warn    bool   // log that memory is high and nothing is left to spill

	// Slowdown tells the worker to log that tasks are waiting for values to be spilled.
	Slowdown bool

	// Sample requests a MemorySample soon, even if none is due, because work is held back.
	Sample bool

	// Restart requests a new process, as the last resort for a paused worker. If a
	// restart is not possible, the worker must respond with ForceResume.
	Restart     bool
	MemoryShort bool // Status is "running" even though memory is low

	// HeapLimit changes the Go runtime's memory limit. It is HeapRaised when tasks need
	// more memory than Spill, so that constant garbage collection would not help, and
	// HeapNormal when they no longer do.
	HeapLimit string
}

func (m *Machine) sampleMemory(e *MemorySample) {
	mem := &m.memory
	m.measure(e, 0)
	mem.expiring = nil // the forecast may have been wrong, or the scheduler may be unreachable

	if e.Collected > 0 {
		m.forgetFinishedRuns()
		mem.collecting = false
		mem.collectedSinceWrite = true
		mem.nextCollection = e.Now + max(collectionShare*e.Collected, minCollectionInterval)
		mem.nextRelease = e.Now + (releaseShare-1)*e.Collected
	}

	if !m.isDiskFull() {
		mem.awaited = 0
	}

	m.pauseOrResume(e)
	m.spillForProcess(e)
	m.spillToTarget()
	m.collectIfStalled()

	if mem.awaited > 0 {
		m.spillBytes(1, nil) // only a write can show that the disk has room again
	}
	m.resumeIfStuck(e)
}

// requestGC requests a garbage collection unless one ran recently, and reports
// whether it did.
func (m *Machine) requestGC() bool {
	mem := &m.memory
	if mem.collecting || mem.now < mem.nextCollection {
		return false
	}
	m.collect()
	return true
}

func (m *Machine) collect() {
	m.memory.collecting = true
	m.memory.dirty = false
	m.out.Memory.Collect = true
}

// spillForProcess spills values while process memory is too high. Each round spills as
// many bytes as the process is above Floor and then collects garbage to measure the
// effect.
func (m *Machine) spillForProcess(e *MemorySample) {
	mem := &m.memory
	limits := &m.config.Memory

	// The peaks of running tasks may have been allowed to pass Spill.
	ceiling, _, _ := m.thresholds()
	lasting := e.Process - max(ceiling+m.peakAllowance(0)-limits.Spill, 0)
	mem.spilling = limits.Spill > 0 && (lasting > limits.Spill || (mem.spilling && lasting > limits.Floor))

	if mem.heapRaised && e.Process <= limits.Floor {
		mem.heapRaised = false
		m.out.Memory.HeapLimit = HeapNormal
	}

	if mem.spilling && mem.freesAtOnce && mem.hasSpillable() {
		// Allocators keep freed memory, and releasing that is cheaper than spilling.
		garbage := m.garbage()
		if garbage < limits.Limit/garbageShare || limits.Limit <= 0 {
			garbage = 0
		}
		if mem.writingBytes > 0 || !m.releases(garbage, true) || limits.Limit <= 0 {
			m.spillBytes(lasting-garbage-limits.Floor-mem.writingBytes, nil)
		}
		return
	}

	if !mem.spilling || mem.collecting || mem.writingBytes > 0 {
		return
	}
	if !mem.collectedSinceWrite && m.requestGC() {
		return
	}
	if !mem.collectedSinceWrite || !m.canWrite() {
		return // wait for the next collection or for disk space
	}

	mem.collectedSinceWrite = false
	if !mem.hasSpillable() {
		m.warnNothingToSpill()
		return
	}
	m.spillBytes(e.Process-limits.Floor, nil)
}

func (m *Machine) warnNothingToSpill() {
	mem := &m.memory
	if !mem.heapRaised {
		mem.heapRaised = true
		m.out.Memory.HeapLimit = HeapRaised
	}
	if mem.warned && mem.now < mem.nextWarning {
		return
	}

	mem.warned = true
	mem.nextWarning = mem.now + warningInterval
	m.out.Memory.Warn = true
}

func (m *Machine) writeSucceeded() {
	m.memory.failedWrites = 0
	m.memory.collectedSinceWrite = false
}

// writeBackoff is how long spilling is suspended after a failed write.
var writeBackoff = retry.Policy{Initial: minWriteBackoff, Max: maxWriteBackoff}

// writeFailed suspends spilling for a while, since the disk is probably full.
func (m *Machine) writeFailed() {
	mem := &m.memory
	if mem.failedWrites > 0 && mem.now < mem.nextWrite {
		return // concurrent with a write that already failed
	}
	mem.nextWrite = mem.now + writeBackoff.Delay(mem.failedWrites)
	mem.failedWrites++
	mem.pauseDisabled = false // values are piling up, so a pause is useful again
}

// isDiskFull reports whether values are in memory that the last write failed to make room for.
func (m *Machine) isDiskFull() bool {
	mem := &m.memory
	return mem.failedWrites > 0 && (mem.hasSpillable() || mem.writingBytes > 0)
}

// canWrite reports whether a value may be spilled now. After a failure, values are
// written one at a time until a write succeeds.
func (m *Machine) canWrite() bool {
	mem := &m.memory
	return mem.failedWrites == 0 || (mem.now >= mem.nextWrite && mem.writingBytes == 0)
}

// Values of MemoryOrders.HeapLimit.
const (
	HeapRaised = "raised"
	HeapNormal = "normal"
)
