package state

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/groupgraph"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/core/scheduler/state/memoryneed"
	"github.com/gdask/gdask/core/scheduler/state/progress"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// prefix holds the statistics of all tasks with the same name. It corresponds to Dask's
// TaskPrefix. It exists as long as it has tasks or is listed; see listedPrefixes.
type prefix struct {
	*prefixTotals      // its own if it is listed, and otherwise shared with all unlisted prefixes
	name               string
	counts             Counts
	groups             int
	batchLimit         int // see AddBatchTasks.Limit
	lastUse            uint64
	listed             bool
	meanDuration       float64 // moving average of recent runs, in seconds
	samples            int     // runs since the last one that was too long to pipeline; 0 if none has finished
	maxDuration        float64
	configuredDuration float64 // configured duration in seconds; 0 if not set
	longestRunning     float64 // longest run in progress, in seconds; tracked only until a run finishes
	meanBytes          float64
	results            int64       // number of results measured for meanBytes
	resultType         *resultType // type of the most recent result
	assumed            assumedDurations
	need               memoryneed.Estimate
	inputs             []string // prefixes of the tasks' dependencies, collected since the prefix was last empty
}

// prefixTotals holds the cumulative counters of a prefix.
type prefixTotals struct {
	work             progress.Tally // reset when new work starts
	stateEntries     Counts         // number of transitions into each state
	computeSeconds   float64
	transferSeconds  float64 // time spent fetching dependencies
	finished         int64   // includes the runs before a restart
	runs, failedRuns int64
	suspicious       int64 // worker deaths blamed on the tasks
	acquitted        int64 // those that turned out to have another cause
}

func (t *prefixTotals) add(o *prefixTotals) {
	for s, n := range o.stateEntries {
		t.stateEntries[s] += n
	}
	t.computeSeconds += o.computeSeconds
	t.transferSeconds += o.transferSeconds
	t.work.Add(o.work)
	t.finished += o.finished
	t.runs += o.runs
	t.failedRuns += o.failedRuns
	t.suspicious += o.suspicious
	t.acquitted += o.acquitted
}

// listedPrefixes holds the prefixes that are reported by name. The rest are reported
// together as history.Others. Totals only ever move into others, so no counter decreases.
type listedPrefixes struct {
	all    []*prefix
	others prefixTotals
	merged bool // some prefix has been merged into others
	uses   uint64
}

// isIn reports whether p has the given name, or is reported under it.
func (p *prefix) isIn(name string) bool { return p.name == name || !p.listed && name == history.Others }

// list marks p as recently used, and lists it if necessary.
func (ix *taskIndex) list(p *prefix) {
	l := &ix.listed
	l.uses++
	if p.lastUse = l.uses; p.listed {
		return
	}
	if len(l.all) >= history.MaxKinds-1 { // Others takes the last place
		ix.unlistHalf()
	}
	p.prefixTotals, p.listed, l.all = new(prefixTotals), true, append(l.all, p)
}

// unlistHalf keeps the prefixes with the most tasks and, among equals, the most recently used.
func (ix *taskIndex) unlistHalf() {
	l := &ix.listed
	slices.SortFunc(l.all, func(a, b *prefix) int {
		return cmp.Or(cmp.Compare(b.counts.Total(), a.counts.Total()), cmp.Compare(b.lastUse, a.lastUse))
	})
	for _, p := range l.all[history.MaxKinds/2:] {
		l.others.add(p.prefixTotals)
		p.prefixTotals, p.listed = &l.others, false
		ix.forgetIfUnused(p)
	}
	l.all, l.merged = slices.Delete(l.all, history.MaxKinds/2, len(l.all)), true
}

func (ix *taskIndex) forgetIfUnused(p *prefix) {
	if p.groups == 0 && !p.listed {
		delete(ix.prefixes, p.name)
	}
}

// group is a task group: the tasks with the same name and token, typically from one
// collection.
type group struct {
	name           string
	prefix         *prefix
	tasks          int
	counts         Counts
	nbytes         int64
	computeSeconds float64
	start, stop    float64
	node           groupgraph.Node
}

// groupOf returns the group for k, creating it if necessary.
func (s *shared) groupOf(k wire.Key) *group {
	name := k.Group()
	if g := s.tasks.lastGroup; g != nil && g.name == name {
		return g
	}
	g := s.tasks.groups[name]
	if g == nil {
		name = string(append([]byte(nil), name...)) // copy, since the group outlives the key
		g = &group{name: name, prefix: s.prefixNamed(history.KindName(wire.PrefixOfGroup(name)))}
		s.tasks.groupsMade++
		g.node.ID = s.tasks.groupsMade
		s.tasks.groups[name] = g
		if g.prefix.groups++; g.prefix.groups == 1 {
			g.prefix.inputs = nil
		}
	}
	s.tasks.list(g.prefix)
	s.tasks.lastGroup = g
	return g
}

