package state

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// A resourceQueue holds tasks with identical resource requirements. Keeping a queue per
// requirement means that tasks wait only for the resources they need.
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

// bestConstrained returns the most urgent task among t and the heads of all queues whose
// resources are available.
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
	all := make(map[string]float64, len(m.config.Resources)+len(amounts)) // the original map belongs to the caller of New
	maps.Copy(all, m.config.Resources)
	for name, n := range amounts {
		m.slots.freeResources[name] += n - all[name]
		all[name] = n
	}
	m.config.Resources = all
}

// Resources returns the worker's total resources. The caller must not modify the map.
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
