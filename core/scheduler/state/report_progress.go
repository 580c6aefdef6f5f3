package state

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/state/progress"
	"github.com/gdask/gdask/sdk/status"
)

// This file counts finished and failed tasks for progress bars. The counts cover the current work, which package
// progress defines.

// maxInputPrefixes is the maximum number of input prefixes recorded per task prefix.
const maxInputPrefixes = 32

// addInput records that a task with prefix p depends on a task with prefix input.
func (p *prefix) addInput(input *prefix) {
	if input != p && len(p.inputs) < maxInputPrefixes && !slices.Contains(p.inputs, input.name) {
		p.inputs = append(p.inputs, input.name)
	}
}

// countProgress updates the current work after t has left the state old.
func (m *Machine) countProgress(t *task, old State) {
	work := &m.tasks.work
	g := &t.group.node.groupProgress
	was, is := old.active(), t.state.active()
	switch {
	case is && !was:
		// New work has begun, so the counts of the previous work are reset.
		if work.Begin(m.event.wall) {
			m.tasks.listed.others.work = progress.Tally{}
			for _, p := range m.tasks.listed.all {
				p.work = progress.Tally{}
			}
		}

		g.Update(work.Start(), m.event.wall)
		g.Unfinished++

		// A task that runs again must not be counted twice.
		t.uncount(work.Number)

	case was && !is:
		g.Update(work.Start(), m.event.wall)
		g.Unfinished--
		work.End(m.event.wall)
	}

	if t.state == Memory && old.active() {
		t.countedIn = work.Number
		t.prefix.work.Done++
		g.Done++
	} else if t.state == Erred && (t.rare == nil || !t.rare.batchRetries) {
		g.Update(work.Start(), m.event.wall)
		t.uncount(work.Number)
		t.countedIn = work.Number
		t.set(flagCountedErred)
		t.prefix.work.Erred++
		g.Erred++
	}
}

// uncount takes back t's outcome if it is part of the given work.
func (t *task) uncount(work uint8) {
	tally := &t.prefix.work
	g := &t.group.node
	if t.countedIn == work && t.is(flagCountedErred) {
		tally.Erred = max(tally.Erred-1, 0)
		g.Erred = max(g.Erred-1, 0)
	} else if t.countedIn == work {
		tally.Done = max(tally.Done-1, 0)
		g.Done = max(g.Done-1, 0)
	}

	t.countedIn = 0
	t.clear(flagCountedErred)
}

// Work returns the tracker of the current work.
func (m *Machine) Work() progress.Tracker { return m.tasks.work }

// ProgramLoads returns the programs that have unfinished tasks.
func (m *Machine) ProgramLoads() []status.Program {
	ix := &m.placement.shares
	loads := []status.Program{}
	for _, s := range ix.list {
		threads := s.Assigned
		if all := ix.all.Assigned; all > m.workers.threads {
			threads = (threads*m.workers.threads + all/2) / all
		}

		n := s.lanes[tinyLane].unfinished + s.lanes[smallLane].unfinished + s.lanes[mainLane].unfinished
		if c := m.clients.byID[s.client]; c != nil {
			n += c.batchBacklog
		}

		if n > 0 {
			loads = append(loads, status.Program{
				ID:      s.client,
				Name:    s.name(),
				Threads: threads,
				Queued:  max(n-threads, 0),
			})
		}
	}

	return loads
}