// prefixNamed returns a prefix, creating it if necessary. The caller must list it.
func (s *shared) prefixNamed(name string) *prefix {
	p := s.tasks.prefixes[name]
	if p == nil {
		name = strings.Clone(name) // the prefix outlives its group, whose name can be huge
		p = &prefix{prefixTotals: &s.tasks.listed.others, name: name, configuredDuration: s.config.DefaultTaskDurations[name].Seconds()}
		s.tasks.prefixes[name] = p
	}
	return p
}

func (ix *taskIndex) removeFromGroup(t *task) {
	g := t.group
	if g.tasks--; g.tasks == 0 {
		delete(ix.groups, g.name)
		g.prefix.groups--
		ix.forgetIfUnused(g.prefix)
		if ix.lastGroup == g {
			ix.lastGroup = nil
		}
	}
}

// maxSeconds is the largest duration accepted as plausible. It keeps infinities and NaN
// from permanently poisoning sums.
const maxSeconds = 1e9

// recordRun updates the duration and size statistics with a finished run.
func (m *Machine) recordRun(t *task, r *wire.TaskFinished) {
	p, g := t.prefix, t.group
	for i := range r.StartStops {
		s := &r.StartStops[i]
		if g.start == 0 || s.Start < g.start {
			g.start = s.Start
		}
		g.stop = max(g.stop, s.Stop)
		d := s.Stop - s.Start
		if s.Action == "transfer" && d >= 0 && d < maxSeconds {
			p.transferSeconds += d
		}
		if s.Action != "compute" || !(d >= 0 && d < maxSeconds) {
			continue
		}
		g.computeSeconds += d
		p.work.Seconds += d
		p.addDuration(d, m.placement.maxPipelinedSeconds(t))
	}
	p.finished++
	p.work.Runs++
	p.results++
	p.need.Finished(len(m.workers.list))
	p.meanBytes += (float64(max(r.Nbytes, 0)) - p.meanBytes) / float64(min(p.results, 16))
	t.resultType = p.resultTypeOf(r)
	if len(p.assumed.tasks) > 0 && p.results&(p.results-1) == 0 { // repeat at powers of two: early runs may be slower
		p.correctAssumedDurations(m.config.UnknownTaskDuration)
	}
}

// assumedDurations tracks the tasks that were assigned before any task with their prefix
// had finished. With unlimited slots this can be every task, and without a correction the
// workers' occupancy would stay far too high while they run.
type assumedDurations struct {
	tasks      map[*worker]int // number of such tasks processing on each worker
	correction float64         // per-task occupancy adjustment, on top of expectedTime
}

// correctAssumedDurations updates each worker's occupancy to use the measured mean
// instead of the assumed duration.
func (p *prefix) correctAssumedDurations(unknown time.Duration) {
	if p.samples == 0 {
		return
	}
	was := p.assumed.correction
	p.assumed.correction = p.meanDuration - p.guessDuration(unknown)
	for w, n := range p.assumed.tasks {
		w.occupancy = max(w.occupancy+float64(n)*(p.assumed.correction-was), 0)
	}
}

// assumeDuration records that the expected duration of a processing task is a guess.
func (p *prefix) assumeDuration(t *task) {
	if p.assumed.tasks == nil {
		p.assumed.tasks = map[*worker]int{}
	}
	p.assumed.tasks[t.processingOn]++
	t.set(flagAssumedDuration)
}

func (p *prefix) addDuration(duration, pipelineLimit float64) {
	p.computeSeconds += duration
	p.maxDuration = max(p.maxDuration, duration)
	p.longestRunning = 0
	if p.samples == 0 {
		p.meanDuration = duration
	} else {
		p.meanDuration = (p.meanDuration + duration) / 2
	}
	if p.samples++; duration > pipelineLimit {
		p.samples = 1 // ramp the pipeline up again from scratch
	}
}

// noteRunning records that a task has been running for d seconds. It does not affect a
// measured mean, since one slow task is a poor predictor of the rest.
func (p *prefix) noteRunning(d float64) {
	if p.samples == 0 && d < maxSeconds {
		p.longestRunning = max(p.longestRunning, d)
	}
}

