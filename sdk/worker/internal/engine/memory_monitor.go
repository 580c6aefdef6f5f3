package engine

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/helper/sysusage"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// storageDirectory is the subdirectory of the local directory that holds spilled values.
const storageDirectory = "storage"

// resumeFraction is the fraction of the pause threshold at which a paused worker resumes.
// It is less than 1 to keep the status from flapping.
const resumeFraction = 0.975

// memoryLimits returns the worker's memory thresholds in bytes. They are all zero if
// there is no memory limit.
func (w *Worker) memoryLimits() state.MemoryLimits {
	if w.settings.MemoryLimit <= 0 {
		return state.MemoryLimits{}
	}

	fractions := w.settings.Memory
	bytes := func(fraction float64) int64 { return int64(math.Ceil(fraction * float64(w.settings.MemoryLimit))) }
	limits := state.MemoryLimits{
		Limit:  w.settings.MemoryLimit,
		Target: bytes(fractions.Target),
		Spill:  bytes(fractions.Spill),
		Floor:  bytes(fractions.Target),
		Pause:  bytes(fractions.Pause),
		Resume: bytes(resumeFraction * fractions.Pause),
	}
	if limits.Floor == 0 || limits.Floor > limits.Spill {
		limits.Floor = limits.Spill
	}
	return limits
}

// isMemoryLow reports whether memory use exceeds the pause threshold.
func (w *Worker) isMemoryLow() bool {
	pause := w.memoryLimits().Pause
	return pause > 0 && w.memory.used.Load() > pause
}

// heapLimit returns the memory limit for the Go runtime; see debug.SetMemoryLimit. It is
// slightly below the spill threshold so that garbage is collected before values are
// spilled. The limit is raised if tasks need more, since constant collection would only
// slow them down.
func (w *Worker) heapLimit() int64 {
	m := w.settings.Memory
	fraction := max(0.9, m.Spill)
	switch {
	case w.memory.heapRaised.Load():
	case m.Spill > 0:
		fraction = m.Spill - 0.02
	case m.Pause > 0:
		fraction = m.Pause - 0.05
	}
	return int64(max(fraction, 0.1) * float64(w.settings.MemoryLimit))
}

// valueMemoryBudget returns how much memory the process may use for values that could also be stored
// elsewhere. The remainder, up to the terminate threshold, is headroom for running tasks.
func (w *Worker) valueMemoryBudget() int64 {
	fraction := 0.85
	if terminate := w.settings.Memory.Terminate; terminate > 0 {
		fraction = min(fraction, terminate-0.1)
	}
	return int64(max(fraction, 0.1) * float64(w.settings.MemoryLimit))
}

// memoryMonitor holds the state of the two goroutines that watch memory, watchMemory and watchPrograms.
type memoryMonitor struct {
	used       atomic.Int64 // bytes at watchMemory's last sample, including program hosts
	heapRaised atomic.Bool  // the state machine has ordered a higher heap limit, because tasks need it
	restarting atomic.Bool  // the nanny has been asked for a new process; cleared by restartProcess

	// Owned by watchPrograms.
	lastHeapLimit      int64     // last limit set on the Go runtime
	overThresholdSince time.Time // when memory exceeded the terminate threshold, or zero

	// Owned by watchMemory.
	peakValueBytes int64 // peak bytes of values in memory since hasLargeGarbage was true

	collect chan struct{} // asks watchMemory to collect garbage
	sample  chan struct{} // asks watchMemory for a sample within requestedSampleDelay
	start   time.Time     // origin of the samples' times; never changes
	ticks   ticks         // how regularly watchMemory's ticker fires
}

func newMemoryMonitor() memoryMonitor {
	return memoryMonitor{collect: make(chan struct{}, 1), sample: make(chan struct{}, 1), start: time.Now()}
}

// requestedSampleDelay is the longest interval between samples while tasks are held back.
const requestedSampleDelay = 50 * time.Millisecond

// Memory is measured after tasks that take this long or return this much. Others cannot
// have touched much memory, and measuring would slow them down.
const (
	minMeasuredRun    = 0.01 // seconds
	minMeasuredResult = 16 << 20
)

