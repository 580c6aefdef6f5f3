package state

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// resourceQueue has the tasks that need the same resources. Since each need has a queue
// of its own, tasks wait for their own resources only.
type resourceQueue struct {
	name  string
	needs wire.Resources
	queue taskQueue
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
	c := &resourceQueue{name: name, needs: needs, queue: newTaskQueue()}
	m.slots.constrained = append(m.slots.constrained, c)
	return c
}

// bestConstrained returns the first in order of t and of the first tasks of all queues
// whose resources are free.
func (m *Machine) bestConstrained(t *Task) *Task {
	for _, c := range m.slots.constrained {
		head := c.queue.first()
		if head == nil || t != nil && !head.priority.less(&t.priority) || !m.hasFreeResources(c.needs) {
			continue
		}
		t = head
	}
	return t
}

func (m *Machine) setResources(amounts SetResources) {
	all := make(map[string]float64, len(m.config.Resources)+len(amounts)) // the caller of New still has the first map
	maps.Copy(all, m.config.Resources)
	for name, n := range amounts {
		m.slots.freeResources[name] += n - all[name]
		all[name] = n
	}
	m.config.Resources = all
}

// Resources returns the amounts that the worker has. The caller must not change them.
func (m *Machine) Resources() map[string]float64 { return m.config.Resources }

func (m *Machine) hasFreeResources(needs wire.Resources) bool {
	for name, n := range needs {
		if m.slots.freeResources[name] < n {
			return false
		}
	}
	return true
}

func (m *Machine) acquireResources(t *Task) {
	if len(t.Msg.ResourceRestrictions) == 0 {
		return
	}
	for name, n := range t.Msg.ResourceRestrictions {
		m.slots.freeResources[name] -= n
	}
	t.usedResources = t.Msg.ResourceRestrictions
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
