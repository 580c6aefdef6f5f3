package state

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/state/history"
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

// runningTasks yields the processing tasks that have a thread, so never more than a worker has threads.
// Workers do not report each start. The tasks in a worker's last heartbeat therefore come first, and its other
// assigned tasks fill the remaining threads. A task that has seceded needs no thread, and comes last.
func (m *Machine) runningTasks(yield func(*task) bool) {
	reported := map[*task]bool{}
	rank := func(t *task) int {
		switch {
		case t.is(flagSeceded):
			return 2
		case reported[t] || t.hasStarted():
			return 0
		}
		return 1
	}

	for _, w := range m.workers.list {
		clear(reported)
		for _, r := range w.executing {
			reported[m.tasks.Get(r.Key)] = true
		}

		free := w.nthreads
		for r := range 3 {
			for i := 0; i < len(w.processing) && free > 0; i++ {
				t := w.processing[i]
				if rank(t) != r || t.restrictions.threads > free {
					continue
				}

				free -= t.restrictions.threads
				if !yield(t) {
					return
				}
			}
		}
	}
}

// RunningByPrefix returns how many processing tasks have a thread, by the names that [Machine.Prefixes] uses.
func (m *Machine) RunningByPrefix() map[string]int {
	counts := map[string]int{}
	for t := range m.runningTasks {
		name := t.prefix.name
		if !t.prefix.listed {
			name = history.Others
		}
		counts[name]++
	}
	return counts
}

// ProgramLoads returns the programs that have unfinished tasks.
func (m *Machine) ProgramLoads() []status.Program {
	running := map[*share]int{}
	threads := map[*share]int{}
	for t := range m.runningTasks {
		if !t.is(flagSeceded) {
			running[t.lane.share]++
			threads[t.lane.share] += t.restrictions.threads
		}
	}

	// Tasks that have seceded run whether or not a thread is free.
	for _, w := range m.workers.list {
		for i := 0; w.seceded > 0 && i < len(w.processing); i++ {
			if t := w.processing[i]; t.is(flagSeceded) {
				running[t.lane.share]++
			}
		}
	}

	loads := []status.Program{}
	for _, s := range m.placement.shares.list {
		n := s.lanes[tinyLane].unfinished + s.lanes[smallLane].unfinished + s.lanes[mainLane].unfinished
		if c := m.clients.byID[s.client]; c != nil {
			n += c.batchBacklog
		}

		if n > 0 {
			loads = append(loads, status.Program{ID: s.client, Name: s.name(), Threads: threads[s], Queued: n - running[s]})
		}
	}
	return loads
}
