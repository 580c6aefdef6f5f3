package history

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// maxSteps is the length of the timeline. Then the steps of its older half are joined in pairs, so that it still begins with the
	// first task, and the latest quarter of an hour has a step for each second.
	maxSteps = 2048
	// maxStepKinds is how many kinds one step tells apart.
	maxStepKinds = 64
)

// Step is what the threads have done in one second, or in more if that is long ago or nothing happened. Times are sums over all
// threads, in seconds.
type Step struct {
	Start, End int64   // Unix seconds
	Threads    float64 // all time that there was
	Kinds      []KindTime
	Disk       float64
	Runs       int64 // that have ended
	Graphs     int64 // that clients have submitted
	Submitted  int64 // tasks in these
	// Busy is for how many seconds of the clock there were unfinished tasks.
	Busy float64
	// Threads without a task, by the reason.
	Free
}

// Free is the time of threads that had no task.
type Free struct {
	NoTasks   float64 // there were no unfinished tasks
	AllRun    float64 // all unfinished tasks were running
	Waiting   float64 // the other tasks waited for those that were running
	NotForAll float64 // tasks were ready, but not for these threads: they need resources or other workers, or the worker is paused
}

// Sum is the time for all reasons.
func (f *Free) Sum() float64 { return f.NoTasks + f.AllRun + f.Waiting + f.NotForAll }

// KindTime is the time of one kind of task.
type KindTime struct {
	Kind     string
	Compute  float64
	Transfer float64 // of the threads of workers while they fetched its results
}

// Length is the time of the clock.
func (s *Step) Length() float64 { return float64(s.End - s.Start) }

// Quiet reports whether the cluster had nothing to do.
func (s *Step) Quiet() bool { return s.Busy == 0 && s.Runs == 0 && s.Graphs == 0 && len(s.Kinds) == 0 }

// Of returns the time of a kind. It adds the kind if it is not there.
func (s *Step) Of(kind string) *KindTime {
	for i := range s.Kinds {
		if s.Kinds[i].Kind == kind {
			return &s.Kinds[i]
		}
	}
	if len(s.Kinds) >= maxStepKinds && kind != Others {
		return s.Of(Others)
	}
	s.Kinds = append(s.Kinds, KindTime{Kind: kind})
	return &s.Kinds[len(s.Kinds)-1]
}

// Time divides the time of the threads. Transfers take no thread, so they count only as far as threads had a task that did not run.
func (s *Step) Time() (compute, transfer, disk, idle float64) {
	for i := range s.Kinds {
		compute += s.Kinds[i].Compute
		transfer += s.Kinds[i].Transfer
	}
	rest := max(s.Threads-compute, 0)
	disk = min(s.Disk, rest)
	transfer = min(transfer, max(rest-disk-s.Free.Sum(), 0))
	return compute, transfer, disk, rest - disk - transfer
}

// join makes the next step a part of this one.
func (s *Step) join(next *Step) {
	s.End = next.End
	s.Threads += next.Threads
	s.Disk += next.Disk
	s.Runs += next.Runs
	s.Graphs += next.Graphs
	s.Submitted += next.Submitted
	s.Busy += next.Busy
	s.NoTasks += next.NoTasks
	s.AllRun += next.AllRun
	s.Waiting += next.Waiting
	s.NotForAll += next.NotForAll
	for _, k := range next.Kinds {
		sum := s.Of(k.Kind)
		sum.Compute += k.Compute
		sum.Transfer += k.Transfer
	}
}

// timeline has steps without gaps, from the first task on.
type timeline struct {
	steps   []Step
	sampled float64 // time of the last sample
}

// includes is also true for a time before the last step, to which the clock may have been set back.
func (t *timeline) includes(second int64) bool {
	return len(t.steps) > 0 && second < t.steps[len(t.steps)-1].End
}

