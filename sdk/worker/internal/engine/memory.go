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
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// storageDirectory is the directory of spilled values in a worker's local directory.
const storageDirectory = "storage"

// resumeFraction of the pause threshold is where a paused worker goes on. It is less than
// 1, so that the status does not change all the time.
const resumeFraction = 0.975

// memoryLimits returns the worker's thresholds in bytes; without a memory limit it has
// none.
func (w *Worker) memoryLimits() state.MemoryLimits {
	if w.settings.MemoryLimit <= 0 {
		return state.MemoryLimits{}
	}
	m := w.settings.Memory
	bytes := func(fraction float64) int64 { return int64(math.Ceil(fraction * float64(w.settings.MemoryLimit))) }
	l := state.MemoryLimits{
		Target: bytes(m.Target), Spill: bytes(m.Spill), Floor: bytes(m.Target), Pause: bytes(m.Pause), Resume: bytes(resumeFraction * m.Pause),
		FreesAtOnce: w.settings.Python != nil,
	}
	if l.Floor == 0 || l.Floor > l.Spill {
		l.Floor = l.Spill
	}
	return l
}

// memoryIsShort returns whether the worker uses more memory than the threshold at which it pauses.
func (w *Worker) memoryIsShort() bool {
	pause := w.memoryLimits().Pause
	return pause > 0 && w.memory.used.Load() > pause
}

// heapLimit is the memory limit for the Go runtime, see debug.SetMemoryLimit. It is
// a little less than the threshold at which values go to disk, so that garbage is
// collected before. When tasks need more than that, it is raised: collecting all the
// time would only slow them down.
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

// room is how much memory the process may take for values that could be elsewhere as well. The rest is for what tasks take
// meanwhile, before the process is ended.
func (w *Worker) room() int64 {
	fraction := 0.85
	if end := w.settings.Memory.Terminate; end > 0 {
		fraction = min(fraction, end-0.1)
	}
	return int64(max(fraction, 0.1) * float64(w.settings.MemoryLimit))
}

// memoryMonitor has what watchMemory measures.
type memoryMonitor struct {
	used          atomic.Int64  // bytes at the last measurement, with those of program hosts
	heapRaised    atomic.Bool   // see heapLimit
	lastHeapLimit int64         // what the Go runtime got last; only watchPrograms uses it
	excessSince   time.Time     // when program hosts began to use too much; zero: they do not; only watchPrograms uses it
	mostValues    int64         // bytes of values in memory, at most, since hasFreedMuch was true; only watchMemory uses it
	collect       chan struct{} // has an order for watchMemory to collect garbage
	ticks         ticks
}

func newMemoryMonitor() memoryMonitor { return memoryMonitor{collect: make(chan struct{}, 1)} }

// watchMemory measures the memory until the worker ends; the machine decides what to
// do about it. Garbage is collected here too, since only the next measurement has to
// wait for that.
func (w *Worker) watchMemory() {
	start := time.Now()
	ticker := time.NewTicker(w.settings.Memory.Interval)
	defer ticker.Stop()
	var stats *state.Stats
	for {
		if w.isIdle(stats) {
			w.memory.ticks.interrupt()
		}
		stats = w.restWhileIdle(stats)
		sample := &state.MemorySample{}
		select {
		case <-w.ctx.Done():
			return
		case now := <-ticker.C:
			w.memory.ticks.add(now)
		case <-w.memory.collect:
			collectionStart := time.Now()
			w.collectGarbage()
			sample.Collected = max(time.Since(collectionStart), 1)
		}
		if w.settings.MemoryLimit <= 0 {
			continue
		}
		if spill := w.memoryLimits().Spill; spill > 0 && w.memory.used.Load() > spill {
			sharedmemory.FreeUnused() // else new values and unused memory together could exceed the limit
		}
		sample.Now, sample.Process, sample.Status = time.Since(start), w.memoryInUse(), w.Status()
		w.memory.used.Store(sample.Process)
		w.post(sample)
		if w.memory.hasFreedMuch(w.bytesInMemory(), sample.Process, w.settings.MemoryLimit) {
			w.orderCollection()
		}
	}
}

// hasFreedMuch reports whether large values were freed whose memory the process may still have. A
// new value of their size would take it over its limit before Go collects garbage.
func (m *memoryMonitor) hasFreedMuch(values, process, limit int64) bool {
	m.mostValues = max(m.mostValues, values)
	if process < limit/2 || m.mostValues-values < limit/4 {
		return false
	}
	m.mostValues = values
	return true
}

// memoryInUse returns the bytes that the worker uses with its program hosts.
func (w *Worker) memoryInUse() int64 {
	return w.settings.Process.memoryOf(w) + w.programs.Usage().Memory
}

// watchPrograms divides the memory between this process and its program hosts, until the worker
// ends. It ends a program host when they use too much together, also while watchMemory waits for a
// garbage collection.
func (w *Worker) watchPrograms() {
	ticker := time.NewTicker(w.settings.Memory.Interval)
	defer ticker.Stop()
	var stats *state.Stats
	for w.settings.MemoryLimit > 0 {
		stats = w.restWhileIdle(stats)
		select {
		case <-w.ctx.Done():
			return
		case <-ticker.C:
		}
		own := w.settings.Process.memoryOf(w)
		heap := w.programs.LimitMemory(own, w.heapLimit())
		if change := heap - w.memory.lastHeapLimit; w.settings.OwnProcess && (change > heap/20 || change < -heap/20) {
			w.memory.lastHeapLimit = heap // not at each small change, since all goroutines stop for it
			limitHeap(heap)
		}
		w.endLargestProgramHost(own, time.Now())
	}
}

