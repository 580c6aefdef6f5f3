package state

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// Among tasks of equal user priority, the next free slot goes to the program that uses the
// least for its weight. A program has three lanes, which divide its share equally in the same
// way: one for tiny graphs, one for small graphs, and the main lane for the rest. Within a
// lane, tasks run by graph priority and graph order.
//
// Workers may hold many more tasks than they have threads, so the order of the queues is not
// enough; see mayOvertake. None of this has any effect while only one lane has ready tasks.

// shareIndex holds the programs that have tasks or had some recently.
type shareIndex struct {
	byClient    map[string]*share // by the ID of the submitting client; added by shareOf
	list        []*share          // the same shares, oldest first
	all         usageAccount      // of all programs; Recent is not used
	queued      int               // number of queued tasks in all lanes
	activeLanes int               // number of lanes with queued or assigned tasks
	serveCount  uint64            // incremented by markServed
	lastDecay   clock.Time        // when a tick last let the usage fade
}

// share is a program's part of the cluster. It covers the tasks that a client submitted and
// the tasks that those submitted, and lasts as long as they do, even if the client leaves.
type share struct {
	usageAccount                       // sum over its lanes
	client, program string             // ID of the client, and its description for users
	weight          float64            // relative to other programs; 1 unless the client sets it
	lanes           [mainLane + 1]lane // indexed by tinyLane, smallLane and mainLane
	tasks           int                // number of known tasks, in any state
	competing       []*laneQueue       // its queues that compete with other lanes' queues, whose ranks follow its usage
	lastServed      uint64             // shareIndex.serveCount at its last assignment; of equal programs, the lowest is next

	lastLarge, lastSmall clock.Time // when the main lane, and any other, last received a graph
	recentSmall          []wire.Key // tasks that the other lanes have received since the last pause
}

// lane is a scheduling class within a program; placement_lanes.go says which tasks go to which.
type lane struct {
	usageAccount        // usage of its tasks
	share        *share // the program that it belongs to
	index        int    // in share.lanes
	queued       int    // number of tasks in the queued state
	unfinished   int    // number of tasks in an active state
}

// Indexes into share.lanes.
const (
	tinyLane = iota
	smallLane
	mainLane
)

func (s *share) queued() int {
	return s.lanes[tinyLane].queued + s.lanes[smallLane].queued + s.lanes[mainLane].queued
}

// Weights are clamped so that loads stay finite.
const minWeight, maxWeight = 1e-9, 1e9

// shareOf returns the share of the client with the given ID, creating it if necessary.
func (m *Machine) shareOf(id string) *share {
	ix := &m.placement.shares
	s := ix.byClient[id]
	if s == nil {
		s = &share{client: strings.Clone(id), weight: 1}
		for i := range s.lanes {
			s.lanes[i] = lane{share: s, index: i}
		}

		ix.markServed(s)
		ix.byClient[s.client] = s
		ix.list = append(ix.list, s)

		if c := m.clients.byID[id]; c != nil {
			m.describeShare(c)
		}
	}

	return s
}

// describeShare copies a client's description and weight to its share, if it has one.
func (m *Machine) describeShare(c *client) {
	s := m.placement.shares.byClient[c.id]
	if s == nil {
		return
	}
	s.program = c.program

	if c.weight > 0 && c.weight != s.weight {
		s.weight = min(max(c.weight, minWeight), maxWeight)
		m.journal.add(record.Weights.Put(s.client, s.weight))
		m.placement.rerank(s)
	}
}

// decayShares lets past usage fade, and forgets the shares that no longer matter.
func (m *Machine) decayShares() {
	ix := &m.placement.shares
	factor := usageDecay(m.event.now.Sub(ix.lastDecay))
	ix.lastDecay = m.event.now

	ix.list = slices.DeleteFunc(ix.list, func(s *share) bool {
		s.Recent *= factor
		for i := range s.lanes {
			s.lanes[i].Recent *= factor
		}

		// A share stays while it has tasks, or while its client is connected and its usage still counts.
		if s.tasks > 0 || (!s.Unused() && m.clients.byID[s.client] != nil) {
			return false
		}

		delete(ix.byClient, s.client)
		if s.weight != 1 {
			m.journal.add(record.Weights.Delete(s.client))
		}
		return true
	})

	// Usage has faded, so every queue's rank is out of date.
	for _, rs := range m.placement.queues {
		for _, q := range rs.queue.byRank.Items() {
			q.rank = m.placement.rankOf(q.peek())
			q.dropStoppedRanges()
		}
		rs.queue.byRank.Fill(rs.queue.byRank.Items())
	}
}

// rank orders the tasks of different lanes. Fields are compared in order, lowest first.
type rank struct {
	priority   float64 // negated user priority
	shareLoad  float64 // the program's usage divided by its weight
	lastServed uint64  // makes programs with equal loads alternate
	laneLoad   float64 // the lane's usage
	lane       int     // the lane's index, so that smaller graphs win ties
}

