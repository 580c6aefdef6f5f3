package diagnosis

import (
	"fmt"
	"math"
	"slices"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// minSeconds is the minimum duration of work before idle threads are reported.
	minSeconds = 3
	// Fractions of thread time: idle time and transfers are reported from minIdle and
	// minTransfer, and all threads count as busy below maxIdle.
	minIdle, minTransfer, maxIdle = 0.25, 0.15, 0.15
	// A condition that accounts for half of the last few seconds is reported even if it
	// is a small part of the whole.
	lastSeconds, minLastIdle = 15, 0.5
	// submitSeconds is the longest gap between graphs for which a client still counts as
	// submitting.
	submitSeconds = 3
	// shortTask is the mean task duration below which scheduling overhead can matter.
	shortTask = 0.01
)

// threadTime is the total thread time over a range of steps, in seconds.
type threadTime struct {
	length, all             float64
	compute, transfer, disk float64
	// Idle time by cause. overhead is the idle time of threads that had a task assigned.
	client, fewTasks, notForAll, overhead float64
	runs, submitted                       int64
	submissions                           int // steps in which a graph was submitted
	computeOf, transferOf                 map[string]float64
	// Idle time, wall time and compute time while there were too few tasks, keyed by the
	// dominant task prefix.
	idleBeside, aloneFor, aloneCompute map[string]float64
}

func sumSteps(steps []history.Step) *threadTime {
	t := &threadTime{
		computeOf: map[string]float64{}, transferOf: map[string]float64{},
		idleBeside: map[string]float64{}, aloneFor: map[string]float64{}, aloneCompute: map[string]float64{},
	}
	first, last := submissionSpan(steps)
	for i := range steps {
		s := &steps[i]
		t.addTotals(s)
		t.attributeIdle(s, first <= i && i <= last, stillSubmits(steps, i))
	}
	return t
}

func (t *threadTime) addTotals(s *history.Step) {
	compute, transfer, disk, idle := s.Time()
	t.length += s.Length()
	t.all += compute + transfer + disk + idle
	t.compute += compute
	t.transfer += transfer
	t.disk += disk
	t.runs += s.Runs
	t.submitted += s.Submitted
	if s.Graphs > 0 {
		t.submissions++
	}
	for _, k := range s.Kinds {
		t.computeOf[k.Kind] += k.Compute
		t.transferOf[k.Kind] += k.Transfer
	}
}

// attributeIdle divides the idle time of a step among its causes. betweenGraphs is true
// from the first submission to the last, and submitting while submissions are frequent.
func (t *threadTime) attributeIdle(s *history.Step, betweenGraphs, submitting bool) {
	compute, _, _, idle := s.Time()
	free := min(idle/max(s.Sum(), 1e-9), 1) // sampling misses short tasks
	t.notForAll += free * s.NotForAll
	t.overhead += idle - free*s.Sum()
	if betweenGraphs {
		t.client += free * s.NoTasks
	}
	few := free * (s.AllRun + s.Waiting)
	if submitting {
		t.client += few
		return
	}
	if most := dominantPrefix(s); most.Compute > 0 && few > 0 {
		t.fewTasks += few
		t.idleBeside[most.Kind] += few
		t.aloneFor[most.Kind] += s.Length()
		t.aloneCompute[most.Kind] += compute
	}
}

// dominantPrefix returns the task prefix with the most compute time in s.
func dominantPrefix(s *history.Step) (most history.KindTime) {
	for _, k := range s.Kinds {
		if k.Compute > most.Compute {
			most = k
		}
	}
	return most
}

// submissionSpan returns the indexes of the first and last steps in which a graph was
// submitted. Both are -1 if there is none.
func submissionSpan(steps []history.Step) (first, last int) {
	last = len(steps) - 1
	for last >= 0 && !hasGraphs(steps[last]) {
		last--
	}
	return slices.IndexFunc(steps, hasGraphs), last
}

func hasGraphs(s history.Step) bool { return s.Graphs > 0 }

