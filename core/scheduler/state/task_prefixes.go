package state

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/core/scheduler/state/progress"
	"github.com/gdask/gdask/sdk/wire"
)

// This file keeps statistics by task prefix. Placement uses them to predict durations and result sizes, and status
// reports them.

// prefix holds the statistics of all tasks with the same name. It corresponds to Dask's
// TaskPrefix. It exists as long as it has tasks or is listed; see listedPrefixes.
type prefix struct {
	*prefixTotals        // its own if it is listed, and otherwise shared with all unlisted prefixes
	name          string // such as "read_csv"
	counts        Counts // number of tasks in each state; updated by setState
	groups        int    // number of task groups that have this prefix
	batchLimit    int    // the --limit of the batch with this prefix; set by AddBatchTasks
	lastUse       uint64 // value of listedPrefixes.uses when it last got a new group or task
	listed        bool   // it is reported by name

	// Finished runs and heartbeats update the estimates.
	meanDuration       float64     // moving average of recent runs, in seconds
	typicalDuration    float64     // like meanDuration, but rises slowly
	samples            int         // runs since the last one that was too long to pipeline; 0 if none has finished
	maxDuration        float64     // longest finished run, in seconds
	configuredDuration float64     // configured duration in seconds; 0 if not set
	longestRunning     float64     // longest run in progress, in seconds; tracked only until a run finishes
	meanBytes          float64     // moving average of the result sizes
	results            int64       // number of results measured for meanBytes
	resultType         *resultType // type of the most recent result

	assumed assumedDurations // assigned tasks whose duration is a guess
	need    memoryNeed       // memory to reserve for each task, after out-of-memory deaths
	inputs  []string         // prefixes of the tasks' dependencies, collected since the prefix was last empty
}

// prefixTotals holds the cumulative counters of a prefix.
type prefixTotals struct {
	work             progress.Tally // reset when new work starts
	stateEntries     Counts         // number of transitions into each state
	computeSeconds   float64        // time spent in finished runs
	transferSeconds  float64        // time spent fetching dependencies
	finished         int64          // includes the runs before a restart
	runs, failedRuns int64          // reported to this scheduler; runs includes failedRuns
	suspicious       int64          // worker deaths blamed on the tasks
	cleared          int64          // those that turned out to have another cause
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
	t.cleared += o.cleared
}

// listedPrefixes holds the prefixes that are reported by name. The rest are reported
// together as history.Others. Totals only ever move into others, so no counter decreases.
type listedPrefixes struct {
	all    []*prefix    // at most history.MaxPrefixes-1
	others prefixTotals // totals of all unlisted prefixes
	merged bool         // some prefix has been merged into others
	uses   uint64       // logical clock for prefix.lastUse
}

// matchesName reports whether p has the given name, or is reported under it.
func (p *prefix) matchesName(name string) bool {
	return p.name == name || (!p.listed && name == history.Others)
}

// listPrefix marks p as recently used, and lists it if necessary.
func (ix *taskIndex) listPrefix(p *prefix) {
	listed := &ix.listed
	listed.uses++
	p.lastUse = listed.uses

	if p.listed {
		return
	}

	if len(listed.all) >= history.MaxPrefixes-1 { // Others takes the last place
		ix.evictPrefixes()
	}

	p.prefixTotals = new(prefixTotals)
	p.listed = true
	listed.all = append(listed.all, p)
}

// evictPrefixes keeps the prefixes with the most tasks and, among equals, the most recently used.
func (ix *taskIndex) evictPrefixes() {
	listed := &ix.listed
	slices.SortFunc(listed.all, func(a, b *prefix) int {
		return cmp.Or(cmp.Compare(b.counts.Total(), a.counts.Total()), cmp.Compare(b.lastUse, a.lastUse))
	})

	for _, p := range listed.all[history.MaxPrefixes/2:] {
		listed.others.add(p.prefixTotals)
		p.prefixTotals = &listed.others
		p.listed = false
		ix.forgetIfUnused(p)
	}

	listed.all = slices.Delete(listed.all, history.MaxPrefixes/2, len(listed.all))
	listed.merged = true
}

// forgetIfUnused removes a prefix that has no tasks and is not reported by name.
func (ix *taskIndex) forgetIfUnused(p *prefix) {
	if p.groups == 0 && !p.listed {
		delete(ix.prefixes, p.name)
	}
}

// getOrAddPrefix returns a prefix, creating it if necessary. The caller must list it.
func (s *shared) getOrAddPrefix(name string) *prefix {
	p := s.tasks.prefixes[name]
	if p == nil {
		name = strings.Clone(name) // the prefix outlives its group, whose name can be huge
		p = &prefix{
			prefixTotals:       &s.tasks.listed.others,
			name:               name,
			configuredDuration: s.config.DefaultTaskDurations[name].Seconds(),
		}
		s.tasks.prefixes[name] = p
	}
	return p
}

