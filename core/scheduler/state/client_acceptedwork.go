package state

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// This file tells the owner of a cluster whether waiting will finish the tasks that outlive their clients.

// refusedTasks records the fire-and-forget tasks that failed because no worker could run them. They have no future to say so.
type refusedTasks struct {
	count  int
	reason string // of the first
}

// recordIfRefused records a fire-and-forget task that has failed without running.
func (r *refusedTasks) recordIfRefused(t *task) {
	if t.state == Erred && t.cause().Unrunnable {
		r.count++
		r.reason = cmp.Or(r.reason, t.cause().Text())
	}
}

// RefusedFireAndForget returns how many fire-and-forget tasks have failed because no worker could run them, and an example.
func (m *Machine) RefusedFireAndForget() (count int, reason string) {
	return m.clients.refused.count, m.clients.refused.reason
}

// CountFireAndForget returns the number of unfinished fire-and-forget tasks.
func (m *Machine) CountFireAndForget() int { return len(m.wantsOf(fireAndForget)) }

func (m *Machine) wantsOf(client string) []*task {
	if c := m.clients.byID[client]; c != nil {
		return c.wantsWhat
	}
	return nil
}

// AcceptedWorkProblem returns why neither the fire-and-forget tasks nor the given tasks of batches can make
// progress, with the workers that exist or are expected. It returns "" if any of them can.
func (m *Machine) AcceptedWorkProblem(batchTasks iter.Seq[wire.Key]) string {
	accepted := progressSearch{m: m, seen: map[*task]bool{}}
	if m.Recovering() || slices.ContainsFunc(m.wantsOf(fireAndForget), accepted.canAdvance) {
		return ""
	}
	for k := range batchTasks {
		if t := m.tasks.Get(k); t == nil || accepted.canAdvance(t) {
			return ""
		}
	}

	// A task that has seceded is presumed to be working, unless all that tasks have submitted is stuck.
	stuck := accepted.stuck
	if accepted.foundSeceded {
		nested := progressSearch{m: m, seen: map[*task]bool{}}
		for _, id := range slices.Sorted(maps.Keys(m.clients.byID)) {
			if c := m.clients.byID[id]; c.inTask && slices.ContainsFunc(c.wantsWhat, nested.canAdvance) {
				return ""
			}
		}
		stuck = nested.stuck
	}

	if stuck == nil {
		return ""
	}
	if reason := m.UnrunnableReason(stuck.key); reason != "" && stuck.restrictions.isBatch() {
		return fmt.Sprintf("batch %s cannot run: %s", m.BatchOf(stuck.key), reason)
	}
	return fmt.Sprintf("task %s needs %s, but %s; start a matching worker before closing the cluster, or change the task's restrictions",
		stuck.key.Short(), stuck.restrictions.describeRequirements(), m.explainUnrunnable(stuck.restrictions))
}

// progressSearch looks for a task that is running or will get a worker.
type progressSearch struct {
	m            *Machine
	seen         map[*task]bool
	stuck        *task // the first that no worker can run
	foundSeceded bool  // a running task may only be waiting for others
}

// canAdvance reports whether root or one of its unfinished dependencies is such a task.
func (s *progressSearch) canAdvance(root *task) bool {
	for stack := []*task{root}; len(stack) > 0; {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if s.seen[t] {
			continue
		}
		s.seen[t] = true

		switch {
		case t.state == Memory, t.state == Erred:
		case t.state == Waiting && t.waitingOn > 0:
			for _, e := range t.dependencies {
				stack = append(stack, e.task)
			}
		case t.state == Processing && t.is(flagSeceded):
			s.foundSeceded = true
		case t.state == NoWorker, t.state == Queued:
			if now, later := s.m.placement.placeable(t.restrictions); now || later {
				return true
			}
			s.stuck = cmp.Or(s.stuck, t)
		default:
			return true
		}
	}
	return false
}
