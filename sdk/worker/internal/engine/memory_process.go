package engine

import (
	"os"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/garbage"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/helper/sysusage"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/taskprofile"
)

// Process holds the state shared by all workers in one process. Each worker is charged
// for its own values plus a share of the remaining process memory proportional to its
// memory limit.
type Process struct {
	// NewProcess sets these.
	usage      *usage               // cached measurements of the whole process
	freeMemory func()               // returns unused memory to the OS
	sampler    *taskprofile.Sampler // samples the tasks of all workers together

	mu             sync.Mutex           // guards the fields below
	workers        map[*Worker]struct{} // each from its first registration until it exits
	lastCollection time.Time            // when collectGarbage last began one
}

// maxCollectionAge is the window within which workers share a single garbage collection.
const maxCollectionAge = 100 * time.Millisecond

// NewProcess returns a Process with no workers.
func NewProcess() *Process {
	return &Process{
		usage:      newUsage(),
		freeMemory: sharedmemory.FreeOSMemory,
		sampler:    taskprofile.NewSampler(),
		workers:    make(map[*Worker]struct{}),
	}
}

func (p *Process) add(w *Worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.workers[w] = struct{}{}
}

func (p *Process) remove(w *Worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.workers, w)
}

// memoryOf returns the number of bytes charged to w.
func (p *Process) memoryOf(w *Worker) int64 {
	total := p.usage.memory()

	p.mu.Lock()
	defer p.mu.Unlock()

	if _, ok := p.workers[w]; len(p.workers) < 2 || !ok {
		return total
	}

	var values, limits int64
	allLimited := true
	for other := range p.workers {
		values += other.bytesInMemory()
		limits += other.settings.MemoryLimit
		allLimited = allLimited && other.settings.MemoryLimit > 0
	}

	share := 1 / float64(len(p.workers))
	if allLimited {
		share = float64(w.settings.MemoryLimit) / float64(limits)
	}

	if values > total { // value sizes are estimates
		return int64(float64(total) * float64(w.bytesInMemory()) / float64(values))
	}
	return w.bytesInMemory() + int64(share*float64(total-values))
}

// collectGarbage runs a garbage collection and returns memory to the OS. Concurrent
// callers share one collection.
func (p *Process) collectGarbage() {
	p.mu.Lock()
	if time.Since(p.lastCollection) < maxCollectionAge {
		p.mu.Unlock()
		return
	}

	p.lastCollection = time.Now()
	p.mu.Unlock()

	p.freeMemory()
	p.usage.invalidateMemory()
}

// limitHeap sets the Go runtime's memory limit unless the user has set GOMEMLIMIT.
func limitHeap(bytes int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		sharedmemory.SetMemoryLimit(bytes + garbage.Minimum) // counts toward the limit but uses no memory
	}
}

// Measurements require system calls, so they are cached for these durations.
const (
	maxMemoryAge = 20 * time.Millisecond
	maxCPUAge    = 100 * time.Millisecond
	maxHostIOAge = 2 * time.Second // takes a millisecond on hosts with many disks
)

// usage measures the resource usage of the process.
type usage struct {
	measureMemory func() int64 // bytes; see sysusage.Memory

	mu         sync.Mutex
	memoryTime time.Time // time of the last memory measurement
	bytes      int64
	cpuTime    time.Time // time of the last CPU measurement
	cpuPercent float64   // percent of one core between the last two measurements
	cpuRate    cpuRate
}

func newUsage() *usage {
	u := &usage{}
	u.measureMemory = u.readMemory
	return u
}

// readMemory measures the process's memory, or repeats the last value if that fails. The caller must hold u.mu.
func (u *usage) readMemory() int64 {
	n, err := sysusage.Memory(os.Getpid())
	if err != nil {
		return u.bytes
	}
	return n
}

// memory returns the process's memory in bytes.
func (u *usage) memory() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()

	if now := time.Now(); now.Sub(u.memoryTime) >= maxMemoryAge {
		u.bytes = u.measureMemory()
		u.memoryTime = now
	}
	return u.bytes
}

// invalidateMemory invalidates the cached memory measurement.
func (u *usage) invalidateMemory() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.memoryTime = time.Time{}
}

// cpu returns CPU usage as a percentage of one core.
func (u *usage) cpu() float64 {
	u.mu.Lock()
	defer u.mu.Unlock()

	now := time.Now()
	if now.Sub(u.cpuTime) < maxCPUAge {
		return u.cpuPercent
	}

	if t, err := sysusage.CPUTime(os.Getpid()); err == nil {
		u.cpuPercent = u.cpuRate.percent(t.Seconds(), now)
	}

	u.cpuTime = now
	return u.cpuPercent
}

// totalCPU returns the process's CPU time as of the last call to cpu.
func (u *usage) totalCPU() time.Duration {
	u.cpuRate.mu.Lock()
	defer u.cpuRate.mu.Unlock()
	return time.Duration(u.cpuRate.seconds * float64(time.Second))
}

// cpuRate converts the cumulative CPU time of one or more processes to a rate.
type cpuRate struct {
	mu      sync.Mutex // guards the fields below
	time    time.Time  // time of the last call
	seconds float64
}

// percent takes the cumulative CPU time in seconds and returns the usage since the
// previous call as a percentage of one core. The first call returns 0.
func (r *cpuRate) percent(seconds float64, now time.Time) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()

	elapsed := now.Sub(r.time).Seconds()
	rate := 100 * (seconds - r.seconds) / elapsed
	if r.time.IsZero() || elapsed <= 0 {
		rate = 0
	}

	r.time = now
	r.seconds = seconds
	return max(rate, 0)
}

// hostIO measures host-wide network and disk throughput.
type hostIO struct {
	mu        sync.Mutex
	measured  time.Time
	net, disk ioCounters
}

// ioCounters holds the system's read and write counters and their rates of change.
type ioCounters struct {
	read, written uint64
	rates         wire.Rates
}

// rates returns the host's throughput in bytes per second, measuring it at most once per maxHostIOAge.
func (h *hostIO) rates() (network, disks wire.Rates) {
	h.mu.Lock()
	defer h.mu.Unlock()

	now := time.Now()
	elapsed := now.Sub(h.measured)
	if elapsed < maxHostIOAge {
		return h.net.rates, h.disk.rates
	}

	first := h.measured.IsZero()
	h.measured = now
	if received, sent, err := sysusage.HostNetwork(); err == nil {
		h.net.update(received, sent, elapsed, first)
	}
	if read, written, err := sysusage.HostDisk(); err == nil {
		h.disk.update(read, written, elapsed, first)
	}
	return h.net.rates, h.disk.rates
}

// update records new counter values. If they have decreased, the system reset them, and
// the previous rates are kept.
func (c *ioCounters) update(read, written uint64, elapsed time.Duration, first bool) {
	if !first && read >= c.read && written >= c.written {
		c.rates = wire.Rates{
			Read:  float64(read-c.read) / elapsed.Seconds(),
			Write: float64(written-c.written) / elapsed.Seconds(),
		}
	}

	c.read = read
	c.written = written
}
