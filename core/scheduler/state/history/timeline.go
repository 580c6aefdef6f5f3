package history

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// maxSteps is the maximum length of the timeline. When it is reached, the steps in
	// the older half are merged in pairs, so the timeline still starts at the first task
	// while the last 15 minutes keep one-second resolution.
	maxSteps = 2048

	// maxStepPrefixes is the maximum number of task prefixes tracked separately in a step.
	maxStepPrefixes = 64
)

// Step summarizes thread activity over one second, or over a longer interval for old or
// idle periods. Times are in seconds, summed over all threads.
type Step struct {
	Start, End int64   // Unix seconds
	Threads    float64 // total available thread time
	Prefixes   []PrefixTime
	Disk       float64
	Reserved   float64 // time of the additional threads that multithreaded tasks hold
	Runs       int64   // number of completed runs
	Graphs     int64   // number of graphs that followed an earlier one of the same client
	Submitted  int64   // number of tasks in those graphs

	// Busy is the wall-clock time, in seconds, during which there were unfinished tasks.
	Busy float64

	// Idle thread time, by reason.
	Free
}

// Free breaks down the time that threads had no task.
type Free struct {
	NoTasks    float64 // there were no unfinished tasks
	AllRunning float64 // all unfinished tasks were running
	Waiting    float64 // the remaining tasks were waiting for running tasks
	Restricted float64 // tasks were ready but needed resources or other workers, or the worker was paused
	Reading    float64 // the scheduler was reading a graph
	Recovery   float64 // a restarted scheduler was waiting for its workers
}

// Sum returns the total idle time.
func (f *Free) Sum() float64 {
	return f.NoTasks + f.AllRunning + f.Waiting + f.Restricted + f.Reading + f.Recovery
}

// PrefixTime is the time spent on one task prefix.
type PrefixTime struct {
	Prefix   string
	Compute  float64
	Transfer float64 // thread time of workers while they fetched the prefix's results

	// Runs counts the runs that finished in the step, and RunSeconds is their whole duration.
	Runs       int64
	RunSeconds float64
}

// Length returns the wall-clock duration of the step in seconds.
func (s *Step) Length() float64 { return float64(s.End - s.Start) }

// IsIdle reports whether the cluster was idle for the whole step.
func (s *Step) IsIdle() bool {
	return s.Busy == 0 && s.Runs == 0 && s.Graphs == 0 && len(s.Prefixes) == 0
}

// Of returns the entry for a task prefix, adding it if necessary.
func (s *Step) Of(prefix string) *PrefixTime {
	for i := range s.Prefixes {
		if s.Prefixes[i].Prefix == prefix {
			return &s.Prefixes[i]
		}
	}

	if len(s.Prefixes) >= maxStepPrefixes && prefix != Others {
		return s.Of(Others)
	}

	s.Prefixes = append(s.Prefixes, PrefixTime{Prefix: prefix})
	return &s.Prefixes[len(s.Prefixes)-1]
}

// Time breaks down the step's thread time. Transfers do not occupy a thread, so they
// count only to the extent that threads had a task assigned but not running. Reserved
// time is in none of the results.
func (s *Step) Time() (compute, transfer, disk, idle float64) {
	for i := range s.Prefixes {
		compute += s.Prefixes[i].Compute
		transfer += s.Prefixes[i].Transfer
	}

	rest := max(s.Threads-compute-s.Reserved, 0)
	disk = min(s.Disk, rest)
	transfer = min(transfer, max(rest-disk-s.Free.Sum(), 0))
	return compute, transfer, disk, rest - disk - transfer
}

// join merges the next step into s.
func (s *Step) join(next *Step) {
	s.End = next.End
	s.Threads += next.Threads
	s.Disk += next.Disk
	s.Runs += next.Runs
	s.Graphs += next.Graphs
	s.Submitted += next.Submitted
	s.Busy += next.Busy
	s.NoTasks += next.NoTasks
	s.AllRunning += next.AllRunning
	s.Waiting += next.Waiting
	s.Restricted += next.Restricted
	s.Reading += next.Reading
	s.Recovery += next.Recovery
	s.Reserved += next.Reserved

	for _, k := range next.Prefixes {
		sum := s.Of(k.Prefix)
		sum.Compute += k.Compute
		sum.Transfer += k.Transfer
		sum.Runs += k.Runs
		sum.RunSeconds += k.RunSeconds
	}
}