// guessDuration estimates the duration of a run, in seconds, before any run has finished.
func (p *prefix) guessDuration(unknown time.Duration) float64 {
	switch {
	case p.configuredDuration > 0:
		return p.configuredDuration
	case p.longestRunning > 0:
		return 2 * p.longestRunning
	}
	return unknown.Seconds()
}

func (p *prefix) resultTypeOf(r *wire.TaskFinished) *resultType {
	if k := p.resultType; k != nil && k.name == r.Typename && bytes.Equal(k.class.Raw, r.Type.Raw) &&
		len(k.class.Frames) == 0 && len(r.Type.Frames) == 0 {
		return k
	}
	k := &resultType{class: r.Type, name: r.Typename}
	k.class.Raw = bytes.Clone(r.Type.Raw) // do not keep the message's buffer alive
	p.resultType = k
	return k
}

// PrefixInfo holds the statistics of a task prefix.
type PrefixInfo struct {
	Name         string
	Counts       Counts
	MeanDuration time.Duration // negative if no task has finished
	MaxDuration  time.Duration
	Finished     int64 // cumulative number of finished tasks
	Suspicious   int64 // number of worker deaths blamed on these tasks
	Suspected    int64 // includes the deaths that turned out to have another cause, so it never decreases
	MeanNbytes   int64
	Nbytes       int64 // total size of the results in memory
	// Runs counts the runs since this scheduler started, including the FailedRuns.
	Runs, FailedRuns int64
	ComputeTotal     time.Duration // total compute time of all runs
	// TransferTotal is the total time spent fetching dependencies.
	TransferTotal time.Duration
	// Entered is the cumulative number of transitions into each state.
	Entered Counts
	// Inputs lists the prefixes that the most recent tasks depend on. Callers must not
	// modify the slice.
	Inputs []string
	// Work is the prefix's part of the current work.
	Work progress.Tally
}

// GroupInfo holds the statistics of a task group.
type GroupInfo struct {
	Name, Prefix string
	Counts       Counts
	Nbytes       int64 // total size of the results in memory
	Duration     time.Duration
	Start, Stop  float64 // Unix seconds on the workers' clocks; 0 if nothing has run
}

// Prefixes returns the statistics of up to history.MaxKinds task prefixes, sorted by name.
// If there have been more, the rest are combined under the name history.Others. Statistics
// are retained after the tasks are forgotten.
func (m *Machine) Prefixes() []PrefixInfo {
	l := &m.tasks.listed
	nbytes := map[*prefixTotals]int64{}
	for _, g := range m.tasks.groups {
		if g.nbytes != 0 {
			nbytes[g.prefix.prefixTotals] += g.nbytes
		}
	}
	others := prefix{prefixTotals: &l.others, name: history.Others, counts: m.tasks.counts}
	r := make([]PrefixInfo, 0, len(l.all)+1)
	for _, p := range l.all {
		r = append(r, p.info(nbytes[p.prefixTotals]))
		for s, n := range p.counts {
			others.counts[s] -= n
		}
	}
	if l.merged {
		r = append(r, others.info(nbytes[&l.others]))
	}
	slices.SortFunc(r, func(a, b PrefixInfo) int { return strings.Compare(a.Name, b.Name) })
	return r
}

func (p *prefix) info(nbytes int64) PrefixInfo {
	mean := time.Duration(-1)
	if p.samples > 0 {
		mean = seconds(p.meanDuration)
	}
	return PrefixInfo{
		Work: p.work, Name: p.name, Counts: p.counts, MeanDuration: mean, MaxDuration: seconds(p.maxDuration),
		Finished: p.finished, Suspicious: max(p.suspicious-p.acquitted, 0), Suspected: p.suspicious,
		MeanNbytes: int64(p.meanBytes), Nbytes: nbytes, Runs: p.runs, FailedRuns: p.failedRuns,
		ComputeTotal: seconds(p.computeSeconds), TransferTotal: seconds(p.transferSeconds), Entered: p.stateEntries, Inputs: p.inputs,
	}
}

// CountGroups returns the number of task groups.
func (m *Machine) CountGroups() int { return len(m.tasks.groups) }

// Groups returns the statistics of all task groups, sorted by name.
func (m *Machine) Groups() []GroupInfo {
	r := make([]GroupInfo, 0, len(m.tasks.groups))
	for _, g := range m.tasks.groups {
		r = append(r, GroupInfo{
			Name: g.name, Prefix: g.prefix.name, Counts: g.counts, Nbytes: g.nbytes,
			Duration: seconds(g.computeSeconds), Start: g.start, Stop: g.stop,
		})
	}
	slices.SortFunc(r, func(a, b GroupInfo) int { return strings.Compare(a.Name, b.Name) })
	return r
}

