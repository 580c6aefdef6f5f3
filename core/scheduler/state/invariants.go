package state

import (
	"math"

	"github.com/gdask/gdask/sdk/wire"
)

// This file checks the machine's invariants, for tests and for Config.Validate. Most components have their check method
// in their own file.

// Check returns a description of each violated invariant, prefixed with the name of the
// affected component. It visits every task and worker, so it is intended for tests and
// simulations.
func (m *Machine) Check() []string {
	earlier := m.output.Errors
	m.output.Errors = nil
	m.validate()

	var broken []string
	for _, d := range m.output.Errors {
		broken = append(broken, d.String())
	}

	m.output.Errors = earlier
	return broken
}

// reportFunc reports a violated invariant. The key is empty if the violation is not
// specific to a task.
type reportFunc func(what string, k wire.Key)

// validate checks the invariants of every component. They are only guaranteed to hold
// between events.
func (m *Machine) validate() {
	for _, part := range []struct {
		name  string
		check func(*Machine, reportFunc)
	}{
		{"tasks", m.tasks.check},
		{"workers", m.workers.check},
		{"clients", m.clients.check},
		{"transitions", m.transitions.check},
		{"placement", m.placement.check},
		{"environments", m.placement.environments.check},
		{"shares", m.placement.shares.check},
		{"stealing", m.stealing.check},
		{"replicas", m.replicas.check},
		{"operations", m.operations.check},
		{"records", m.records.check},
		{"totals", m.workers.totals.check},
		{"watchdog", m.watchdog.check},
		{"suspects", checkSuspects},
	} {
		part.check(m, func(what string, k wire.Key) { m.reportInvariantViolation(part.name+": "+what, k) })
	}
}

// check verifies that each task's state is consistent with its other fields, that
// dependency edges are symmetric, and that the counters are accurate.
func (ix *taskIndex) check(m *Machine, report reportFunc) {
	var counts Counts
	needed, unreadable := 0, 0
	for t := range ix.All() {
		counts[t.state]++
		needed += int(min(t.waiters, 1))
		if t.is(flagUnreadable) {
			unreadable++
		}

		if ix.Get(t.key) != t || t.state == Forgotten {
			report("task is forgotten or indexed under a different key", t.key)
		}

		t.checkState(m, report)
		t.checkNeed(report)
		ix.checkDependencies(t, report)
	}

	if needed != ix.needed || unreadable != ix.unreadable {
		report("incorrect count of tasks with waiters or of unreadable results", "")
	}

	for s := range counts[:Forgotten] {
		if counts[s] != ix.counts[s] {
			report("incorrect task count for state "+State(s).String(), "")
		}
	}
	ix.checkGroups(m, report)
}

// checkState verifies that the task's state is consistent with its other fields.
func (t *task) checkState(m *Machine, report reportFunc) {
	waiters, missing := int32(0), int32(0)
	for i := range t.dependents {
		if t.dependents[i].task.state.active() {
			waiters++
		}
	}

	for i := range t.dependencies {
		if t.dependencies[i].task.state != Memory {
			missing++
		}
	}

	switch {
	case waiters != t.waiters:
		report("incorrect waiter count", t.key)
	case (t.processingOn != nil) != (t.state == Processing):
		report(t.state.String()+" is inconsistent with the worker assignment", t.key)
	case (t.state == Memory) != (t.whoHas.len() > 0):
		report(t.state.String()+" is inconsistent with the replicas", t.key)
	case t.state == Waiting && (missing != t.waitingOn || (missing == 0 && !m.isDelayed(t))):
		report("incorrect count of missing dependencies", t.key)
	case t.state.active() && t.state != Waiting && missing > 0:
		report(t.state.String()+" with missing dependencies", t.key)
	case t.state == Erred && t.cause() == nil:
		report("erred without a cause", t.key)
	case t.recommended != noRecommendation:
		report("recommendation was not processed", t.key)
	case t.is(flagUnreadable) && t.state != Memory:
		report("marked unreadable but not in memory", t.key)
	case t.is(flagSeceded) && t.state != Processing:
		report("long-running while "+t.state.String(), t.key)
	}
}

