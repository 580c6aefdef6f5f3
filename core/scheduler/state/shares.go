package state

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/usage"
	"github.com/gdask/gdask/sdk/wire"
)

// Among tasks of equal user priority, the next free slot goes to the program that uses the
// least for its weight. A program has three lanes, which divide its share equally in the same
// way: one for tiny graphs, one for small graphs, and the main lane for the rest. Within a
// lane, tasks run by generation and graph order.
//
// Workers may hold many more tasks than they have threads, so the order of the queues is not
// enough; see mayOvertake. None of this has any effect while only one lane has ready tasks.

// shareIndex holds the programs that have tasks or had some recently.
type shareIndex struct {
	byClient    map[string]*share
	list        []*share
	all         usage.Account // of all programs; Recent is not used
	queued      int
	activeLanes int    // number of lanes with queued or assigned tasks
	lastTurn    uint64 // see share.turn
	lastFaded   time.Time
}

// share is a program's part of the cluster. It covers the tasks that a client submitted and
// the tasks that those submitted, and lasts as long as they do, even if the client leaves.
type share struct {
	usage.Account
	client, program string // see AddClient
	weight          float64
	lanes           [mainLane + 1]lane
	tasks           int          // number of known tasks, in any state
	queues          []*laneQueue // of all lanes
	turn            uint64       // increases with each assignment; breaks ties

	lastLarge, lastSmall time.Time  // when the main lane, and any other, last received a graph
	recentSmall          []wire.Key // tasks that the other lanes have received since the last pause
}

// lane is a sequence of a program's tasks.
type lane struct {
	usage.Account
	share      *share
	index      int // in share.lanes
	queued     int
	unfinished int // number of tasks in an active state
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
		ix.takeTurn(s)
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

// fadeShares lets past usage fade, and forgets the shares that no longer matter.
func (m *Machine) fadeShares() {
	ix := &m.placement.shares
	factor := usage.Fading(m.event.now.Sub(ix.lastFaded))
	ix.lastFaded = m.event.now
	ix.list = slices.DeleteFunc(ix.list, func(s *share) bool {
		s.Recent *= factor
		for i := range s.lanes {
			s.lanes[i].Recent *= factor
		}
		if s.tasks > 0 || !s.Unused() && m.clients.byID[s.client] != nil {
			return false
		}
		delete(ix.byClient, s.client)
		if s.weight != 1 {
			m.journal.add(record.Weights.Delete(s.client))
		}
		return true
	})
	for _, l := range m.placement.queues {
		for _, q := range l.queue.turns.Items() {
			q.rank = m.placement.rankOf(q.peek())
			q.dropStoppedRanges()
		}
		l.queue.turns.Fill(l.queue.turns.Items())
	}
}

// rank orders the tasks of different lanes. Fields are compared in order, lowest first.
type rank struct {
	priority  float64 // negated user priority
	shareLoad float64
	turn      uint64
	laneLoad  float64
	lane      int
}

func (a *rank) less(b *rank) bool {
	switch {
	case a.priority != b.priority:
		return a.priority < b.priority
	case a.shareLoad != b.shareLoad:
		return a.shareLoad < b.shareLoad
	case a.turn != b.turn:
		return a.turn < b.turn
	case a.laneLoad != b.laneLoad:
		return a.laneLoad < b.laneLoad
	}
	return a.lane < b.lane
}

func (p *placement) rankOf(t *task) rank {
	s, all, threads := t.lane.share, &p.shares.all, p.workers.threads
	return rank{t.priority[0], s.Load(all, threads) / s.weight, s.turn, t.lane.Load(all, threads), t.lane.index}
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
		for _, q := range s.queues {
			p.rerankQueue(q)
		}
	}
}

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
	ix, l, overtaking := &p.shares, t.lane, t.is(flagOvertaking)
	threads := n * t.restrictions.threads
	t.processingOn.extraSlots += threads - n
	ix.activeLanes -= l.active()
	l.Add(threads, t.claim, overtaking)
	l.share.Add(threads, t.claim, overtaking)
	ix.all.Add(threads, t.claim, overtaking)
	ix.activeLanes += l.active()
	if overtaking {
		*t.processingOn.line.overtakers(t.is(flagOvertakingShort)) += n
	}
	p.rerank(l.share)
}

// claimOf returns what t counts for while it is assigned. A task of unknown duration counts
// at least as much as the average one, or a new program could take every thread for hours.
func (p *placement) claimOf(t *task) usage.Claim {
	c := usage.ClaimOf(p.estimateSeconds(t))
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
	amount := t.work(usage.ChargeFor(ran))
	t.lane.Recent += amount
	t.lane.share.Recent += amount
}

// hasRivals reports whether any lane other than t's has queued or assigned tasks.
func (p *placement) hasRivals(t *task) bool { return p.shares.activeLanes > t.lane.active() }

// rivalsQueued reports whether any lane other than t's has queued tasks.
func (p *placement) rivalsQueued(t *task) bool { return p.shares.queued > t.lane.queued }