// stillSubmits reports whether step i falls between two closely spaced graph submissions.
func stillSubmits(steps []history.Step, i int) bool {
	before, after := steps[max(i-submitSeconds+1, 0):i+1], steps[i+1:min(i+1+submitSeconds, len(steps))]
	return slices.ContainsFunc(before, hasGraphs) && slices.ContainsFunc(after, hasGraphs)
}

// threadTime reports where thread time is spent.
func (f *facts) threadTime() (reasons []status.Reason) {
	whole := sumSteps(f.steps)
	if whole.all <= 0 {
		return nil
	}
	last := sumSteps(f.steps[max(len(f.steps)-lastSeconds, 0):])
	for _, explain := range []func(t *threadTime, least float64) []status.Reason{f.fewTasks, f.transfers, f.slowClient, f.restricted, f.betweenTasks} {
		if whole.length < minSeconds {
			break
		}
		found := explain(whole, minIdle)
		if found == nil && f.goesOn && last.all > 0 {
			found = explain(last, minLastIdle)
		}
		reasons = append(reasons, found...)
	}
	return slices.Concat(reasons, f.mostTime(whole), f.allBusy(last))
}

// share starts a sentence about a fraction of thread time.
func (f *facts) share(code string, t *threadTime, part float64) status.Reason {
	r := status.NewReason(code, status.Slow, "%v of thread time", percent(part, t.all))
	if f.goesOn {
		r = r.And(" in the last %v", units.FormatSeconds(t.length))
	}
	return r
}

func (f *facts) fewTasks(t *threadTime, least float64) []status.Reason {
	if t.fewTasks < least*t.all {
		return nil
	}
	kind, _ := largest(t.idleBeside)
	threads := t.all / t.length
	assigned := threads - t.idleBeside[kind]/t.aloneFor[kind]
	if limit := f.m.BatchLimit(kind); limit > 0 && float64(limit) < threads && assigned > 0.75*float64(limit) {
		r := f.share("batch-limit", t, t.fewTasks).And(" is idle because --limit lets %v run only %v at a time", kindPart(kind), units.Count(limit, "task"))
		r.Level = status.Note // the user asked for it
		return []status.Reason{r}
	}
	r := f.share("few-tasks", t, t.fewTasks)
	if n := math.Round(t.aloneCompute[kind] / t.aloneFor[kind]); n <= 1 {
		r = r.And(" is idle because a single %v task is running alone", kindPart(kind))
	} else {
		r = r.And(" is idle because only %v tasks run at a time, mostly %v", n, kindPart(kind))
	}
	if running := f.m.Running(f.now); f.goesOn && len(running) > 0 && running[0].Kind == kind && running[0].Seconds >= minSeconds {
		longest := running[0]
		r = r.And("; %v has been running for %v on worker %v", status.Part{Text: longest.Key.Short(), Page: TaskPage(longest.Key.Short())},
			units.FormatSeconds(longest.Seconds), status.WorkerPart(longest.Worker, longest.Address))
	}
	return []status.Reason{r.WithAdvice("Split this work into more tasks, or use fewer workers.")}
}

func (f *facts) transfers(t *threadTime, least float64) []status.Reason {
	if t.transfer < least*minTransfer/minIdle*t.all {
		return nil
	}
	r := f.share("transfers", t, t.transfer).And(" is spent waiting for transfers between workers")
	if kind, seconds := largest(t.transferOf); kind != history.Others {
		all := 0.0
		for _, s := range t.transferOf {
			all += s
		}
		r = r.And(", %v of it for %v results", percent(seconds, all), kindPart(kind))
		if runs := f.m.History().Totals()[kind]; runs.Count > runs.Failed {
			r = r.And(" (%v each)", units.FormatBytes(runs.Bytes/(runs.Count-runs.Failed)))
		}
	}
	return []status.Reason{r.WithAdvice("Make these results smaller, merge the tasks with their dependents, or use fewer workers with more threads.")}
}