// checkNeed verifies that a task is computed and kept in memory if and only if it is needed.
func (t *task) checkNeed(report reportFunc) {
	switch {
	case t.is(flagRecovering):
	case t.state == Released && t.needed():
		report("needed but not computed", t.key)
	case t.state.active() && !t.needed():
		report(t.state.String()+" but not needed", t.key)
	case t.state != Memory && t.unreferenced():
		report(t.state.String()+" but unreferenced", t.key)
	case t.state == Memory && !t.needed() && t.hasRunSpec():
		report("result is in memory but not needed", t.key)
	case !t.hasRunSpec() && t.state != Memory:
		report("pure data is "+t.state.String(), t.key)
	case t.is(flagLostDependencies) && t.state != Memory && t.state != Erred:
		report(t.state.String()+" but can never run", t.key)
	}
}

func (ix *taskIndex) checkDependencies(t *task, report reportFunc) {
	for i, e := range t.dependencies {
		if back := e.task.dependents; int(e.index) >= len(back) || back[e.index].task != t ||
			int(back[e.index].index) != i {
			report("dependency has no reverse edge", t.key)
		}
		if ix.Get(e.task.key) != e.task {
			report("depends on an unknown task", t.key)
		}
	}

	for i, e := range t.dependents {
		if back := e.task.dependencies; int(e.index) >= len(back) || back[e.index].task != t ||
			int(back[e.index].index) != i {
			report("dependent has no reverse edge", t.key)
		}
	}
}

// checkGroups verifies the totals of each task group and task prefix against its tasks.
func (ix *taskIndex) checkGroups(m *Machine, report reportFunc) {
	type sum struct {
		counts Counts
		tasks  int
		nbytes int64
	}

	groups := map[*group]*sum{}
	prefixes := map[*prefix]*Counts{}
	for t := range ix.All() {
		g := groups[t.group]
		p := prefixes[t.prefix]

		if g == nil {
			g = &sum{}
			groups[t.group] = g
		}
		if p == nil {
			p = &Counts{}
			prefixes[t.prefix] = p
		}

		g.tasks++
		g.counts[t.state]++
		p[t.state]++

		if t.state == Memory {
			g.nbytes += m.sizeOf(t)
		}
	}

	for g, s := range groups {
		s.counts[Forgotten] = g.counts[Forgotten] // tasks that no longer exist
		if g.counts != s.counts || g.tasks != s.tasks || g.nbytes != s.nbytes || ix.groups[g.name] != g {
			report("incorrect totals for task group "+g.name, "")
		}
	}

	for p, counts := range prefixes {
		counts[Forgotten] = p.counts[Forgotten]
		if p.counts != *counts || ix.prefixes[p.name] != p {
			report("incorrect counts for task prefix "+p.name, "")
		}
	}

	if len(groups) != len(ix.groups) || (len(groups) == 0 && ix.lastGroup != nil) {
		report("empty task group was not removed", "")
	}
}

// isClose reports whether a and b are equal up to rounding error. It returns false for
// infinities and NaN.
func isClose(a, b float64) bool { return math.Abs(a-b) <= 1e-6*max(1, math.Abs(a)) }

// check verifies the counts of all shares, lanes and workers' backlogs against the tasks.
func (ix *shareIndex) check(m *Machine, report reportFunc) {
	lanes := map[*lane]lane{}
	tasks := map[*share]int{}
	orders := map[*worker]runOrder{}
	for t := range m.tasks.All() {
		counted := t.state == Processing && !t.is(flagSeceded)
		if (t.lane != nil) != t.hasRunSpec() || (t.lane != nil && ix.byClient[t.lane.share.client] != t.lane.share) {
			report("task does not belong to a known program", t.key)
			continue
		}
		if t.is(flagVisited) || (t.is(flagOvertaking) && !counted) {
			report("leftover flag", t.key)
		}

		if t.lane == nil {
			continue
		}

		sum := lanes[t.lane]
		on := orders[t.processingOn]
		tasks[t.lane.share]++

		if t.state.active() {
			sum.unfinished++
		}

		if t.state == Queued {
			sum.queued++
		} else if counted {
			sum.Add(t.restrictions.threads, t.claim, t.is(flagOvertaking))
		}

		if t.is(flagOvertaking) {
			*on.overtakers(t.is(flagOvertakingShort))++
		}

		lanes[t.lane] = sum
		orders[t.processingOn] = on
	}

	for _, w := range m.workers.list {
		if orders[w].long != w.runOrder.long || orders[w].short != w.runOrder.short {
			report("incorrect count of overtaking tasks on "+w.address, "")
		}
	}
	ix.checkTotals(lanes, tasks, report)
}