func (a *rank) less(b *rank) bool {
	switch {
	case a.priority != b.priority:
		return a.priority < b.priority
	case a.shareLoad != b.shareLoad:
		return a.shareLoad < b.shareLoad
	case a.lastServed != b.lastServed:
		return a.lastServed < b.lastServed
	case a.laneLoad != b.laneLoad:
		return a.laneLoad < b.laneLoad
	}
	return a.lane < b.lane
}

// rankOf returns t's current rank, which changes with every assignment.
func (p *placement) rankOf(t *task) rank {
	s := t.lane.share
	all := &p.shares.all
	threads := p.workers.threads
	return rank{
		priority:   t.priority[0],
		shareLoad:  s.Load(all, threads) / s.weight,
		lastServed: s.lastServed,
		laneLoad:   t.lane.Load(all, threads),
		lane:       t.lane.index,
	}
}

// runsBefore reports whether a should get a thread before b.
func (p *placement) runsBefore(a, b *task) bool {
	if a.lane == b.lane {
		return comparePriority(a, b) < 0
	}
	x, y := p.rankOf(a), p.rankOf(b)
	return x.less(&y)
}

// rerank moves the queues of s to their places after its usage has changed.
func (p *placement) rerank(s *share) {
	if p.shares.activeLanes > 1 {
		for _, q := range s.competing {
			p.rerankQueue(q)
		}
	}
}

// active returns 1 if the lane has queued or assigned tasks, and otherwise 0.
func (l *lane) active() int { return min(l.queued+l.Assigned, 1) }

// countQueued adds n to the number of queued tasks in l.
func (ix *shareIndex) countQueued(l *lane, n int) {
	ix.activeLanes -= l.active()
	l.queued += n
	ix.queued += n
	ix.activeLanes += l.active()
}

// countAssigned adds a task that is processing and has not seceded to the accounts if n is
// 1, and removes it if n is -1. It counts once for each of its threads.
func (p *placement) countAssigned(t *task, n int) {
	ix := &p.shares
	l := t.lane
	overtaking := t.is(flagOvertaking)
	threads := n * t.restrictions.threads
	t.processingOn.extraSlots += threads - n
	ix.activeLanes -= l.active()

	l.Add(threads, t.claim, overtaking)
	l.share.Add(threads, t.claim, overtaking)
	ix.all.Add(threads, t.claim, overtaking)
	ix.activeLanes += l.active()

	if overtaking {
		*t.processingOn.runOrder.overtakers(t.is(flagOvertakingShort)) += n
	}
	p.rerank(l.share)
}

// claimOf returns what t counts for while it is assigned. A task of unknown duration counts
// at least as much as the average one, or a new program could take every thread for hours.
func (p *placement) claimOf(t *task) usageClaim {
	c := claimFor(p.estimateSeconds(t))
	if t.prefix.samples == 0 {
		c = max(c, p.shares.all.MeanClaim())
	}
	return c
}

// charge records the run time of a task that is about to leave the processing state.
func (p *placement) charge(t *task, times []wire.StartStop) {
	if t.is(flagSeceded) { // it was not using a thread
		return
	}

	ran := 0.0
	for i := range times {
		if d := times[i].Stop - times[i].Start; times[i].Action == "compute" && d > 0 && d < maxSeconds {
			ran += d
		}
	}

	amount := t.threadSeconds(chargeFor(ran))
	t.lane.Recent += amount
	t.lane.share.Recent += amount
}

// isContended reports whether any lane other than t's has queued or assigned tasks.
func (p *placement) isContended(t *task) bool { return p.shares.activeLanes > t.lane.active() }

// otherLanesQueued reports whether any lane other than t's has queued tasks.
func (p *placement) otherLanesQueued(t *task) bool { return p.shares.queued > t.lane.queued }

// otherLanesWaiting reports whether other lanes have tasks waiting for threads, either in the queues
// or in a backlog on the workers. If so, t must not be sent far in advance.
func (p *placement) otherLanesWaiting(t *task) bool {
	slots := p.workers.threads + p.workers.threads/10 + len(p.workers.list) // at least the sum of worker.sharedSlots
	return p.otherLanesQueued(t) || p.shares.all.Assigned-t.lane.Assigned > slots
}

// maxInitialLag is the most, in thread-seconds, that a newcomer starts behind the program that is served next.
const maxInitialLag = 0.05

// maxAlignedQueues is the number of queues in which alignUsage looks for that program.
const maxAlignedQueues = 64

