package state

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// A resourceQueue holds tasks with identical resource requirements. Keeping a queue per
// requirement means that tasks wait only for the resources they need.
type resourceQueue struct {
	name     string
	needs    wire.Resources // without threads
	threads  int
	weighted bool // the tasks need several threads or reserve memory
	queue    taskQueue
}

func (m *Machine) resourceQueueFor(needs wire.Resources) *resourceQueue {
	parts := make([]string, 0, len(needs))
	for name, n := range needs {
		parts = append(parts, name+"="+strconv.FormatFloat(n, 'g', -1, 64))
	}
	slices.Sort(parts)

	name := strings.Join(parts, ",")
	for _, c := range m.slots.constrained {
		if c.name == name {
			return c
		}
	}

	// Threads and memory are capped so that a task that asks for too much runs alone instead of never.
	c := &resourceQueue{name: name, needs: maps.Clone(needs), threads: 1, queue: newTaskQueue()}
	if n := needs[wire.ThreadsResource]; n > 1 {
		c.threads = int(min(math.Ceil(n), float64(m.config.NThreads)))
		c.weighted = true
	}
	delete(c.needs, wire.ThreadsResource)

	if n := needs[wire.MemoryResource]; n > 0 {
		c.needs[wire.MemoryResource] = min(math.Ceil(n), float64(m.config.ReservableMemory))
		c.weighted = true
	}

	m.slots.constrained = slices.DeleteFunc(m.slots.constrained, func(c *resourceQueue) bool {
		return c.queue.len() == 0
	})
	m.slots.constrained = append(m.slots.constrained, c)
	return c
}

// bestConstrained returns the task to start next, which is either ready or the head of the
// returned queue, or nil. A task that lacks only threads holds back all less urgent tasks, and
// one that lacks memory holds back those that need any resource. Otherwise smaller tasks
// could starve it.
func (m *Machine) bestConstrained(ready *Task) (*Task, *resourceQueue) {
	var best *resourceQueue
	for _, c := range m.slots.constrained {
		head := c.queue.first()
		if head == nil || (!c.weighted && m.freeSlots() <= 0) {
			continue
		}
		if best != nil && !head.priority.less(&best.queue.first().priority) {
			continue
		}

		// Waiting for memory is safe only while tasks are executing. Otherwise seceded tasks
		// hold it, and they may be waiting for the tasks that would be held back.
		lacksMemory, lacksOthers := m.missingResources(c)
		if !lacksOthers && (!lacksMemory || m.slots.executing > 0) {
			best = c
		}
	}

	if best == nil || (ready != nil && ready.priority.less(&best.queue.first().priority)) {
		return ready, nil
	}
	if lacksMemory, _ := m.missingResources(best); lacksMemory {
		return ready, nil
	}
	if best.threads > m.freeSlots() {
		return nil, nil
	}

	return best.queue.first(), best
}

func (m *Machine) setResources(amounts SetResources) {
	// The original map belongs to the caller of New, so change a copy.
	all := make(map[string]float64, len(m.config.Resources)+len(amounts))
	maps.Copy(all, m.config.Resources)

	for name, n := range amounts {
		if name == wire.MemoryResource {
			continue
		}
		m.slots.freeResources[name] += n - all[name]
		all[name] = n
	}
	m.config.Resources = all
}

// Resources returns the worker's total resources. The caller must not modify the map.
func (m *Machine) Resources() map[string]float64 { return m.config.Resources }

// missingResources reports whether the tasks in c must wait for memory, and whether for other resources.
func (m *Machine) missingResources(c *resourceQueue) (memory, others bool) {
	for name, n := range c.needs {
		if m.slots.freeResources[name] < n {
			memory = memory || name == wire.MemoryResource
			others = others || name != wire.MemoryResource
		}
	}
	return memory, others
}

// acquireResources gives t what the tasks in c need. c is nil for a task without needs.
func (m *Machine) acquireResources(t *Task, c *resourceQueue) {
	t.extraSlots = 0
	if c == nil {
		return
	}

	for name, n := range c.needs {
		m.slots.freeResources[name] -= n
	}

	t.usedResources = c.needs
	t.extraSlots = int32(c.threads - 1)
}

func (m *Machine) releaseResources(t *Task) {
	m.addFreeResources(t.usedResources)
	t.usedResources = nil
}

func (m *Machine) addFreeResources(used wire.Resources) {
	for name, n := range used {
		m.slots.freeResources[name] += n
	}
}