// sampleMemory measures the worker and its program hosts. This process's short peaks need
// no attention, since the Go runtime is slow to return memory.
func (w *Worker) sampleMemory() *state.MemorySample {
	peakExcess, libraries, starting := w.programs.TakePeak()
	w.settings.Process.usage.invalidateMemory()

	hosts := w.programs.Usage()
	process := w.settings.Process.memoryOf(w) + hosts.Memory
	return &state.MemorySample{
		Now:         time.Since(w.memory.start),
		Process:     process,
		Peak:        process + peakExcess,
		Libraries:   libraries,
		FreesAtOnce: w.python.isRunning(),
		CPU:         time.Duration(hosts.CPU*float64(time.Second)) + w.settings.Process.usage.totalCPU(),
		Starting:    starting || w.python.isStarting(),
	}
}

// postFromExecutor posts the executor's events, and adds a memory sample for tasks
// that may have allocated much. It runs in the task's slot, before the slot's next task.
func (w *Worker) postFromExecutor(event state.Event) {
	if w.settings.MemoryLimit > 0 {
		w.addSamples(event)
	}
	w.post(event)
}

// addSamples attaches a memory sample to each finished run in event that was long or has a large result.
func (w *Worker) addSamples(event state.Event) {
	switch e := event.(type) {
	case *state.Done:
		if e.Stop-e.Start >= minMeasuredRun || e.Nbytes >= minMeasuredResult {
			e.Memory = w.sampleMemory()
		}
	case []state.Event:
		for _, inner := range e {
			w.addSamples(inner)
		}
	}
}

// watchMemory samples memory use until the worker stops and posts the samples to the
// state machine. It also runs garbage collections, so that they delay only the next
// sample.
func (w *Worker) watchMemory() {
	ticker := time.NewTicker(w.settings.Memory.Interval)
	defer ticker.Stop()

	var stats *state.Stats
	var requested <-chan time.Time
	for {
		if w.isIdle(stats) {
			w.memory.ticks.interrupt()
			w.releaseSpareMemory(0)
		}
		stats = w.sleepWhileIdle(stats)

		var collected time.Duration
		select {
		case <-w.ctx.Done():
			return
		case now := <-ticker.C:
			w.memory.ticks.add(now)
		case <-w.memory.sample:
			// Later requests must not postpone a sample that is already scheduled.
			if requested == nil {
				requested = time.After(requestedSampleDelay)
			}
			continue
		case <-requested:
		case <-w.memory.collect:
			collectionStart := time.Now()
			w.collectGarbage()

			// Zero would mean that there was no collection.
			collected = max(time.Since(collectionStart), 1)
		}

		w.releaseSpareMemory(maxSpareMemoryAge)
		if w.settings.MemoryLimit <= 0 {
			continue
		}

		if spill := w.memoryLimits().Spill; spill > 0 && w.memory.used.Load() > spill {
			sharedmemory.FreeUnused() // unused memory plus new values could exceed the limit
		}

		sample := w.sampleMemory()
		sample.Status = w.Status()
		sample.Collected = collected
		requested = nil
		w.memory.used.Store(sample.Process)
		w.post(sample)

		floor := w.memoryLimits().Floor
		if sample.Status == statusRunning && sample.Process < floor && w.bytesInMemory() < floor {
			w.spiller.ClearProblem()
		}
		if w.memory.hasLargeGarbage(w.bytesInMemory(), sample.Process, w.settings.MemoryLimit) {
			w.requestGC()
		}
	}
}

// hasLargeGarbage reports whether the process may still hold the memory of large freed
// values. If so, a new value of the same size could exceed the limit before the next
// garbage collection.
func (m *memoryMonitor) hasLargeGarbage(values, process, limit int64) bool {
	m.peakValueBytes = max(m.peakValueBytes, values)
	if process < limit/2 || m.peakValueBytes-values < limit/4 {
		return false
	}
	m.peakValueBytes = values
	return true
}

// memoryInUse returns the bytes used by the worker and its program hosts.
func (w *Worker) memoryInUse() int64 {
	return w.settings.Process.memoryOf(w) + w.programs.Usage().Memory
}