// timeline is a contiguous sequence of steps, starting at the first task.
type timeline struct {
	steps   []Step
	sampled float64     // time of the last sample
	resumed bool        // runs may have started under an earlier scheduler
	reading []time.Time // start times of the graphs that are being read, oldest first
}

// includes reports whether the timeline already covers second. This includes times before
// the last step, since the clock may have been set back.
func (t *timeline) includes(second int64) bool {
	return len(t.steps) > 0 && second < t.steps[len(t.steps)-1].End
}

func (t *timeline) advance(second int64) {
	if n := len(t.steps); n > 0 {
		if end := t.steps[n-1].End; end < second {
			t.steps = append(t.steps, Step{Start: end, End: second})
		}
		t.mergeIdleSteps()
	}

	if len(t.steps) >= maxSteps {
		for i := range maxSteps / 4 {
			t.steps[i] = t.steps[2*i]
			t.steps[i].join(&t.steps[2*i+1])
		}
		t.steps = slices.Delete(t.steps, maxSteps/4, maxSteps/2)
	}
	t.steps = append(t.steps, Step{Start: second, End: second + 1})
}

// mergeIdleSteps collapses an idle period into at most two steps. The last step is kept
// separate because the next sample adds to it.
func (t *timeline) mergeIdleSteps() {
	for n := len(t.steps); n >= 3 && t.steps[n-2].IsIdle() && t.steps[n-3].IsIdle(); n-- {
		t.steps[n-3].join(&t.steps[n-2])
		t.steps = slices.Delete(t.steps, n-2, n-1)
	}
}

// Spread distributes an interval over the steps that it overlaps, calling add with each
// step's share. Time outside the steps is attributed to the nearest one.
func Spread(steps []Step, start, length float64, add func(s *Step, seconds float64)) {
	for i := len(steps) - 1; i >= 0 && length > 0; i-- {
		part := length
		if i > 0 {
			part = min(length, start+length-float64(steps[i].Start))
		}
		if part > 0 {
			add(&steps[i], part)
			length -= part
		}
	}
}

func (t *timeline) addRun(r *Run, run *streamRun) {
	last := &t.steps[len(t.steps)-1]
	last.Runs++
	k := last.Of(r.Prefix)
	k.Runs++
	k.RunSeconds += run.phases.compute.seconds

	if d := run.phases.compute.seconds; len(r.Phases) == 1 && d > 0 && run.arrived-d >= float64(last.Start) { // fast path for short tasks
		k.Compute += d
		return
	}

	p := run.phases
	threads := run.worker.Threads
	p.toSchedulerClock(run.arrived)
	t.addCompute(r.Prefix, p.compute.stop-p.compute.seconds, p.compute.seconds)

	Spread(t.steps, p.transfer.start, p.transfer.seconds, func(s *Step, seconds float64) {
		s.Of(r.Fetched).Transfer += seconds * float64(threads)
	})
	Spread(t.steps, p.disk.start, p.disk.seconds, func(s *Step, seconds float64) { s.Disk += seconds })
}

func (t *timeline) addCompute(prefix string, start, length float64) {
	if first := float64(t.steps[0].Start); t.resumed && start < first {
		length = start + length - first
		start = first
	}
	Spread(t.steps, start, length, func(s *Step, seconds float64) { s.Of(prefix).Compute += seconds })
}

// Resume starts the timeline for tasks that were submitted to an earlier scheduler. The
// time that they ran before now is left out of it.
func (h *History) Resume(now time.Time) {
	h.advance(now)
	h.timeline.resumed = true
}