func (f *facts) slowClient(t *threadTime, least float64) []status.Reason {
	const minSubmissions = 3
	if t.client < least*t.all || t.submissions < minSubmissions {
		return nil
	}
	rate := fmt.Sprintf("%.0f", float64(t.submitted)/t.length)
	if t.submitted < int64(10*t.length) {
		rate = fmt.Sprintf("%.2g", float64(t.submitted)/t.length)
	}
	return []status.Reason{f.share("slow-client", t, t.client).
		And(" is idle because the client is submitting slowly, at %v per second",
			status.Part{Text: rate + " tasks", Page: "tasks"}).
		WithAdvice("Submit many tasks before waiting for a result, for example with map, and load data inside tasks.")}
}

// restricted reports threads that are idle because restrictions keep them from running
// the ready tasks.
func (f *facts) restricted(t *threadTime, least float64) []status.Reason {
	held := f.m.HeldBack()
	i := slices.IndexFunc(held, func(h state.HeldBack) bool { return h.Missing == "" })
	if t.notForAll < least*t.all || i < 0 {
		return nil
	}
	h := held[i]
	return []status.Reason{f.share("restricted-tasks", t, t.notForAll).And(" is idle while %v such as %v wait for %v, which other tasks are using",
		status.Part{Text: units.Count(h.Tasks, "task"), Page: TasksPage(state.TaskFilter{State: "queued"})}, kindPart(h.Prefix), h.Needs).
		WithAdvice("Add workers that can run these tasks.")}
}

// betweenTasks reports threads that have a task assigned but are not running it.
func (f *facts) betweenTasks(t *threadTime, least float64) []status.Reason {
	// With few runs, the time may belong to tasks or transfers that have not been reported yet.
	const minRuns, minRunsOfThread = 100, 10
	if t.overhead < least*t.all || t.runs < minRuns || float64(t.runs) < minRunsOfThread*t.all/t.length {
		return nil
	}
	counts := map[string]int64{}
	for i := range f.cells {
		counts[f.cells[i].Kind] += f.cells[i].Count
	}
	kind, _ := largest(counts)
	if runs := f.runsOf(kind); runs.MeanSeconds() < shortTask && t.compute < shortTask*float64(t.runs) {
		return []status.Reason{f.share("short-tasks", t, t.overhead).And(" is scheduling overhead because %v tasks take only %v on average",
			kindPart(kind), units.FormatSeconds(runs.MeanSeconds())).WithAdvice("Use fewer, longer tasks.")}
	}
	return []status.Reason{f.share("slow-starts", t, t.overhead).And(" is lost between tasks: each takes %v to start after "+
		"being assigned to a thread",
		units.FormatSeconds(t.overhead/float64(t.runs))).WithAdvice("Check for large arguments, overloaded machines or a slow " +
		"connection to the scheduler.")}
}

func (f *facts) runsOf(kind string) (runs status.Runs) {
	for i := range f.cells {
		if f.cells[i].Kind == kind {
			runs.Add(&f.cells[i].Runs)
		}
	}
	return runs
}

func (f *facts) mostTime(t *threadTime) []status.Reason {
	kind, seconds := largest(t.computeOf)
	if seconds <= 0 {
		return nil
	}
	r := status.NewReason("most-time", status.Note, "%v tasks take the most time: %v of all compute time", kindPart(kind), percent(seconds, t.compute))
	if runs := f.runsOf(kind); runs.Count > 0 {
		r = r.And(", over %v averaging %v", units.Count(int(runs.Count), "run"), units.FormatSeconds(runs.MeanSeconds()))
	}
	return []status.Reason{r}
}

func (f *facts) allBusy(t *threadTime) []status.Reason {
	queued := f.m.Counts()[state.Queued]
	if queued > 0 {
		queued += f.m.Backlog()
	}
	if queued == 0 || t.length < minSeconds || t.compute < (1-maxIdle)*t.all {
		return nil
	}
	return []status.Reason{status.NewReason("all-busy", status.Note, "threads are computing %v of the time, with %v for a free thread", percent(t.compute, t.all),
		status.Part{Text: units.Count(queued, "task") + " waiting", Page: TasksPage(state.TaskFilter{State: "queued"})}).WithAdvice("Add workers to finish sooner.")}
}