// alignUsage raises the usage of a program that had nothing waiting to that of the program that is served next, so that
// it does not get every thread until it has caught up. It starts a fraction of a task behind, so that a succession of
// new programs cannot starve an old one.
func (p *placement) alignUsage(s *share) {
	// Nothing needs aligning if s is already waiting, or if no other program has work.
	if s.queued() > 0 || s.Assigned > p.workers.threads ||
		(p.shares.queued == 0 && p.shares.all.Assigned == s.Assigned) {
		return
	}

	level := math.Inf(1)
	consider := func(t *task) {
		if t != nil && t.lane.share != s {
			other := t.lane.share
			level = min(level, (other.Recent+min(p.claimOf(t).Seconds()/2, maxInitialLag))/other.weight)
		}
	}
	for _, rs := range p.queues[:min(len(p.queues), maxAlignedQueues)] {
		consider(rs.queue.peek())
	}

	// With nothing queued, the other programs can only be waiting in the workers' backlogs.
	if p.shares.queued == 0 {
		for _, w := range p.workers.list[:min(len(p.workers.list), maxComparedWorkers)] {
			if w.usedSlots() > w.sharedSlots {
				consider(w.lastInOrder())
			}
		}
	}

	if !math.IsInf(level, 1) {
		s.Recent = max(s.Recent, level*s.weight)
	}
}

// markServed puts s behind the programs with the same load.
func (ix *shareIndex) markServed(s *share) {
	ix.serveCount++
	s.lastServed = ix.serveCount
}

// name identifies the program to a user.
func (s *share) name() string { return cmp.Or(s.program, s.client) }

// Usage measures how much of a cluster's threads a group of tasks is using.
//
// Counting assigned tasks is not enough: a short task spends most of its time in transit
// or waiting on its worker, and four threads cannot be divided seven to one. Adding up run
// times is not enough either, since a long task would count only once it has finished. An
// account therefore adds the two. A task claims its expected duration while it is
// assigned, and is charged when it finishes, with a charge that fades. The amounts are
// chosen so that a busy thread weighs the same whatever the duration of its tasks.

const (
	// usageWindow is the time in seconds over which a charge fades by a factor of e. Longer
	// tasks count only while they are assigned.
	usageWindow = 5.0

	// minUsageSeconds is the least that a task counts for. It stands for the overhead that
	// measured durations leave out.
	minUsageSeconds = 100e-6
)

// A usageClaim is what an assigned task counts for. It is an integer so that sums are exact.
type usageClaim uint16

// claimFor returns the claim of a task that is expected to take the given number of seconds.
func claimFor(seconds float64) usageClaim {
	return usageClaim(max(min(seconds, usageWindow)/minUsageSeconds, 1))
}

// Seconds returns the claim in thread-seconds.
func (c usageClaim) Seconds() float64 { return float64(c) * minUsageSeconds }

// usageAccount is the usage of a group of tasks. The zero value is an unused account.
type usageAccount struct {
	Recent     float64 // charges for finished tasks, in thread-seconds
	Assigned   int     // number of tasks that are running or waiting on a worker
	Overtaking int     // number of those that their workers start before all others
	Claimed    int64   // sum of their claims
}

// Add adds n assigned tasks with claim c. A negative n removes them.
func (a *usageAccount) Add(n int, c usageClaim, overtaking bool) {
	a.Assigned += n
	a.Claimed += int64(n) * int64(c)
	if overtaking {
		a.Overtaking += n
	}
}

// MeanClaim returns the mean claim of the assigned tasks, or 0 if there are none.
func (a *usageAccount) MeanClaim() usageClaim {
	return usageClaim(a.Claimed / int64(max(a.Assigned, 1)))
}

// chargeFor returns the amount by which a run of the given duration increases Recent. The longer a task ran, the more
// of it was already counted by its claim. The charge never reaches zero, so that groups of long tasks alternate on a
// single thread.
func chargeFor(seconds float64) float64 {
	return max(seconds*(1-seconds/usageWindow), min(seconds, usageWindow/5), minUsageSeconds)
}

// Load returns the usage in thread-seconds. all is the account of every task in a cluster
// with the given number of threads. Assigned tasks count only as far as there are threads
// that other accounts' overtaking tasks leave to them, because the rest are not running.
func (a *usageAccount) Load(all *usageAccount, threads int) float64 {
	claimed := float64(a.Claimed) * minUsageSeconds
	if left := max(threads-(all.Overtaking-a.Overtaking), 0); a.Assigned > left {
		claimed *= float64(left) / float64(a.Assigned)
	}
	return a.Recent + claimed
}

// usageDecay returns the factor by which Recent shrinks in the given time.
func usageDecay(elapsed time.Duration) float64 {
	return math.Exp(-max(elapsed.Seconds(), 0) / usageWindow)
}

// Unused reports whether no task is assigned and all charges have faded.
func (a *usageAccount) Unused() bool { return a.Assigned == 0 && a.Recent < minUsageSeconds }