// resultTypeOf returns the type in a report. It reuses the previous instance if it is equal, which saves an allocation
// per task.
func (p *prefix) resultTypeOf(r *wire.TaskFinished) *resultType {
	if typ := p.resultType; typ != nil && typ.name == r.Typename && bytes.Equal(typ.class.Raw, r.Type.Raw) &&
		len(typ.class.Frames) == 0 && len(r.Type.Frames) == 0 {
		return typ
	}

	typ := &resultType{class: r.Type, name: r.Typename}
	typ.class.Raw = bytes.Clone(r.Type.Raw) // do not keep the message's buffer alive
	p.resultType = typ
	return typ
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

// Prefixes returns the statistics of up to history.MaxPrefixes task prefixes, sorted by name.
// If there have been more, the rest are combined under the name history.Others. Statistics
// are retained after the tasks are forgotten.
func (m *Machine) Prefixes() []PrefixInfo {
	listed := &m.tasks.listed
	nbytes := map[*prefixTotals]int64{}
	for _, g := range m.tasks.groups {
		if g.nbytes != 0 {
			nbytes[g.prefix.prefixTotals] += g.nbytes
		}
	}

	others := prefix{prefixTotals: &listed.others, name: history.Others, counts: m.tasks.counts}
	r := make([]PrefixInfo, 0, len(listed.all)+1)
	for _, p := range listed.all {
		r = append(r, p.info(nbytes[p.prefixTotals]))
		for s, n := range p.counts {
			others.counts[s] -= n
		}
	}

	if listed.merged {
		r = append(r, others.info(nbytes[&listed.others]))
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
		Work:          p.work,
		Name:          p.name,
		Counts:        p.counts,
		MeanDuration:  mean,
		MaxDuration:   seconds(p.maxDuration),
		Finished:      p.finished,
		Suspicious:    max(p.suspicious-p.cleared, 0),
		Suspected:     p.suspicious,
		MeanNbytes:    int64(p.meanBytes),
		Nbytes:        nbytes,
		Runs:          p.runs,
		FailedRuns:    p.failedRuns,
		ComputeTotal:  seconds(p.computeSeconds),
		TransferTotal: seconds(p.transferSeconds),
		Entered:       p.stateEntries,
		Inputs:        p.inputs,
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// maxSeconds is the largest duration accepted as plausible. It keeps infinities and NaN
// from permanently poisoning sums.
const maxSeconds = 1e9

// recordRun updates the duration and size statistics with a finished run.
func (m *Machine) recordRun(t *task, r *wire.TaskFinished) {
	p := t.prefix
	g := t.group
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

	// This is the exact mean of the first 16 results, and a moving average from then on.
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
	p.assumed.correction = p.meanDuration - p.estimateDuration(unknown)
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

// addDuration updates the estimates with the compute time of one run. Both arguments are in seconds.
func (p *prefix) addDuration(duration, pipelineLimit float64) {
	p.computeSeconds += duration
	p.maxDuration = max(p.maxDuration, duration)
	p.longestRunning = 0

	if p.samples == 0 {
		p.meanDuration = duration
		p.typicalDuration = duration
	} else {
		p.meanDuration = (p.meanDuration + duration) / 2
		p.typicalDuration = min(duration, 1.25*p.typicalDuration+minUsageSeconds)
	}

	p.samples++
	if duration > pipelineLimit {
		p.samples = 1 // ramp the pipeline up again from scratch
	}
}

// typicalSeconds returns a low estimate of a run's duration, which a few slow runs on a busy machine
// do not inflate. It is 0 if nothing is known.
func (p *prefix) typicalSeconds() float64 {
	if p.samples > 0 {
		return p.typicalDuration
	}
	return max(p.configuredDuration, p.longestRunning)
}

// recordRunning records that a task has been running for d seconds. It does not affect a
// measured mean, since one slow task is a poor predictor of the rest.
func (p *prefix) recordRunning(d float64) {
	if p.samples == 0 && d < maxSeconds {
		p.longestRunning = max(p.longestRunning, d)
	}
}

// estimateDuration estimates the duration of a run, in seconds, before any run has finished.
func (p *prefix) estimateDuration(unknown time.Duration) float64 {
	switch {
	case p.configuredDuration > 0:
		return p.configuredDuration
	case p.longestRunning > 0:
		return 2 * p.longestRunning
	}
	return unknown.Seconds()
}
