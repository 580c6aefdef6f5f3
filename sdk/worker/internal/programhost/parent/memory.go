package parent

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	system "github.com/shirou/gopsutil/v3/process"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// Measuring costs system calls. A measurement serves all that ask until it is this old.
const (
	maxUsageAge = 20 * time.Millisecond
	maxGroupAge = 2 * time.Second // of the list of processes that program hosts have started
	// maxIdleGroupAge is the same while no task runs. Making the list takes a call for each process of the machine.
	maxIdleGroupAge = 10 * time.Second
)

// Usage is what program hosts use, together with the processes that they have started.
type Usage struct {
	Memory int64   // resident bytes, without what they read of other processes
	CPU    float64 // processor time in seconds since their start
}

func (u Usage) plus(other Usage) Usage { return Usage{u.Memory + other.Memory, u.CPU + other.CPU} }

// meter measures the program hosts of a worker.
type meter struct {
	mu           sync.Mutex // guards the rest
	measured     time.Time
	programHosts map[*programHost]Usage
	ended        float64 // processor time of program hosts that have ended
	grouped      time.Time
	groupedID    uint64          // idleID at that time
	groups       map[int][]int32 // from process groups to their members
}

// Usage returns what all program hosts use. Processor time includes that of program hosts that have
// ended.
func (p *Programs) Usage() Usage {
	total := Usage{}
	for _, u := range p.measure() {
		total = total.plus(u)
	}
	p.meter.mu.Lock()
	defer p.meter.mu.Unlock()
	total.CPU += p.meter.ended
	return total
}

// measure returns what each program host uses, without those that are being killed.
func (p *Programs) measure() map[*programHost]Usage {
	programHosts := slices.DeleteFunc(p.programHosts(""), func(h *programHost) bool { return h.pid() == 0 || h.killedBy.Load() != nil })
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
	if age := now.Sub(m.grouped); len(programHosts) > 0 && (hasWorked && age >= maxGroupAge || age >= maxIdleGroupAge) {
		m.groups, m.grouped, m.groupedID = processGroups(), now, idleID
	}
	last := m.programHosts
	m.programHosts, m.measured = make(map[*programHost]Usage, len(programHosts)), now
	for _, h := range programHosts {
		pid := h.process.Pid()
		u := usageOf(int32(pid))
		for _, member := range m.groups[pid] {
			if member != int32(pid) {
				u = u.plus(usageOf(member))
			}
		}
		u.CPU = max(u.CPU, last[h].CPU) // processes of the group may have ended
		m.programHosts[h] = u
	}
	for h, u := range last {
		if _, running := m.programHosts[h]; !running {
			m.ended += u.CPU
		}
	}
	return m.programHosts
}

// idleID returns a number that changes with each run; 0 while one is under way.
func (p *Programs) idleID(programHosts []*programHost) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.ContainsFunc(programHosts, func(h *programHost) bool { return h.reserved[forRun] > 0 }) {
		return 0
	}
	return p.lastID.Load() + 1
}

// usageOf measures one process; all is 0 when it has ended.
func usageOf(pid int32) (u Usage) {
	p := system.Process{Pid: pid}
	if m, err := p.MemoryInfo(); err == nil {
		u.Memory = int64(m.RSS) - sharedmemory.CountedElsewhere(int(pid))
	}
	if t, err := p.Times(); err == nil {
		u.CPU = t.User + t.System
	}
	return u
}

// pid is the id of the program host's process; 0 before it has started.
func (h *programHost) pid() int {
	select {
	case <-h.ready:
		if h.process != nil {
			return h.process.Pid()
		}
	default:
	}
	return 0
}

// LimitMemory divides memory between the worker's own process, which uses own bytes, and its
// program hosts. It tells each program host how large it may grow, which is what the others leave,
// and returns that for the own process. limit is for the heaps together.
func (p *Programs) LimitMemory(own, limit int64) int64 {
	programHosts := p.measure()
	total := own
	for _, u := range programHosts {
		total += u.Memory
	}
	least := limit / int64(len(programHosts)+1) // when all are too large, garbage is collected everywhere
	for h, u := range programHosts {
		h.limitHeap(max(limit-(total-u.Memory), least))
	}
	return max(limit-(total-own), least)
}

// limitHeap tells the program host its heap limit if that has changed by more than a twentieth.
func (h *programHost) limitHeap(limit int64) {
	last := h.heapLimit.Load()
	if change := limit - last; change > last/20 || change < -last/20 {
		h.heapLimit.Store(limit)
		h.control.order(func(m *programhost.ToHost) { m.HeapLimit = limit })
	}
}

// EndLargest kills the program host with the most memory if the worker's own process, which uses
// own bytes, and its program hosts use more than limit together, and the own process alone does
// not. It returns whether it has killed one.
func (p *Programs) EndLargest(own, limit int64) bool {
	var largest *programHost
	programHosts := p.measure()
	total := own
	for h, u := range programHosts {
		total += u.Memory
		if largest == nil || u.Memory > programHosts[largest].Memory {
			largest = h
		}
	}
	if largest == nil || total <= limit || own > limit {
		return false
	}
	largest.kill(process.ReasonOOM, fmt.Errorf("it used %s, and the worker with all its programs %s, more than the %s that they may; "+
		"give workers more memory or fewer threads, or split the data into smaller parts",
		units.FormatBytes(programHosts[largest].Memory), units.FormatBytes(total), units.FormatBytes(limit)))
	p.meter.mu.Lock()
	defer p.meter.mu.Unlock()
	p.meter.measured = time.Time{} // the next measurement is without it
	return true
}

// CollectGarbage has all program hosts collect garbage and give the memory back to the system. It
// returns when they have, or when ctx ends.
func (p *Programs) CollectGarbage(ctx context.Context) {
	p.RequestAll(ctx, programhost.OpCollectGarbage, wire.Opaque{})
	p.meter.mu.Lock()
	defer p.meter.mu.Unlock()
	p.meter.measured = time.Time{}
}