// watchPrograms divides the memory budget between this process and its program hosts
// until the worker stops. It kills a program host if their combined use is too high, even
// while watchMemory is blocked on a garbage collection.
func (w *Worker) watchPrograms() {
	ticker := time.NewTicker(w.settings.Memory.Interval)
	defer ticker.Stop()

	var stats *state.Stats
	for w.settings.MemoryLimit > 0 {
		stats = w.sleepWhileIdle(stats)
		select {
		case <-w.ctx.Done():
			return
		case <-ticker.C:
		}

		ownBytes := w.settings.Process.memoryOf(w)
		heap := w.programs.LimitMemory(ownBytes, w.heapLimit())

		// Skip small changes, since setting the limit stops the world.
		change := heap - w.memory.lastHeapLimit
		if w.settings.OwnProcess && (change > heap/20 || change < -heap/20) {
			w.memory.lastHeapLimit = heap
			limitHeap(heap)
		}

		w.killLargestProgramHost(ownBytes, time.Now())
	}
}

// maxTimeOverThreshold is how long program hosts may stay above the terminate threshold. Much of the
// excess may be garbage, and this allows time to collect it.
const maxTimeOverThreshold = time.Second

// killLargestProgramHost kills the largest program host if the program hosts and this
// process, which uses ownBytes, together exceed the terminate threshold. It does so
// immediately if they also exceed the memory limit, and otherwise only if garbage
// collection does not help.
func (w *Worker) killLargestProgramHost(ownBytes int64, now time.Time) {
	m := &w.memory
	limit := w.settings.MemoryLimit
	allowed := int64(w.settings.Memory.Terminate * float64(limit))
	hostBytes := w.programs.Usage().Memory
	if allowed <= 0 || hostBytes == 0 || ownBytes+hostBytes <= allowed {
		m.overThresholdSince = time.Time{}
		return
	}

	if m.overThresholdSince.IsZero() {
		m.overThresholdSince = now
		w.requestGC()
	}
	if ownBytes+hostBytes > limit || now.Sub(m.overThresholdSince) >= maxTimeOverThreshold {
		w.programs.KillLargest(ownBytes, allowed)
	}
}

// requestGC asks watchMemory to collect garbage.
func (w *Worker) requestGC() {
	select {
	case w.memory.collect <- struct{}{}:
	default: // a collection is already pending
	}
}

// collectGarbage collects garbage in this process and in program hosts.
func (w *Worker) collectGarbage() {
	ctx, cancel := context.WithTimeout(w.ctx, collectionTimeout)
	defer cancel()

	w.programs.ReleaseUnusedInputs()

	var others sync.WaitGroup
	others.Go(func() {
		releaseCtx, cancel := context.WithTimeout(ctx, collectionTimeout/2)
		defer cancel()

		w.spiller.ReleaseObjects(releaseCtx)
		w.programs.SendReleases()
		w.programs.CollectGarbage(ctx)
	})
	w.settings.Process.collectGarbage()
	others.Wait()
}

// bytesInMemory returns the total size of the values that have not been spilled.
func (w *Worker) bytesInMemory() int64 {
	s := w.stats.Load()
	return s.Managed - s.SpilledMemory
}

