package state

import (
	"fmt"
	"slices"
	"strings"
)

// This file finds dependency cycles in a submitted graph, so that their tasks fail instead of waiting forever.

// markCycles marks new tasks that transitively depend on themselves. The search is
// skipped if every dependency was submitted before its dependents, since that rules out
// cycles.
func (m *Machine) markCycles(created []*task) {
	possible := false
	m.placement.lastStamp++

	for _, t := range created { // dependencies usually come first
		for i := range t.dependencies {
			if d := t.dependencies[i].task; d.stamp != m.placement.lastStamp && d.state == Released && d.hasRunSpec() {
				possible = true
			}
		}
		t.stamp = m.placement.lastStamp // mark as visited
	}

	if possible {
		m.markCyclicTasks(created)
	}
}

// markCyclicTasks repeatedly eliminates tasks that have no remaining dependencies. Any
// tasks left over are part of a cycle or depend on one, and can never run.
func (m *Machine) markCyclicTasks(created []*task) {
	remaining := make(map[*task]int, len(created))
	for _, t := range created {
		remaining[t] = 0
	}

	// This is Kahn's algorithm. It counts only the edges between new tasks.
	var removable []*task
	for _, t := range created {
		for i := range t.dependencies {
			if _, in := remaining[t.dependencies[i].task]; in {
				remaining[t]++
			}
		}

		if remaining[t] == 0 {
			removable = append(removable, t)
		}
	}

	for len(removable) > 0 {
		t := removable[len(removable)-1]
		removable = removable[:len(removable)-1]
		delete(remaining, t)

		for i := range t.dependents {
			d := t.dependents[i].task
			if n, in := remaining[d]; in {
				remaining[d] = n - 1
				if n == 1 {
					removable = append(removable, d)
				}
			}
		}
	}

	m.explainCycles(created, remaining)

	for _, t := range created { // break the cycles so that the tasks can be forgotten
		if _, in := remaining[t]; !in {
			continue
		}

		for i, e := range slices.Backward(t.dependencies) {
			if _, in := remaining[e.task]; in {
				t.removeDependency(i)
			}
		}
	}
}

// explainCycles marks each cyclic task as unable to run, with a description of the cycle
// that its dependencies lead to.
func (m *Machine) explainCycles(created []*task, cyclic map[*task]int) {
	index := make(map[*task]int, len(cyclic)) // index in the current path
	for _, first := range created {
		if _, in := cyclic[first]; !in || first.is(flagLostDependencies) {
			continue
		}

		// Follow dependencies until the path meets itself, or reaches a task that has its reason already.
		var path []*task
		t := first
		for !t.is(flagLostDependencies) {
			if start, seen := index[t]; seen {
				t.markLostDependencies(describeCycle(path[start:]))
				break
			}
			index[t] = len(path)
			path = append(path, t)
			t = t.dependencyAmong(cyclic)
		}

		for _, p := range path {
			p.markLostDependencies(t.lostDependenciesReason())
			delete(index, p)
		}
	}
}

// dependencyAmong returns a dependency of t that is in tasks.
func (t *task) dependencyAmong(tasks map[*task]int) *task {
	for i := range t.dependencies {
		if _, in := tasks[t.dependencies[i].task]; in {
			return t.dependencies[i].task
		}
	}
	return t // unreachable: every cyclic task has such a dependency
}

// maxCycleKeys is the maximum number of keys listed in the description of a cycle.
const maxCycleKeys = 8

func describeCycle(tasks []*task) string {
	var b strings.Builder
	b.WriteString("the graph has a cycle, so its tasks can never run: ")

	for i, t := range tasks {
		if i == maxCycleKeys {
			fmt.Fprintf(&b, "(%d more), ", len(tasks)-i)
			break
		}
		b.WriteString(t.key.Short() + " depends on ")
	}

	b.WriteString(tasks[0].key.Short() + "; remove one of these dependencies")
	return b.String()
}
