package state

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// prefix holds statistics of all tasks with the same name, as Dask's TaskPrefix.
type prefix struct {
	name               string
	counts             Counts
	meanDuration       float64 // mean seconds of recent runs
	samples            int     // number of runs since the last one that was too long for the pipeline; 0 if none has finished
	maxDuration        float64
	computeSeconds     float64
	transferSeconds    float64 // seconds spent on fetching dependencies
	configuredDuration float64 // seconds per run according to the configuration; 0 if it has none
	longestRunning     float64 // seconds of the longest current run, while no run has finished
	stateEntries       Counts  // number of tasks that entered each state since the start
	meanBytes          float64
	finished           int64
	suspicious         int64
	resultType         *resultType // of the latest result
	assumed            assumedDurations
	inputs             []string // the kinds of its tasks' dependencies, since it last had no tasks
}

// group holds the tasks with the same name and token, for instance one collection.
type group struct {
	name           string
	prefix         *prefix
	tasks          int
	counts         Counts
	nbytes         int64
	computeSeconds float64
	start, stop    float64
}

// groupOf returns the group of a key. It creates the group if needed.
func (s *shared) groupOf(k wire.Key) *group {
	name := k.Group()
	if g := s.tasks.lastGroup; g != nil && g.name == name {
		return g
	}
	g := s.tasks.groups[name]
	if g == nil {
		name = string(append([]byte(nil), name...)) // a copy, since the group outlives the key
		g = &group{name: name, prefix: s.prefixOf(name)}
		s.tasks.groups[name] = g
		if g.prefix.counts.Total() == 0 {
			g.prefix.inputs = nil
		}
	}
	s.tasks.lastGroup = g
	return g
}

func (s *shared) prefixOf(group string) *prefix {
	name := wire.PrefixOfGroup(group)
	p := s.tasks.prefixes[name]
	if p == nil {
		p = &prefix{name: name, configuredDuration: s.config.DefaultTaskDurations[name].Seconds()}
		s.tasks.prefixes[name] = p
	}
	return p
}

func (ix *taskIndex) removeFromGroup(t *task) {
	g := t.group
	if g.tasks--; g.tasks == 0 {
		delete(ix.groups, g.name)
		if ix.lastGroup == g {
			ix.lastGroup = nil
		}
	}
}

// maxSeconds is the largest duration that is believed. Infinity and NaN would never leave a
// sum.
const maxSeconds = 1e9

// recordRun updates durations and sizes from a finished run.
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
		p.addDuration(d, m.placement.maxPipelinedSeconds())
	}
	p.finished++
	p.meanBytes += (float64(max(r.Nbytes, 0)) - p.meanBytes) / float64(min(p.finished, 16))
	t.resultType = p.resultTypeOf(r)
	if len(p.assumed.tasks) > 0 && p.finished&(p.finished-1) == 0 { // the first runs may be slower than the others
		p.correctAssumedDurations(m.config.UnknownTaskDuration)
	}
}

// assumedDurations concerns tasks that were sent to workers before any with their name had finished. Without a limit of
// slots that may be all, and the occupancy of their workers would be far too large while they run.
type assumedDurations struct {
	tasks      map[*worker]int // number of those that are processing
	correction float64         // what each of them adds to the occupancy beside its expectedTime
}

// correctAssumedDurations replaces the assumed duration by the mean one in the occupancy of all workers.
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

// assumeDuration notes that the expected duration of a task that is processing is only assumed.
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
		p.samples = 1 // short runs must prove themselves again
	}
}

// noteRunning notes how long a task has been running. A known mean is kept: one slow task
// says little about the others.
func (p *prefix) noteRunning(d float64) {
	if p.samples == 0 && d < maxSeconds {
		p.longestRunning = max(p.longestRunning, d)
	}
}

// guessDuration estimates the seconds of a run if none has finished yet.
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

// PrefixInfo has the statistics of all tasks with the same name.
type PrefixInfo struct {
	Name         string
	Counts       Counts
	MeanDuration time.Duration // negative if no task has finished
	MaxDuration  time.Duration
	Finished     int64 // number of results since the start
	Suspicious   int64 // number of worker deaths that its tasks are blamed for
	MeanNbytes   int64
	ComputeTotal time.Duration // of all runs
	// TransferTotal is the time spent on fetching dependencies.
	TransferTotal time.Duration
	// Entered counts how often tasks have entered each state.
	Entered Counts
	// Inputs are the names of the tasks that the latest of these depend on. Callers must not change the slice.
	Inputs []string
}

// GroupInfo has the statistics of the tasks with the same name and token.
type GroupInfo struct {
	Name, Prefix string
	Counts       Counts
	Nbytes       int64 // of results in memory
	Duration     time.Duration
	Start, Stop  float64 // Unix seconds on the workers' clocks; 0 if nothing has run
}

// Prefixes returns the statistics of all names, sorted. They are kept after the tasks are
// forgotten.
func (m *Machine) Prefixes() []PrefixInfo {
	r := make([]PrefixInfo, 0, len(m.tasks.prefixes))
	for _, p := range m.tasks.prefixes {
		mean := time.Duration(-1)
		if p.samples > 0 {
			mean = seconds(p.meanDuration)
		}
		r = append(r, PrefixInfo{
			Name: p.name, Counts: p.counts, MeanDuration: mean, MaxDuration: seconds(p.maxDuration),
			Finished: p.finished, Suspicious: p.suspicious, MeanNbytes: int64(p.meanBytes),
			ComputeTotal: seconds(p.computeSeconds), TransferTotal: seconds(p.transferSeconds), Entered: p.stateEntries, Inputs: p.inputs,
		})
	}
	slices.SortFunc(r, func(a, b PrefixInfo) int { return strings.Compare(a.Name, b.Name) })
	return r
}

// Groups returns the statistics of all groups, sorted by name.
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

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// maxInputKinds is how many kinds of inputs are remembered of one kind of task.
const maxInputKinds = 32

// addInput notes that a task needs one of another kind.
func (p *prefix) addInput(input *prefix) {
	if input != p && len(p.inputs) < maxInputKinds && !slices.Contains(p.inputs, input.name) {
		p.inputs = append(p.inputs, input.name)
	}
}
