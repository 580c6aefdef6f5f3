package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// A lane is a scheduling class within one program. Each program has three: for tiny graphs, for small graphs, and the
// main lane for everything else. Lanes share their program's threads equally, so a quick query does not wait behind the
// same program's large job. This file chooses a graph's lane, and placement_shares.go divides the threads.

const (
	// maxTinyTasks and maxSmallTasks limit the unfinished tasks in the lanes of these names. They
	// bound the memory that running tasks out of order can cost.
	maxTinyTasks, maxSmallTasks = 16, 100

	// A number of tasks is large compared with a graph if it is at least minLargeTasks and at least
	// largeRatio times the graph's size.
	minLargeTasks, largeRatio = 16, 8

	// submitGap is the interval after which a graph is no longer taken for the next call of a loop.
	submitGap = 250 * time.Millisecond
)

func isLarge(tasks, comparedWith int) bool {
	return tasks >= max(minLargeTasks, largeRatio*comparedWith)
}

// chooseLane moves a new graph out of the main lane of s if it is small and would wait for much
// more work. Existing tasks that a small graph needs move with it, also from other programs.
// parent is the task that submitted the graph, or nil.
func (m *Machine) chooseLane(s *share, parent *task, created []*task, wanted []wire.Key) {
	main := &s.lanes[mainLane]
	continues := parent == nil && s.continuesJob(created, m.event.now)

	// Leaving the main lane is worthwhile only if there is much work to pass.
	canBackfill := !continues && s.lanes[smallLane].unfinished+main.unfinished >= minLargeTasks
	if parent != nil {
		canBackfill = parent.lane != main // other nested graphs are already first in the main lane
	}

	// Only a small graph is traversed, and only if some of its tasks could change lanes.
	var needed []*task
	if (canBackfill || (len(m.placement.shares.list) > 1 && main.unfinished <= maxSmallTasks)) &&
		max(len(created), len(wanted)) <= maxSmallTasks {
		needed = m.neededFor(wanted)
	}

	to := main
	if canBackfill && len(needed) > 0 {
		to = s.laneFor(len(needed), parent != nil)
	}
	if to.queued == 0 { // as in alignUsage: an idle lane must not get every thread until it has caught up
		to.Recent = max(to.Recent, main.Recent)
	}
	if parent == nil {
		m.trackJob(s, created, to != main)
	}
	if to.unfinished > maxSmallTasks {
		return
	}

	for _, t := range needed {
		from := t.lane
		if from == to {
			continue
		}

		// New tasks always move. An existing one moves only if it would otherwise hold up the small graph.
		inLaterLane := from.share == s && from.index > to.index
		if t.state == Released || inLaterLane || (from.share != s && isLarge(from.unfinished, len(needed))) {
			m.changeLane(t, to)
		}
	}
}

// continuesJob reports whether a graph looks like the next piece of a large job, such as one call
// in a loop or one batch of a map: it follows a graph in the main lane without a pause, and
// brings no new kind of task. Such pieces stay in order.
func (s *share) continuesJob(created []*task, now clock.Time) bool {
	return now.Sub(s.lastLarge) < submitGap && !slices.ContainsFunc(created, func(t *task) bool {
		n := &t.prefix.counts
		return n[Waiting]+n[NoWorker]+n[Queued]+n[Processing] == 0
	})
}

// trackJob returns the first pieces of a large job to the main lane. They were taken for small
// graphs, until more tasks of their kind followed than the other lanes have room for.
func (m *Machine) trackJob(s *share, created []*task, small bool) {
	if m.event.now.Sub(s.lastSmall) >= submitGap || len(s.recentSmall) > 2*maxSmallTasks {
		s.recentSmall = nil
	}

	if small {
		s.lastSmall = m.event.now
		s.recentSmall = append(s.recentSmall, keysOf(created)...)
		return
	}

	s.lastLarge = m.event.now

	s.recentSmall = slices.DeleteFunc(s.recentSmall, func(k wire.Key) bool {
		t := m.tasks.Get(k)
		if t == nil || t.state >= Processing || t.lane == nil || t.lane.share != s {
			return true
		}

		sameKind := slices.ContainsFunc(created[:min(len(created), maxSmallTasks)], func(c *task) bool {
			return c.prefix == t.prefix
		})
		if sameKind {
			m.changeLane(t, &s.lanes[mainLane])
		}
		return sameKind
	})
}

// laneFor returns the first lane that has room for a graph of n tasks and lets it pass much more
// work. A nested graph need not pass anything, since its parent already has.
func (s *share) laneFor(n int, nested bool) *lane {
	passed := s.lanes[smallLane].unfinished + s.lanes[mainLane].unfinished
	for i, room := range [...]int{tinyLane: maxTinyTasks, smallLane: maxSmallTasks} {
		if total := s.lanes[i].unfinished + n; total <= room && (nested || isLarge(passed, total)) {
			return &s.lanes[i]
		}
		passed -= s.lanes[i+1].unfinished
	}
	return &s.lanes[mainLane]
}

// neededFor returns the tasks that must still run to produce the given results, or nil if
// there are more than maxSmallTasks.
func (m *Machine) neededFor(keys []wire.Key) (needed []*task) {
	add := func(t *task) {
		if t != nil && t.hasRunSpec() && t.state <= Processing && !t.is(flagVisited) {
			t.set(flagVisited)
			needed = append(needed, t)
		}
	}
	for _, k := range keys {
		add(m.tasks.Get(k))
	}

	for i := 0; i < len(needed); i++ {
		for _, d := range needed[i].dependencies {
			if len(needed) > maxSmallTasks {
				break
			}
			add(d.task)
		}
	}

	for _, t := range needed {
		t.clear(flagVisited)
	}

	if len(needed) > maxSmallTasks {
		return nil
	}

	return needed
}

// setLane moves t, which must be neither queued nor counted as assigned, to a lane. A nil lane
// is for tasks that are forgotten.
func (t *task) setLane(to *lane) {
	unfinished := 0
	if t.state.active() {
		unfinished = 1
	}
	if from := t.lane; from != nil {
		from.share.tasks--
		from.unfinished -= unfinished
	}

	t.lane = to
	if to != nil {
		to.share.tasks++
		to.unfinished += unfinished
	}
}

// changeLane moves a task in any state to another lane. If the task is in a worker's backlog,
// the worker is asked to return it.
func (m *Machine) changeLane(t *task, to *lane) {
	if t.lane.share != to.share {
		t.rareFields().origin = t.origin()
	}

	p := &m.placement

	// Both the queue and the usage are kept by lane, so t leaves them before the change and rejoins afterward.
	switch {
	case t.state == Queued:
		p.removeFromQueue(t)
		t.setLane(to)
		p.enqueue(t)
	case t.state == Processing && !t.is(flagSeceded):
		p.countAssigned(t, -1)
		t.setLane(to)
		p.countAssigned(t, 1)

		w := t.processingOn
		hasBacklog := w.usedSlots() > w.sharedSlots && w.occupancy > stealLatency*float64(w.nthreads)
		if hasBacklog && m.config.WorkStealing && !t.is(flagActor|flagStealing|flagOvertaking|flagShuffleBarrier) {
			p.updateExpectedTime(t)
			m.stealing.request(t, nil, t.expected.seconds(), 0)
		}
	default:
		t.setLane(to)
	}
}