// applyMemoryOrders carries out the state machine's response to a memory sample.
func (w *Worker) applyMemoryOrders(orders *state.MemoryOrders) {
	if *orders == (state.MemoryOrders{}) { // common case
		return
	}

	if orders.Collect {
		w.requestGC()
	}

	if orders.Sample {
		select {
		case w.memory.sample <- struct{}{}:
		default: // already requested
		}
	}

	if orders.Collect || orders.Sample {
		w.idleSleep.wakeAll()
	}
	if orders.HeapLimit != "" {
		w.memory.heapRaised.Store(orders.HeapLimit == state.HeapRaised)
	}

	used := units.FormatBytes(w.memory.used.Load())
	limit := units.FormatBytes(w.settings.MemoryLimit)
	if orders.Warn {
		w.logs.Warn("unmanaged memory use is high and there is nothing left to spill; "+
			"tasks may be leaking memory or holding it while they run",
			"process", used, "values", units.FormatBytes(w.bytesInMemory()), "limit", limit)
	}
	if orders.Slowdown {
		w.logs.Info("tasks are producing large values faster than they can be spilled; "+
			"throttling tasks to avoid running out of memory",
			"process", used, "values", units.FormatBytes(w.bytesInMemory()), "limit", limit)
	}

	// The request blocks, so it cannot run in the inbox. Orders that arrive meanwhile must not send a second one.
	if orders.Restart && !w.memory.restarting.Swap(true) {
		w.wg.Go(w.restartProcess)
	}

	switch {
	case orders.Status == "":
		return
	case orders.Status == statusPaused:
		w.logs.Warn("pausing worker: memory is low", "process", used, "limit", limit)
	case orders.MemoryShort:
		w.logs.Warn("resuming worker despite low memory: pausing longer would not free any; "+
			"find what is holding the memory or raise the memory limit",
			"process", used, "values", units.FormatBytes(w.bytesInMemory()), "limit", limit)
	default:
		w.logs.Warn("resuming worker: enough memory is available", "process", used, "limit", limit)
	}

	w.setPaused(orders.Status == statusPaused)
}

var (
	errNoNanny       = errors.New("worker has no nanny to restart it")
	errNoOtherWorker = errors.New("scattered data would be lost: no other running worker can take it")
)

// restartProcess asks the nanny to replace this process. The nanny stops the worker
// gracefully, so its data is handed off and no task is blamed. If the restart is not
// possible, the worker resumes in the current process.
func (w *Worker) restartProcess() {
	defer w.memory.restarting.Store(false)

	err := errNoNanny
	if w.settings.Nanny != "" {
		w.logs.Warn("asking nanny to restart the process: "+
			"memory is low and there are no tasks, values or garbage left to free",
			"process", units.FormatBytes(w.memory.used.Load()), "limit", units.FormatBytes(w.settings.MemoryLimit))
		err = w.requestRestart()
	}

	if err != nil && !w.leaving.Load() {
		w.logs.Warn("failed to restart; continuing in the current process", "error", err)
		w.post(state.ForceResume{})
	}
}

// requestRestart blocks until the nanny refuses the restart or the worker stops. That
// includes waiting for the replacement lock, starting a successor and copying the results, each of
// which the nanny limits.
func (w *Worker) requestRestart() error {
	op := "kill"
	var dataLossErr error

	// Scattered values cannot be recomputed, so they need another worker to go to.
	if w.hasScatteredValues() {
		if others, err := w.hasRunningPeers(); err != nil || !others {
			op = "replace" // refused unless a successor can take the values
			dataLossErr = errors.Join(errNoOtherWorker, err)
		}
	}

	request, err := wire.NewRequest(op, "reason", "worker-memory", "timeout", restartTimeout.Seconds())
	if err != nil {
		return err
	}
	if _, err = w.pool.CallRaw(w.ctx, w.settings.Nanny, request); err != nil {
		return errors.Join(dataLossErr, err)
	}
	return nil
}

// hasScatteredValues reports whether the worker holds a value that a client scattered.
func (w *Worker) hasScatteredValues() (found bool) {
	w.inbox.Do(func(s *taskState) {
		s.machine.Each(func(t *state.Task) { found = found || t.Scattered })
	})
	return found
}

// hasRunningPeers reports whether the scheduler has any running workers. This worker is
// paused and therefore not counted.
func (w *Worker) hasRunningPeers() (bool, error) {
	ctx, cancel := context.WithTimeout(w.ctx, heartbeatTimeout)
	defer cancel()

	reply, err := w.pool.CallRaw(ctx, w.settings.Scheduler, &wire.UnknownMsg{Name: "ncores_running"})
	if err != nil {
		return false, err
	}

	n, _, err := msgp.ReadMapHeaderBytes(reply.Raw)
	return n > 0, err
}

// reservableMemory returns the number of bytes that tasks can reserve: the memory limit, or
// the machine's memory. It is never zero, which the scheduler would take for a lack of support.
func (w *Worker) reservableMemory() int64 {
	if limit := w.settings.MemoryLimit; limit > 0 {
		return limit
	}
	total, _ := sysusage.HostMemory()
	return max(int64(total), 1)
}
