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
// least for its weight. A program has two lanes, which divide its share equally in the same
// way: the express lane for small graphs, and the main lane for the rest. Within a lane,
// tasks run by generation and graph order.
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
	main, express   lane
	tasks           int          // number of known tasks, in any state
	queues          []*laneQueue // of both lanes
	turn            uint64       // increases with each assignment; breaks ties

	lastGraph     time.Time // when the main lane last received a graph
	lastGraphSize int
}

// lane is a sequence of a program's tasks.
type lane struct {
	usage.Account
	share      *share
	queued     int
	unfinished int // number of tasks in an active state
}

// Weights are clamped so that loads stay finite.
const minWeight, maxWeight = 1e-9, 1e9

// shareOf returns the share of the client with the given ID, creating it if necessary.
func (m *Machine) shareOf(id string) *share {
	ix := &m.placement.shares
	s := ix.byClient[id]
	if s == nil {
		s = &share{client: strings.Clone(id), weight: 1}
		s.main.share, s.express.share = s, s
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
		s.Recent, s.main.Recent, s.express.Recent = s.Recent*factor, s.main.Recent*factor, s.express.Recent*factor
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
	main      bool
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
	return b.main && !a.main
}

func (p *placement) rankOf(t *task) rank {
	s, all, threads := t.lane.share, &p.shares.all, p.workers.threads
	return rank{t.priority[0], s.Load(all, threads) / s.weight, s.turn, t.lane.Load(all, threads), t.lane == &s.main}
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
// 1, and removes it if n is -1.
func (p *placement) countAssigned(t *task, n int) {
	ix, l, overtaking := &p.shares, t.lane, t.is(flagOvertaking)
	ix.activeLanes -= l.active()
	l.Add(n, t.claim, overtaking)
	l.share.Add(n, t.claim, overtaking)
	ix.all.Add(n, t.claim, overtaking)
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
	amount := usage.ChargeFor(ran)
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

// maxHeadStart is the most, in thread-seconds, that a newcomer starts behind the program
// whose turn it is.
const maxHeadStart = 0.05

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
			level = min(level, (other.Recent+min(p.claimOf(t).Seconds()/2, maxHeadStart))/other.weight)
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
	// maxExpressTasks limits the size of a small graph, and the unfinished tasks in an express
	// lane. It bounds the memory that running tasks out of order can cost.
	maxExpressTasks = 100
	// A number of tasks is large compared with a small graph if it is at least minLargeTasks
	// and at least largeRatio times the graph's size.
	minLargeTasks = 16
	largeRatio    = 8
	// submitPause is the interval after which a graph is no longer taken for the next call
	// of a loop.
	submitPause = 250 * time.Millisecond
)

func isLarge(tasks, comparedWith int) bool {
	return tasks >= max(minLargeTasks, largeRatio*comparedWith)
}

// chooseLane moves a new graph from the main lane of s to the express lane if it is small and
// would wait for much more work. Existing tasks that a small graph needs move with it, also from
// other programs. parent is the task that submitted the graph, or nil.
func (m *Machine) chooseLane(s *share, parent *task, created []*task, wanted []wire.Key) {
	express := parent != nil && parent.lane == &s.express // other nested graphs are first in the main lane
	if parent == nil {
		express = isLarge(s.main.unfinished, 1) && !s.continuesLoop(created, m.event.now)
	}
	var needed []*task
	if (express || len(m.placement.shares.list) > 1 && s.main.unfinished <= maxExpressTasks) && max(len(created), len(wanted)) <= maxExpressTasks {
		needed = m.neededFor(wanted)
	}
	to := &s.main
	if n := len(needed) + s.express.unfinished; express && needed != nil && n <= maxExpressTasks && (parent != nil || isLarge(s.main.unfinished, n)) {
		to = &s.express
		if to.queued == 0 { // as in joinRivals
			to.Recent = max(to.Recent, s.main.Recent)
		}
	} else if parent == nil {
		s.lastGraph, s.lastGraphSize = m.event.now, len(created)
	}
	if to == &s.main && to.unfinished > maxExpressTasks {
		return
	}
	for _, t := range needed {
		if from := t.lane; from != to && (t.state == Released || from == &s.main || from.share != s && isLarge(from.unfinished, len(needed))) {
			m.changeLane(t, to)
		}
	}
}

// continuesLoop reports whether a graph looks like one more call of a loop that submits a large
// job piece by piece: it follows a graph of similar size without a pause, and brings no new
// kind of task. Such graphs stay in order.
func (s *share) continuesLoop(created []*task, now time.Time) bool {
	isNewKind := func(t *task) bool {
		n := &t.prefix.counts
		return n[Waiting]+n[NoWorker]+n[Queued]+n[Processing] == 0
	}
	return now.Sub(s.lastGraph) < submitPause && !isLarge(s.lastGraphSize, len(created)) && !slices.ContainsFunc(created, isNewKind)
}

// neededFor returns the tasks that must still run to produce the given results, or nil if
// there are more than maxExpressTasks.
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
			if len(needed) > maxExpressTasks {
				break
			}
			add(d.task)
		}
	}
	for _, t := range needed {
		t.clear(flagVisited)
	}
	if len(needed) > maxExpressTasks {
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

// check verifies the counts of all shares, lanes and workers' lines against the tasks.
func (ix *shareIndex) check(m *Machine, report reportFunc) {
	lanes, tasks, lines := map[*lane]lane{}, map[*share]int{}, map[*worker]line{}
	for t := range m.tasks.All() {
		counted := t.state == Processing && !t.is(flagSeceded)
		if (t.lane != nil) != t.hasRunSpec() || t.lane != nil && ix.byClient[t.lane.share.client] != t.lane.share {
			report("task does not belong to a known program", t.key)
			continue
		}
		if t.is(flagVisited) || t.is(flagOvertaking) && !counted {
			report("leftover flag", t.key)
		}
		if t.lane == nil {
			continue
		}
		sum, on := lanes[t.lane], lines[t.processingOn]
		tasks[t.lane.share]++
		if t.state.active() {
			sum.unfinished++
		}
		if t.state == Queued {
			sum.queued++
		} else if counted {
			sum.Add(1, t.claim, t.is(flagOvertaking))
		}
		if t.is(flagOvertaking) {
			*on.overtakers(t.is(flagOvertakingShort))++
		}
		lanes[t.lane], lines[t.processingOn] = sum, on
	}
	for _, w := range m.workers.list {
		if lines[w].long != w.line.long || lines[w].short != w.line.short {
			report("incorrect count of overtaking tasks on "+w.address, "")
		}
	}
	ix.checkTotals(lanes, tasks, report)
}

// checkTotals compares the counts with those that check found.
func (ix *shareIndex) checkTotals(lanes map[*lane]lane, tasks map[*share]int, report reportFunc) {
	var all usage.Account
	queued, active := 0, 0
	for _, s := range ix.list {
		own, inQueues := usage.Account{Recent: s.Recent}, 0
		for i, q := range s.queues {
			if inQueues += q.length; q.shareIndex != i || q.lane.share != s {
				report("incorrect queue index for "+s.client, "")
			}
		}
		for _, l := range []*lane{&s.main, &s.express} {
			want := lanes[l]
			if want.Recent, want.share = l.Recent, s; want != *l {
				report("incorrect counts for a lane of "+s.client, "")
			}
			for _, a := range []*usage.Account{&own, &all} {
				a.Assigned, a.Overtaking, a.Claimed = a.Assigned+l.Assigned, a.Overtaking+l.Overtaking, a.Claimed+l.Claimed
			}
			queued, active = queued+l.queued, active+l.active()
		}
		if own != s.Account || tasks[s] != s.tasks || inQueues != s.main.queued+s.express.queued || ix.byClient[s.client] != s || !(s.Recent >= 0) {
			report("incorrect counts for "+s.client, "")
		}
	}
	if all != ix.all || queued != ix.queued || active != ix.activeLanes || len(ix.list) != len(ix.byClient) {
		report("incorrect totals", "")
	}
}