// maxExcess is how long program hosts may use more than the threshold for termination. Much of it
// may be garbage, which is collected meanwhile.
const maxExcess = time.Second

// endLargestProgramHost ends the largest program host when all of them and this process, which uses
// own bytes, use too much together: at once if that is more than the memory limit, and else if
// garbage collection does not help.
func (w *Worker) endLargestProgramHost(own int64, now time.Time) {
	m, limit := &w.memory, w.settings.MemoryLimit
	allowed := int64(w.settings.Memory.Terminate * float64(limit))
	programHosts := w.programs.Usage().Memory
	if allowed <= 0 || programHosts == 0 || own+programHosts <= allowed {
		m.excessSince = time.Time{}
		return
	}
	if m.excessSince.IsZero() {
		m.excessSince = now
		w.orderCollection()
	}
	if own+programHosts > limit || now.Sub(m.excessSince) >= maxExcess {
		w.programs.EndLargest(own, allowed)
	}
}

// orderCollection has watchMemory collect garbage.
func (w *Worker) orderCollection() {
	select {
	case w.memory.collect <- struct{}{}:
	default: // a collection is due already
	}
}

// collectGarbage collects garbage in this process and in program hosts.
func (w *Worker) collectGarbage() {
	ctx, cancel := context.WithTimeout(w.ctx, collectionTimeout)
	defer cancel()
	w.programs.ReleaseUnusedInputs()
	var others sync.WaitGroup
	others.Go(func() { w.programs.CollectGarbage(ctx) })
	w.settings.Process.collectGarbage()
	others.Wait()
}

// bytesInMemory is the size of the values that are not on disk.
func (w *Worker) bytesInMemory() int64 {
	s := w.stats.Load()
	return s.Managed - s.SpilledMemory
}

// applyMemoryOrders does what the machine decides after a measurement.
func (w *Worker) applyMemoryOrders(o *state.MemoryOrders) {
	if *o == (state.MemoryOrders{}) { // as after nearly all events
		return
	}
	if o.Collect {
		w.orderCollection()
	}
	if o.HeapLimit != "" {
		w.memory.heapRaised.Store(o.HeapLimit == state.HeapRaised)
	}
	used, limit := units.FormatBytes(w.memory.used.Load()), units.FormatBytes(w.settings.MemoryLimit)
	if o.Warn {
		w.logs.Warn("unmanaged memory is high: no value is left that could go to disk; tasks may leak memory, or hold it while they run",
			"process", used, "values", units.FormatBytes(w.bytesInMemory()), "limit", limit)
	}
	if o.Slowdown {
		w.logs.Info("tasks make large values faster than the disk takes them, and wait for it so that memory does not run out",
			"process", used, "values", units.FormatBytes(w.bytesInMemory()), "limit", limit)
	}
	if o.Restart {
		w.wg.Go(w.restartProcess)
	}
	switch {
	case o.Status == "":
		return
	case o.Status == "paused":
		w.logs.Warn("paused: memory is short", "process", used, "limit", limit)
	case o.MemoryShort:
		w.logs.Warn("runs again although memory is short: a longer pause would free none; look for what holds it, or raise the memory limit",
			"process", used, "values", units.FormatBytes(w.bytesInMemory()), "limit", limit)
	default:
		w.logs.Warn("runs again: there is enough memory", "process", used, "limit", limit)
	}
	w.setStatus(o.Status)
}

var (
	errNoNanny       = errors.New("the worker has no nanny that could start one")
	errNoOtherWorker = errors.New("scattered data would be lost: no other running worker could take it")
)

// restartProcess asks the nanny to replace this process. The nanny ends the worker in
// the ordinary way: its data is handed on, and no task is blamed. When there will be no
// new process, the worker goes on in this one.
func (w *Worker) restartProcess() {
	err := errNoNanny
	if w.settings.Nanny != "" {
		w.logs.Warn("asks the nanny for a new process: memory is short, and no garbage, task or value is left that could free some",
			"process", units.FormatBytes(w.memory.used.Load()), "limit", units.FormatBytes(w.settings.MemoryLimit))
		err = w.requestRestart()
	}
	if err != nil && !w.hasLeft() {
		w.logs.Warn("there will be no new process; the worker goes on in this one", "error", err)
		w.post(state.ForceResume{})
	}
}

// requestRestart returns when the nanny has refused, or when this worker ends.
func (w *Worker) requestRestart() error {
	if w.hasScatteredValues() {
		if others, err := w.otherWorkersRun(); err != nil || !others {
			return errors.Join(errNoOtherWorker, err)
		}
	}
	m, err := wire.NewRequest("kill", "reason", "worker-memory", "timeout", restartTimeout.Seconds())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(w.ctx, restartTimeout+closeStreamTimeout)
	defer cancel()
	_, err = w.pool.CallRaw(ctx, w.settings.Nanny, m)
	return err
}

func (w *Worker) hasScatteredValues() (found bool) {
	w.inbox.Do(func(s *taskState) { s.machine.Each(func(t *state.Task) { found = found || t.Scattered }) })
	return found
}

// otherWorkersRun asks the scheduler whether it has a running worker. This one is
// paused.
func (w *Worker) otherWorkersRun() (bool, error) {
	ctx, cancel := context.WithTimeout(w.ctx, heartbeatTimeout)
	defer cancel()
	o, err := w.pool.CallRaw(ctx, w.settings.Scheduler, &wire.UnknownMsg{Name: "ncores_running"})
	if err != nil {
		return false, err
	}
	n, _, err := msgp.ReadMapHeaderBytes(o.Raw)
	return n > 0, err
}