// AddWork records that tasks were added that say nothing about the pace of a client.
func (h *History) AddWork(now time.Time) { h.advance(now) }

// AddGraph records that a client submitted a further graph with the given number of tasks.
func (h *History) AddGraph(now time.Time, tasks int) {
	h.advance(now)
	s := &h.timeline.steps[len(h.timeline.steps)-1]
	s.Graphs++
	s.Submitted += int64(tasks)
	h.changes++
}

// SetReading records that the scheduler began to read a graph at start, or is done with it.
func (h *History) SetReading(now, start time.Time, done bool) {
	h.advance(now)
	t := &h.timeline
	if !done {
		t.reading = append(t.reading, start)
	} else if i := slices.IndexFunc(t.reading, start.Equal); i >= 0 {
		t.reading = slices.Delete(t.reading, i, i+1)
	}
}

// Reading returns the start times of the graphs that are being read, oldest first.
func (h *History) Reading() []time.Time { return h.timeline.reading }

// Load is a snapshot of thread and task counts.
type Load struct {
	Threads, Free           int     // all threads, and threads without a task
	Running, Ready, Waiting int     // tasks that are assigned, assignable, and waiting for dependencies
	Reserved                float64 // additional threads that multithreaded tasks hold
	Recovering              bool    // recovered tasks are waiting for workers to reconnect
}

// Sample records l as the load for the entire period since the previous sample.
func (h *History) Sample(now time.Time, l Load) {
	t := &h.timeline
	since := t.sampled
	t.sampled = seconds(now)

	if len(t.steps) == 0 {
		return // the history starts with the first task
	}

	h.advance(now)
	h.changes += uint64(len(t.reading)) // open pages show for how long
	since = max(since, float64(t.steps[0].Start))

	Spread(t.steps, since, t.sampled-since, func(s *Step, seconds float64) {
		s.Threads += seconds * float64(l.Threads)
		s.Reserved += seconds * l.Reserved

		free := seconds * float64(l.Free)
		switch {
		case l.Recovering:
			s.Recovery += free
		case l.Ready > 0:
			s.Restricted += free
		case len(t.reading) > 0:
			s.Reading += free
		case l.Waiting > 0:
			s.Waiting += free
		case l.Running > 0:
			s.AllRunning += free
		default:
			s.NoTasks += free
			return
		}

		s.Busy += seconds
	})
}

// Steps returns a copy of the steps that end after since, up to the last step with any
// activity. The result is empty if there is no such step.
func (h *History) Steps(since time.Time) []Step {
	steps := h.timeline.working()
	first, _ := slices.BinarySearchFunc(steps, since.Unix(), func(s Step, t int64) int {
		if s.End <= t {
			return -1
		}
		return 1
	})
	steps = slices.Clone(steps[first:])

	for i := range steps {
		steps[i].Prefixes = slices.Clone(steps[i].Prefixes)
	}
	return steps
}

// LastWork returns the end time of the last step with any activity, or the zero time if
// no task has been submitted.
func (h *History) LastWork() time.Time {
	steps := h.timeline.working()
	if len(steps) == 0 {
		return time.Time{}
	}
	return time.Unix(steps[len(steps)-1].End, 0)
}

// working returns the steps, excluding any trailing idle period.
func (t *timeline) working() []Step {
	n := len(t.steps)
	for n > 0 && t.steps[n-1].IsIdle() {
		n--
	}
	return t.steps[:n]
}

// ComputeByPrefix returns the task prefixes that ran during steps, ordered by descending
// compute time, along with the compute seconds of each.
func ComputeByPrefix(steps []Step) (prefixes []string, seconds map[string]float64) {
	seconds = map[string]float64{}

	for i := range steps {
		for _, k := range steps[i].Prefixes {
			if k.Compute > 0 {
				seconds[k.Prefix] += k.Compute
			}
		}
	}
	return slices.SortedFunc(maps.Keys(seconds), func(a, b string) int { return cmp.Or(cmp.Compare(seconds[b], seconds[a]), cmp.Compare(a, b)) }), seconds
}
