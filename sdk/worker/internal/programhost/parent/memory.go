package parent

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/sysusage"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// Measurements require system calls, so they are cached for these durations.
const (
	maxUsageAge = 20 * time.Millisecond
	maxGroupAge = 2 * time.Second // for the list of processes started by program hosts

	// maxIdleGroupAge replaces maxGroupAge while no tasks are running. Building the list
	// takes one system call per process on the host.
	maxIdleGroupAge = 10 * time.Second
)

// Usage is the resource usage of program hosts, including their subprocesses.
type Usage struct {
	Memory int64   // bytes; see sysusage.Memory
	CPU    float64 // cumulative CPU time in seconds
}

func (u Usage) plus(other Usage) Usage {
	return Usage{Memory: u.Memory + other.Memory, CPU: u.CPU + other.CPU}
}

// meter measures the resource usage of a worker's program hosts.
type meter struct {
	mu           sync.Mutex // guards the fields below
	measured     time.Time
	programHosts map[*programHost]Usage
	exitedCPU    float64 // CPU time of exited program hosts
	grouped      time.Time
	groupedID    uint64        // idleID when groups was built
	groups       map[int][]int // members of each process group
}

// Usage returns the combined usage of all program hosts. CPU time includes program hosts
// that have exited.
func (p *Programs) Usage() Usage {
	total := Usage{}
	for _, u := range p.measure() {
		total = total.plus(u)
	}

	p.meter.mu.Lock()
	defer p.meter.mu.Unlock()

	total.CPU += p.meter.exitedCPU
	return total
}

// measure returns the usage of each program host that is not being killed.
func (p *Programs) measure() map[*programHost]Usage {
	programHosts := slices.DeleteFunc(p.programHosts(""), func(h *programHost) bool {
		return h.pid() == 0 || h.killedBy.Load() != nil
	})

	idleID := p.idleID(programHosts)
	m := &p.meter

	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now()
	isNew := func(h *programHost) bool {
		_, measured := m.programHosts[h]
		return !measured
	}
	if now.Sub(m.measured) < maxUsageAge && !slices.ContainsFunc(programHosts, isNew) {
		return m.programHosts
	}

	hasWorked := idleID == 0 || idleID != m.groupedID
	age := now.Sub(m.grouped)
	groupsAreStale := (hasWorked && age >= maxGroupAge) || age >= maxIdleGroupAge
	if len(programHosts) > 0 && groupsAreStale {
		m.groups = sysusage.ProcessGroups()
		m.grouped = now
		m.groupedID = idleID
	}

	last := m.programHosts
	m.programHosts = make(map[*programHost]Usage, len(programHosts))
	m.measured = now

	for _, h := range programHosts {
		// A prefix may have moved the tasks to another group. The groups may be older than the processes.
		members := []int{h.process.Pid(), h.taskPid}
		members = slices.Concat(members, m.groups[h.process.Pid()], m.groups[h.taskGroup])
		slices.Sort(members)

		u := Usage{}
		for _, member := range slices.Compact(members) {
			u = u.plus(usageOf(member))
		}

		u.CPU = max(u.CPU, last[h].CPU) // group members may have exited
		m.programHosts[h] = u
	}

	for h, u := range last {
		if _, running := m.programHosts[h]; !running {
			m.exitedCPU += u.CPU
		}
	}

	return m.programHosts
}

// ownGroup returns the process group of the tasks if it was created for them, or else that of the started process.
// A prefix may ask a server to fork the tasks, and the server's group also holds the tasks of other workers.
func ownGroup(tasks, started int) int {
	stat, _ := procfs.Process(tasks).Stat()
	if stat.Group == tasks || slices.Contains(procfs.Process(started).Descendants(), stat.Group) {
		return stat.Group
	}
	return started
}

// idleID returns a number that changes with every run, or 0 while a run is in progress.
func (p *Programs) idleID(programHosts []*programHost) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()

	if slices.ContainsFunc(programHosts, func(h *programHost) bool { return h.reserved[forRun] > 0 }) {
		return 0
	}
	return p.lastID.Load() + 1
}

// usageOf returns the usage of one process, or zero if it has exited.
func usageOf(pid int) Usage {
	memory, _ := sysusage.Memory(pid)
	cpu, _ := sysusage.CPUTime(pid)
	return Usage{Memory: memory, CPU: cpu.Seconds()}
}

// pid returns the ID of the process that runs the tasks, or 0 if it has not started.
func (h *programHost) pid() int {
	select {
	case <-h.ready:
		return h.taskPid
	default:
		return 0
	}
}

// LimitMemory divides limit, the combined heap budget, between the program hosts and the
// worker process, which uses ownBytes. Each process may grow into whatever the others
// leave. LimitMemory sends each program host its limit and returns the limit for the
// worker process.
func (p *Programs) LimitMemory(ownBytes, limit int64) int64 {
	programHosts := p.measure()
	total := ownBytes
	for _, u := range programHosts {
		total += u.Memory
	}

	// Each process gets at least an equal share. If all exceed theirs, all collect garbage.
	equalShare := limit / int64(len(programHosts)+1)
	for h, u := range programHosts {
		h.limitHeap(max(limit-(total-u.Memory), equalShare))
	}
	return max(limit-(total-ownBytes), equalShare)
}

// limitHeap sends the program host its heap limit if it has changed by more than 5%.
func (h *programHost) limitHeap(limit int64) {
	last := h.heapLimit.Load()
	if change := limit - last; change > last/20 || change < -last/20 {
		h.heapLimit.Store(limit)
		h.control.enqueue(func(m *programhost.ToHost) { m.HeapLimit = limit })
	}
}

// memoryLimitError is the reason for killing a program host that used too much memory. Sizes are in bytes.
type memoryLimitError struct{ program, total, limit int64 }

// Error implements error.
func (e *memoryLimitError) Error() string {
	return fmt.Sprintf("the program used %s, and the worker and its programs used %s in total "+
		"(memory limit %s); give workers more memory, or split the data into smaller chunks",
		units.FormatBytes(e.program), units.FormatBytes(e.total), units.FormatBytes(e.limit))
}

// KillLargest kills the program host that uses the most memory if the combined usage of
// the program hosts and the worker process exceeds limit. It does nothing if ownBytes, the
// usage of the worker process, exceeds limit by itself. It reports whether it killed a
// program host.
func (p *Programs) KillLargest(ownBytes, limit int64) bool {
	var largest *programHost
	programHosts := p.measure()
	total := ownBytes
	for h, u := range programHosts {
		total += u.Memory
		if largest == nil || u.Memory > programHosts[largest].Memory {
			largest = h
		}
	}

	if largest == nil || total <= limit || ownBytes > limit {
		return false
	}

	largest.kill(process.ReasonOOM, &memoryLimitError{program: programHosts[largest].Memory, total: total, limit: limit})

	p.meter.mu.Lock()
	defer p.meter.mu.Unlock()

	p.meter.measured = time.Time{} // exclude it from the next measurement
	return true
}

// CollectGarbage asks all program hosts to collect garbage and return memory to the OS.
// It waits until they finish or ctx is done.
func (p *Programs) CollectGarbage(ctx context.Context) {
	p.RequestAll(ctx, programhost.OpCollectGarbage, wire.Opaque{})

	p.meter.mu.Lock()
	defer p.meter.mu.Unlock()
	p.meter.measured = time.Time{}
}
