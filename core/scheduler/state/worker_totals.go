package state

import (
	"math"

	"github.com/gdask/gdask/core/scheduler/state/history"
)

// workerTotals holds the sums over all workers that the history samples on every tick. They
// are updated when a worker changes, so that a sample does not visit the workers.
type workerTotals struct {
	threads   threadUse      // sum of each worker's threadUse
	memory    history.Memory // only the sizes
	unlimited int            // workers without a memory limit

	fullest      *worker // closest to its memory limit; nil if no worker uses any of one
	fullestStale bool    // it has shrunk or left, so another worker may be fuller
}

// countedUse is a worker's current part of the workerTotals.
type countedUse struct {
	listed    bool // the worker is registered, so its changes count
	threads   threadUse
	memory    history.Memory
	unlimited int
}

// threadUse counts the threads that have a task, and the assigned tasks that have no thread.
type threadUse struct {
	used, ready int
	reserved    int64 // in 1/reservedScale threads, because a running sum of floats would drift
}

const reservedScale = 1 << 20

// threadUse returns how w's assigned tasks divide into running and waiting ones.
func (w *worker) threadUse() threadUse {
	slots := w.usedSlots()
	used := min(slots, w.nthreads)

	// A worker that is paused or absent may not be starting its tasks, so only its last heartbeat counts.
	if !w.acceptsTasks() {
		used = min(used, len(w.executing))
	}

	use := threadUse{used: used, ready: slots - used}
	if w.extraSlots > 0 {
		share := min(float64(w.extraSlots)/float64(max(slots, 1)), 1)
		use.reserved = int64(math.Round(float64(used) * share * reservedScale))
	}
	return use
}

// reportedMemory returns the sizes in the worker's last heartbeat. It does not use the sizes
// that the scheduler knows, since they are newer than the sizes of what was spilled.
func (w *worker) reportedMemory() history.Memory {
	use := history.Memory{
		Process: clampBytes(w.metrics.Memory),
		Spilled: clampBytes(w.metrics.SpilledMem),
		Limit:   clampBytes(w.registration.MemoryLimit),
	}
	use.Managed = min(max(clampBytes(w.metrics.Managed)-use.Spilled, 0), use.Process)

	if use.Limit > 0 {
		use.MaxUtilization = float64(use.Process) / float64(use.Limit)
	}
	return use
}

// update counts a worker that has joined or sent a heartbeat.
func (t *workerTotals) update(w *worker) {
	w.counted.listed = true
	t.updateThreads(w)

	use := w.reportedMemory()
	unlimited := 0
	if use.Limit == 0 {
		unlimited = 1
	}
	t.setMemory(w, &use, unlimited)
}

// updateThreads counts a change of a worker's tasks or status.
func (t *workerTotals) updateThreads(w *worker) {
	if w.counted.listed {
		t.setThreads(w, w.threadUse())
	}
}

func (t *workerTotals) remove(w *worker) {
	w.counted.listed = false
	t.setThreads(w, threadUse{})
	t.setMemory(w, &history.Memory{}, 0)
}

func (t *workerTotals) setThreads(w *worker, use threadUse) {
	old := &w.counted.threads
	t.threads.used += use.used - old.used
	t.threads.ready += use.ready - old.ready
	t.threads.reserved += use.reserved - old.reserved
	*old = use
}

func (t *workerTotals) setMemory(w *worker, use *history.Memory, unlimited int) {
	old := &w.counted.memory
	t.memory.Process += use.Process - old.Process
	t.memory.Managed += use.Managed - old.Managed
	t.memory.Spilled += use.Spilled - old.Spilled
	t.memory.Limit += use.Limit - old.Limit
	t.unlimited += unlimited - w.counted.unlimited

	if w == t.fullest && use.MaxUtilization < old.MaxUtilization {
		t.fullestStale = true
	}

	*old = *use
	w.counted.unlimited = unlimited
	t.offerFullest(w)
}

// offerFullest makes w the fullest worker if it is closer to its limit than the current one.
func (t *workerTotals) offerFullest(w *worker) {
	if w.counted.memory.MaxUtilization > t.maxUtilization() {
		t.fullest = w
	}
}

func (t *workerTotals) maxUtilization() float64 {
	if t.fullest == nil {
		return 0
	}
	return t.fullest.counted.memory.MaxUtilization
}

// sampleMemory adds the workers' last heartbeats to the history.
func (m *Machine) sampleMemory() {
	t := &m.workers.totals
	if t.fullestStale { // about once per heartbeat interval, which grows with the cluster
		t.fullest = nil
		t.fullestStale = false
		for _, w := range m.workers.list {
			t.offerFullest(w)
		}
	}

	sum := t.memory
	if t.unlimited > 0 {
		sum.Limit = 0
	}
	if t.fullest != nil {
		sum.MaxUtilization = t.maxUtilization()
		sum.Worker = t.fullest.registration.Name
	}
	m.records.history.SampleMemory(m.event.wall, &sum)
}

// check verifies that no change of a worker was missed.
func (t *workerTotals) check(m *Machine, report reportFunc) {
	var want workerTotals
	for _, w := range m.workers.list {
		uncounted := *w
		uncounted.counted = countedUse{}
		want.update(&uncounted)
	}

	if t.threads != want.threads {
		report("wrong thread counts; call updateThreads after changing a worker's tasks or status", "")
	}
	if t.memory != want.memory || t.unlimited != want.unlimited || (!t.fullestStale && t.maxUtilization() != want.maxUtilization()) {
		report("wrong memory use", "")
	}
}