// checkTotals compares the counts with those that check found.
func (ix *shareIndex) checkTotals(lanes map[*lane]lane, tasks map[*share]int, report reportFunc) {
	var all usageAccount
	queued, active := 0, 0
	for _, s := range ix.list {
		own := usageAccount{Recent: s.Recent}
		for i, q := range s.competing {
			if q.shareIndex != i || q.lane == nil || q.lane.share != s || q.owner.byRank.Len() < 2 {
				report("incorrect queue index for "+s.client, "")
			}
		}

		for i := range s.lanes {
			l := &s.lanes[i]
			want := lanes[l]
			want.Recent = l.Recent
			want.share = s
			want.index = i

			if want != *l {
				report("incorrect counts for a lane of "+s.client, "")
			}

			for _, a := range []*usageAccount{&own, &all} {
				a.Assigned = a.Assigned + l.Assigned
				a.Overtaking = a.Overtaking + l.Overtaking
				a.Claimed = a.Claimed + l.Claimed
			}

			queued = queued + l.queued
			active = active + l.active()
		}

		if own != s.usageAccount || tasks[s] != s.tasks || ix.byClient[s.client] != s || !(s.Recent >= 0) {
			report("incorrect counts for "+s.client, "")
		}
	}

	if all != ix.all || queued != ix.queued || active != ix.activeLanes || len(ix.list) != len(ix.byClient) {
		report("incorrect totals", "")
	}
}

const (
	// maxDefects limits the number of defects per Output, and maxDefectStory the number
	// of transitions included in each defect.
	maxDefects     = 100
	maxDefectStory = 100
)

// Defect describes a bug in the machine: an impossible transition or, if Config.Validate
// is set, a violated invariant.
type Defect struct {
	What     string
	Key      wire.Key // empty if not specific to a task
	From, To State    // the impossible transition; equal for a violated invariant
	Stimulus string   // ID or name of the event that exposed the defect
	Story    []Transition
}

// String returns the description and the key.
func (d Defect) String() string { return d.What + ": " + d.Key.Short() }

// IsTransition reports whether d is an impossible transition.
func (d *Defect) IsTransition() bool { return d.From != d.To }

func (m *Machine) reportInvariantViolation(what string, k wire.Key) {
	m.reportDefect(Defect{What: what, Key: k})
}

func (m *Machine) reportInvalidTransition(t *task, s State) {
	m.reportDefect(Defect{
		What: "impossible transition from " + t.state.String() + " to " + s.String(),
		Key:  t.key,
		From: t.state,
		To:   s,
	})
}

// reportDefect adds d to the output, along with the most recent transitions of its task.
func (m *Machine) reportDefect(d Defect) {
	if len(m.output.Errors) >= maxDefects {
		return
	}

	d.Stimulus = m.stimulusName()
	if d.Key != "" {
		d.Story = m.Story(d.Key)
		d.Story = d.Story[max(0, len(d.Story)-maxDefectStory):]
	}
	m.output.Errors = append(m.output.Errors, d)
}

// stimulusName returns the stimulus ID to use in the transition log and in worker
// messages. It falls back to the event's name if the event has no ID.
func (s *shared) stimulusName() string {
	if s.event.stimulus != "" {
		return s.event.stimulus
	}

	switch s.event.value.(type) {
	case TaskFinished:
		return "task-finished"
	case UpdateGraph:
		return "update-graph"
	case TaskErred:
		return "task-erred"
	case LongRunning:
		return "long-running"
	case Reschedule:
		return "reschedule"
	case StealResponse:
		return "steal-response"
	case AddKeys:
		return "add-keys"
	case ReleaseWorkerData:
		return "release-worker-data"
	case MissingData:
		return "missing-data"
	case AddWorker:
		return "add-worker"
	case RemoveWorker:
		return "remove-worker"
	case WorkerStatus:
		return "worker-status-change"
	case WithdrawRuntime:
		return "withdraw-runtime"
	case Heartbeat:
		return "heartbeat"
	case RemoveClient:
		return "remove-client"
	case ClientDesiresKeys:
		return "client-desires-keys"
	case ClientReleasesKeys:
		return "client-releases-keys"
	case CancelKeys:
		return "cancel-keys"
	case RetryKeys:
		return "retry-keys"
	case UpdateData, ValuesClaimed:
		return "update-data"
	case SetResources:
		return "set-resources"
	case SetRestrictions:
		return "set-restrictions"
	case Restart:
		return "restart"
	case Recover:
		return "recover"
	case Tick:
		return "tick"
	}

	return ""
}