// GroupNode is a task group in the dashboard's graph.
type GroupNode struct {
	groupgraph.Node
	Name, Prefix string
	Counts       Counts
	Colour       int
}

// GroupNodes returns the task groups except barrierGroup, in no particular order.
func (m *Machine) GroupNodes() []GroupNode {
	nodes := make([]GroupNode, 0, len(m.tasks.groups))
	for _, g := range m.tasks.groups {
		if g.name != barrierGroup {
			nodes = append(nodes, GroupNode{g.node, g.name, g.prefix.name, g.counts, m.History().Colour(g.prefix.name)})
		}
	}
	return nodes
}

// barrierGroup holds the barriers of all shuffles, so as a node it would connect unrelated
// ones. The graph leads directly from each shuffle's transfers to its outputs instead.
const barrierGroup = "shuffle-barrier"

// linkGroups records that t depends on d. A barrier may be linked before or after its outputs.
func linkGroups(t, d *task) {
	switch {
	case t.group.name == barrierGroup:
		if len(t.dependencies) == 1 {
			for _, e := range t.dependents {
				e.task.group.node.AddInput(&d.group.node)
			}
		}
	case d.group.name != barrierGroup:
		t.group.node.AddInput(&d.group.node)
	case len(d.dependencies) > 0:
		t.group.node.AddInput(&d.dependencies[0].task.group.node)
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// maxInputKinds is the maximum number of input prefixes recorded per task prefix.
const maxInputKinds = 32

// addInput records that a task with prefix p depends on a task with prefix input.
func (p *prefix) addInput(input *prefix) {
	if input != p && len(p.inputs) < maxInputKinds && !slices.Contains(p.inputs, input.name) {
		p.inputs = append(p.inputs, input.name)
	}
}

// countProgress updates the current work after t has left the state old.
func (m *Machine) countProgress(t *task, old State) {
	w, g := &m.tasks.work, &t.group.node.Progress
	switch was, is := old.active(), t.state.active(); {
	case is && !was:
		if w.Begin(m.event.now) {
			m.tasks.listed.others.work = progress.Tally{}
			for _, p := range m.tasks.listed.all {
				p.work = progress.Tally{}
			}
		}
		g.Update(w.Start(), m.event.now)
		g.Unfinished++
		t.uncount(w.Number)
	case was && !is:
		g.Update(w.Start(), m.event.now)
		g.Unfinished--
		w.End(m.event.now)
	}
	if t.state == Memory && old.active() {
		t.countedIn = w.Number
		t.prefix.work.Done++
		g.Done++
	} else if t.state == Erred && (t.rare == nil || !t.rare.batchRetries) {
		g.Update(w.Start(), m.event.now)
		t.uncount(w.Number)
		t.countedIn = w.Number
		t.set(flagCountedErred)
		t.prefix.work.Erred++
		g.Erred++
	}
}

// uncount takes back t's outcome if it is part of the given work.
func (t *task) uncount(work uint8) {
	if tally, g := &t.prefix.work, &t.group.node; t.countedIn == work && t.is(flagCountedErred) {
		tally.Erred, g.Erred = max(tally.Erred-1, 0), max(g.Erred-1, 0)
	} else if t.countedIn == work {
		tally.Done, g.Done = max(tally.Done-1, 0), max(g.Done-1, 0)
	}
	t.countedIn = 0
	t.clear(flagCountedErred)
}

// Work returns the tracker of the current work.
func (m *Machine) Work() progress.Tracker { return m.tasks.work }

// ProgramLoads returns the programs that have unfinished tasks.
func (m *Machine) ProgramLoads() []status.Program {
	ix, loads := &m.placement.shares, []status.Program{}
	for _, s := range ix.list {
		threads := s.Assigned
		if all := ix.all.Assigned; all > m.workers.threads {
			threads = (threads*m.workers.threads + all/2) / all
		}
		n := s.lanes[tinyLane].unfinished + s.lanes[smallLane].unfinished + s.lanes[mainLane].unfinished
		if c := m.clients.byID[s.client]; c != nil {
			n += c.backlog
		}
		if n > 0 {
			loads = append(loads, status.Program{ID: s.client, Name: s.name(), Threads: threads, Queued: max(n-threads, 0)})
		}
	}
	return loads
}