// rivalsWait reports whether other lanes have tasks waiting for threads, either in the queues
// or in a backlog on the workers. If so, t must not be sent far in advance.
func (p *placement) rivalsWait(t *task) bool {
	slots := p.workers.threads + p.workers.threads/10 + len(p.workers.list) // at least the sum of worker.sharedSlots
	return p.rivalsQueued(t) || p.shares.all.Assigned-t.lane.Assigned > slots
}

// maxHandicap is the most, in thread-seconds, that a newcomer starts behind the program
// whose turn it is.
const maxHandicap = 0.05

// joinRivals raises the usage of a program that had nothing waiting to that of the program
// whose turn it is, so that it does not get every thread until it has caught up. It starts a
// fraction of a task behind, so that a succession of new programs cannot starve an old one.
func (p *placement) joinRivals(s *share) {
	if len(s.queues) > 0 || s.Assigned > p.workers.threads || p.shares.queued == 0 && p.shares.all.Assigned == s.Assigned {
		return
	}
	level := math.Inf(1)
	consider := func(t *task) {
		if t != nil && t.lane.share != s {
			other := t.lane.share
			level = min(level, (other.Recent+min(p.claimOf(t).Seconds()/2, maxHandicap))/other.weight)
		}
	}
	for _, l := range p.queues {
		consider(l.queue.peek())
	}
	if p.shares.queued == 0 {
		for _, w := range p.workers.list[:min(len(p.workers.list), maxComparedWorkers)] {
			if w.usedSlots() > w.sharedSlots {
				consider(w.lastInLine())
			}
		}
	}
	if !math.IsInf(level, 1) {
		s.Recent = max(s.Recent, level*s.weight)
	}
}

// takeTurn puts s behind the programs with the same load.
func (ix *shareIndex) takeTurn(s *share) {
	ix.lastTurn++
	s.turn = ix.lastTurn
}

const (
	// maxTinyTasks and maxSmallTasks limit the unfinished tasks in the lanes of these names. They
	// bound the memory that running tasks out of order can cost.
	maxTinyTasks, maxSmallTasks = 16, 100
	// A number of tasks is large compared with a graph if it is at least minLargeTasks and at least
	// largeRatio times the graph's size.
	minLargeTasks, largeRatio = 16, 8
	// submitPause is the interval after which a graph is no longer taken for the next call of a loop.
	submitPause = 250 * time.Millisecond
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
	mayPass := !continues && s.lanes[smallLane].unfinished+main.unfinished >= minLargeTasks
	if parent != nil {
		mayPass = parent.lane != main // other nested graphs are already first in the main lane
	}
	var needed []*task
	if (mayPass || len(m.placement.shares.list) > 1 && main.unfinished <= maxSmallTasks) && max(len(created), len(wanted)) <= maxSmallTasks {
		needed = m.neededFor(wanted)
	}
	to := main
	if mayPass && len(needed) > 0 {
		to = s.laneFor(len(needed), parent != nil)
	}
	if to.queued == 0 { // as in joinRivals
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
		if from != to && (t.state == Released || from.share == s && from.index > to.index || from.share != s && isLarge(from.unfinished, len(needed))) {
			m.changeLane(t, to)
		}
	}
}

// continuesJob reports whether a graph looks like the next piece of a large job, such as one call
// in a loop or one batch of a map: it follows a graph in the main lane without a pause, and
// brings no new kind of task. Such pieces stay in order.
func (s *share) continuesJob(created []*task, now time.Time) bool {
	return now.Sub(s.lastLarge) < submitPause && !slices.ContainsFunc(created, func(t *task) bool {
		n := &t.prefix.counts
		return n[Waiting]+n[NoWorker]+n[Queued]+n[Processing] == 0
	})
}

// trackJob returns the first pieces of a large job to the main lane. They were taken for small
// graphs, until more tasks of their kind followed than the other lanes have room for.
func (m *Machine) trackJob(s *share, created []*task, small bool) {
	if m.event.now.Sub(s.lastSmall) >= submitPause || len(s.recentSmall) > 2*maxSmallTasks {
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
		sameKind := slices.ContainsFunc(created[:min(len(created), maxSmallTasks)], func(c *task) bool { return c.prefix == t.prefix })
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
	if t.lane = to; to != nil {
		to.share.tasks++
		to.unfinished += unfinished
	}
}

// changeLane moves a task in any state to another lane. If the task is in a worker's backlog,
// the worker is asked to return it.
func (m *Machine) changeLane(t *task, to *lane) {
	p := &m.placement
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
		backlog := w.usedSlots() > w.sharedSlots && w.occupancy > stealLatency*float64(w.nthreads)
		if backlog && m.config.WorkStealing && !t.is(flagActor|flagStealing|flagOvertaking) {
			p.updateExpectedTime(t)
			m.stealing.request(t, nil, t.expected.seconds(), 0)
		}
	default:
		t.setLane(to)
	}
}

// name identifies the program to a user.
func (s *share) name() string { return cmp.Or(s.program, s.client) }