func (t *timeline) advance(second int64) {
	if n := len(t.steps); n > 0 {
		if end := t.steps[n-1].End; end < second {
			t.steps = append(t.steps, Step{Start: end, End: second})
		}
		t.joinQuietSteps()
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

// joinQuietSteps lets a pause take two steps at most. The last one stays, since the next sample adds to it.
func (t *timeline) joinQuietSteps() {
	for n := len(t.steps); n >= 3 && t.steps[n-2].Quiet() && t.steps[n-3].Quiet(); n-- {
		t.steps[n-3].join(&t.steps[n-2])
		t.steps = slices.Delete(t.steps, n-2, n-1)
	}
}

// Spread calls add for the steps that have a part of the time from start on. What lies outside of all steps goes to the nearest.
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
	if d := run.phases.compute.seconds; len(r.Phases) == 1 && d > 0 && run.arrived-d >= float64(last.Start) { // most short tasks
		last.Of(r.Kind).Compute += d
		return
	}
	p, threads := run.phases, run.worker.Threads
	p.toSchedulerClock(run.arrived)
	t.addCompute(r.Kind, p.compute.stop-p.compute.seconds, p.compute.seconds)
	Spread(t.steps, p.transfer.start, p.transfer.seconds, func(s *Step, seconds float64) { s.Of(r.Fetched).Transfer += seconds * float64(threads) })
	Spread(t.steps, p.disk.start, p.disk.seconds, func(s *Step, seconds float64) { s.Disk += seconds })
}

func (t *timeline) addCompute(kind string, start, length float64) {
	Spread(t.steps, start, length, func(s *Step, seconds float64) { s.Of(kind).Compute += seconds })
}

// AddGraph counts tasks that a client has submitted.
func (h *History) AddGraph(now time.Time, tasks int) {
	h.advance(now)
	s := &h.timeline.steps[len(h.timeline.steps)-1]
	s.Graphs++
	s.Submitted += int64(tasks)
	h.changes++
}

// Load is the state of threads and tasks at one moment.
type Load struct {
	Threads, Free           int // Free have no task
	Running, Ready, Waiting int // tasks that workers have, that they could have, and that wait for others
}

// Sample takes a load for that of the time since the last sample.
func (h *History) Sample(now time.Time, l Load) {
	t := &h.timeline
	since := t.sampled
	t.sampled = seconds(now)
	if len(t.steps) == 0 {
		return // the history begins with the first task
	}
	h.advance(now)
	since = max(since, float64(t.steps[0].Start))
	Spread(t.steps, since, t.sampled-since, func(s *Step, seconds float64) {
		s.Threads += seconds * float64(l.Threads)
		free := seconds * float64(l.Free)
		switch {
		case l.Ready > 0:
			s.NotForAll += free
		case l.Waiting > 0:
			s.Waiting += free
		case l.Running > 0:
			s.AllRun += free
		default:
			s.NoTasks += free
			return
		}
		s.Busy += seconds
	})
}

// Steps returns a copy of the steps that end after since, up to the last one in which something happened. Without such a step
// there are none.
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
		steps[i].Kinds = slices.Clone(steps[i].Kinds)
	}
	return steps
}

// LastWork returns the end of the last step in which something happened; the zero time before the first task.
func (h *History) LastWork() time.Time {
	steps := h.timeline.working()
	if len(steps) == 0 {
		return time.Time{}
	}
	return time.Unix(steps[len(steps)-1].End, 0)
}

// working returns the steps without the pause at their end.
func (t *timeline) working() []Step {
	n := len(t.steps)
	for n > 0 && t.steps[n-1].Quiet() {
		n--
	}
	return t.steps[:n]
}

// ComputeByKind returns the kinds that have run in some steps, those with the most compute time first, and their seconds.
func ComputeByKind(steps []Step) (kinds []string, seconds map[string]float64) {
	seconds = map[string]float64{}
	for i := range steps {
		for _, k := range steps[i].Kinds {
			if k.Compute > 0 {
				seconds[k.Kind] += k.Compute
			}
		}
	}
	return slices.SortedFunc(maps.Keys(seconds), func(a, b string) int { return cmp.Or(cmp.Compare(seconds[b], seconds[a]), cmp.Compare(a, b)) }), seconds
}
