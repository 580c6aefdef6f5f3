package diagnosis

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// minSeconds is the minimum duration of work before idle threads are reported.
	minSeconds = 3

	// Fractions of thread time: idle time and transfers are reported from minIdle and
	// minTransfer, and all threads count as busy below maxIdle.
	minIdle     = 0.25
	minTransfer = 0.15
	maxIdle     = 0.15

	// A condition that accounts for half of the last few seconds is reported even if it
	// is a small part of the whole.
	lastSeconds = 15
	minLastIdle = 0.5

	// A trickle is at least minSubmissions seconds with small graphs, at most submitSeconds apart.
	minSubmissions = 5
	submitSeconds  = 3

	// shortTask is the mean task duration below which scheduling overhead can matter.
	shortTask = 0.01
)

// threadTime is the total thread time over a range of steps, in seconds. Pauses, in which
// nothing was asked of the cluster, count only toward span.
type threadTime struct {
	span, length, all                 float64
	compute, reserved, transfer, disk float64

	// Idle time by cause. overhead is the idle time of threads that had a task assigned.
	client, reading, fewTasks, restricted, overhead float64

	runs                  int64
	submitted, submitting float64 // tasks and wall time of trickles
	prefixes              map[string]history.PrefixTime

	// Idle time while there were too few tasks, and the number of tasks weighted by that
	// time, keyed by the dominant task prefix.
	idleByPrefix, tasksByPrefix map[string]float64
}

func sumSteps(steps []history.Step) *threadTime {
	t := &threadTime{
		prefixes:      map[string]history.PrefixTime{},
		idleByPrefix:  map[string]float64{},
		tasksByPrefix: map[string]float64{},
	}
	for i, trickle := range underfedSteps(steps) {
		t.add(&steps[i], trickle)
	}
	return t
}

func (t *threadTime) add(s *history.Step, trickle bool) {
	compute, transfer, disk, idle := s.Time()
	free := fraction(idle, s.Sum()) // sampling misses short tasks
	few := free * (s.AllRunning + s.Waiting)
	pause := free * (s.NoTasks + s.Recovery)
	if trickle {
		t.client += few + free*s.NoTasks
		t.submitted += float64(s.Submitted)
		t.submitting += s.Length()
		pause = free * s.Recovery
	} else if most := dominantPrefix(s); most.Compute > 0 && few > 0 {
		t.fewTasks += few
		t.idleByPrefix[most.Prefix] += few
		t.tasksByPrefix[most.Prefix] += few * (s.Threads - s.Sum() - s.Reserved) / s.Busy
	}

	t.span += s.Length()
	t.length += s.Length() * fraction(s.Threads-pause, s.Threads)
	t.all += compute + s.Reserved + transfer + disk + idle - pause
	t.compute += compute
	t.reserved += s.Reserved
	t.transfer += transfer
	t.disk += disk
	t.reading += free * s.Reading
	t.restricted += free * s.Restricted
	t.overhead += idle - s.Sum() // signed, so that sampling errors cancel out
	t.runs += s.Runs

	for _, k := range s.Prefixes {
		sum := t.prefixes[k.Prefix]
		sum.Compute += k.Compute
		sum.Transfer += k.Transfer
		sum.Runs += k.Runs
		sum.RunSeconds += k.RunSeconds
		t.prefixes[k.Prefix] = sum
	}
}

// topPrefix returns the task prefix with the largest amount, or nothing if all amounts are 0.
func (t *threadTime) topPrefix(amount func(history.PrefixTime) float64) (prefix string, k history.PrefixTime, total float64) {
	amounts := map[string]float64{}
	for name, k := range t.prefixes {
		total += amount(k)
		if name != history.Others {
			amounts[name] = amount(k)
		}
	}

	prefix, _ = largest(amounts)
	return prefix, t.prefixes[prefix], total
}

// dominantPrefix returns the task prefix with the most compute time in s.
func dominantPrefix(s *history.Step) (most history.PrefixTime) {
	for _, k := range s.Prefixes {
		if k.Compute > most.Compute {
			most = k
		}
	}
	return most
}

// underfedSteps reports for each step whether clients kept submitting too little to occupy the threads.
func underfedSteps(steps []history.Step) []bool {
	inTrickle := make([]bool, len(steps))
	first := 0
	last := 0
	count := 0
	for i := range steps {
		s := &steps[i]
		threads := max(s.Threads/s.Length(), 2)

		// Many small graphs are a burst, such as a loop in a notebook cell, unless they keep coming.
		steady := i > 0 && i+1 < len(steps) && steps[i-1].Graphs > 0 && steps[i+1].Graphs > 0
		small := float64(s.Submitted) < threads || (steady && float64(s.Submitted) < threads*float64(s.Graphs))
		if !small || float64(s.Graphs*submitSeconds) < s.Length() {
			continue
		}

		if count == 0 || s.Start-steps[last].End >= submitSeconds {
			first = i
			count = 0
		}

		last = i
		count++
		for ; count >= minSubmissions && first <= i; first++ {
			inTrickle[first] = true
		}
	}

	return inTrickle
}

// threadTime reports where thread time is spent.
func (f *facts) threadTime(whole *threadTime) (reasons []status.Reason) {
	recent := len(f.steps)
	for recent > 0 && f.steps[recent-1].Start >= f.steps[len(f.steps)-1].End-lastSeconds {
		recent--
	}

	last := sumSteps(f.steps[recent:])
	explainers := []func(*threadTime, float64) []status.Reason{
		f.readGraphs, f.fewTasks, f.transfers, f.slowClient, f.restricted, f.taskOverhead,
	}
	for _, explain := range explainers {
		if whole.length < minSeconds {
			break
		}

		found := explain(whole, minIdle)
		if found == nil && f.inProgress && last.length >= minSeconds {
			found = explain(last, minLastIdle)
		}
		reasons = append(reasons, found...)
	}

	return slices.Concat(reasons, f.activeGraphReads(), f.topTimeConsumers(whole), f.allBusy(last))
}

func (f *facts) readGraphs(t *threadTime, minShare float64) []status.Reason {
	// Short reads are not reported, since starting Python alone takes a second or two.
	if t.reading < minShare*t.all || t.reading/t.all*t.length < minSeconds {
		return nil
	}

	r := f.share("graph-reading", t, t.reading).
		And(" is idle while the scheduler reads and builds graphs from Python clients").
		WithAdvice("Use fewer, larger partitions, and load data inside tasks instead of embedding it in the graph.")
	return []status.Reason{r}
}

func (f *facts) activeGraphReads() []status.Reason {
	starts := f.m.History().Reading()
	if len(starts) == 0 || f.now.Sub(starts[0]) < time.Second {
		return nil
	}
	return []status.Reason{status.NewReason("reading-now", status.Note,
		"the scheduler is reading and building %v, for %v so far",
		units.Count(len(starts), "graph"), units.FormatDuration(f.now.Sub(starts[0]).Truncate(time.Second)))}
}

// share starts a sentence about a fraction of thread time.
func (f *facts) share(code string, t *threadTime, part float64) status.Reason {
	r := status.NewReason(code, status.Slow, "%v of thread time", percent(part, t.all))
	if f.inProgress {
		r = r.And(" in the last %v", digits.Seconds(t.span))
	}
	if t.length < 0.9*t.span {
		r = r.And(" (excluding pauses)")
	}
	return r
}

func (f *facts) fewTasks(t *threadTime, minShare float64) []status.Reason {
	if t.fewTasks < minShare*t.all {
		return nil
	}

	prefix, idle := largest(t.idleByPrefix)
	threads := t.all / t.length
	assigned := t.tasksByPrefix[prefix] / idle
	if limit := f.m.BatchLimit(prefix); limit > 0 && float64(limit) < threads && assigned > 0.75*float64(limit) {
		r := f.share("batch-limit", t, idle).And(" is idle because --limit lets %v run only %v at a time",
			prefixPart(prefix), units.Count(limit, "task"))
		r.Level = status.Note // the user asked for it
		return []status.Reason{r}
	}

	var r status.Reason
	switch n := math.Round(assigned); {
	case idle < minShare*t.all:
		r = f.share("few-tasks", t, t.fewTasks).And(" is idle because too few tasks are ready to run, %v of it while %v runs",
			percent(idle, t.fewTasks), prefixPart(prefix))
	case n <= 1:
		r = f.share("few-tasks", t, idle).And(" is idle because a single %v task is running alone", prefixPart(prefix))
	default:
		r = f.share("few-tasks", t, idle).And(" is idle because only about %v tasks run at a time, mostly %v",
			n, prefixPart(prefix))
	}

	var longest state.RunningTask
	for _, task := range f.m.Running(f.now) {
		if task.Seconds > longest.Seconds {
			longest = task
		}
	}

	if f.inProgress && longest.Prefix == prefix && longest.Seconds >= minSeconds {
		task := status.Part{Text: longest.Key.Short(), Page: TaskPage(longest.Key.Short())}
		r = r.And("; %v has been running for %v on worker %v",
			task, digits.Seconds(longest.Seconds), status.WorkerPart(longest.Worker, longest.Address))
	}

	return []status.Reason{r.WithAdvice("Split this work into more tasks, or use fewer workers.")}
}

func (f *facts) transfers(t *threadTime, minShare float64) []status.Reason {
	if t.transfer < minShare*minTransfer/minIdle*t.all {
		return nil
	}

	r := f.share("transfers", t, t.transfer).And(" is spent waiting for transfers between workers")
	if prefix, k, all := t.topPrefix(func(k history.PrefixTime) float64 { return k.Transfer }); prefix != "" {
		r = r.And(", probably %v of it for %v results", percent(k.Transfer, all), prefixPart(prefix))
		if runs := f.m.History().Totals()[prefix]; runs.Count > runs.Failed {
			r = r.And(" (%v on average)", digits.Bytes(runs.Bytes/(runs.Count-runs.Failed)))
		}
	}

	r = r.WithAdvice("Make these results smaller, merge the tasks with their dependents, " +
		"or use fewer workers with more threads.")
	return []status.Reason{r}
}

func (f *facts) slowClient(t *threadTime, minShare float64) []status.Reason {
	if t.client < minShare*t.all {
		return nil
	}

	rate := fmt.Sprintf("%.0f", t.submitted/t.submitting)
	if t.submitted < 10*t.submitting {
		rate = fmt.Sprintf("%.2g", t.submitted/t.submitting)
	}

	r := f.share("slow-client", t, t.client).
		And(" is idle, probably because the client is submitting slowly, at %v per second",
			status.Part{Text: rate + " tasks", Page: "tasks"}).
		WithAdvice("Submit many tasks before waiting for a result, for example with map, and load data inside tasks.")
	return []status.Reason{r}
}

// restricted reports threads that are idle because restrictions keep them from running
// the ready tasks.
func (f *facts) restricted(t *threadTime, minShare float64) []status.Reason {
	held := f.m.BlockedTasks()
	i := slices.IndexFunc(held, func(h state.BlockedTasks) bool { return h.Missing == "" })
	if t.restricted < minShare*t.all || i < 0 {
		return nil
	}

	h := held[i]
	r := f.share("restricted-tasks", t, t.restricted).
		And(" is idle, probably because tasks such as %v wait for %v, which other tasks are using (%v queued)",
			prefixPart(h.Prefix), h.Needs,
			status.Part{Text: units.Count(h.Tasks, "task"), Page: TasksPage(state.TaskFilter{State: "queued"})}).
		WithAdvice("Add workers that can run these tasks.")
	return []status.Reason{r}
}

// taskOverhead reports threads that have a task assigned but are not running it.
func (f *facts) taskOverhead(t *threadTime, minShare float64) []status.Reason {
	if _, broken := f.m.BrokenLinks(0); broken > 0 {
		return nil // the more likely cause is already reported
	}

	// With few runs, the time may belong to tasks or transfers that have not been reported yet.
	const minRuns, minRunsOfThread = 100, 10
	if t.overhead < max(minShare, 2/t.length)*t.all || t.runs < minRuns ||
		float64(t.runs) < minRunsOfThread*t.all/t.length {
		return nil
	}

	prefix, k, _ := t.topPrefix(func(k history.PrefixTime) float64 { return float64(k.Runs) })
	if k.RunSeconds < shortTask*float64(k.Runs) && t.compute < shortTask*float64(t.runs) {
		r := f.share("short-tasks", t, t.overhead).
			And(" is lost between tasks, probably because %v tasks take only %v on average",
				prefixPart(prefix), digits.Seconds(k.RunSeconds/float64(k.Runs))).
			WithAdvice("Use fewer, longer tasks.")
		return []status.Reason{r}
	}

	r := f.share("slow-starts", t, t.overhead).
		And(" is lost between tasks, %v per task on average", digits.Seconds(t.overhead/float64(t.runs))).
		WithAdvice("Check for large arguments, overloaded machines or a slow connection to the scheduler.")
	return []status.Reason{r}
}

func (f *facts) topTimeConsumers(t *threadTime) []status.Reason {
	prefix, k, _ := t.topPrefix(func(k history.PrefixTime) float64 { return k.Compute })
	if prefix == "" {
		return nil
	}

	r := status.NewReason("most-time", status.Note, "%v tasks take the most time: %v of all compute time",
		prefixPart(prefix), percent(k.Compute, t.compute))
	if f.windowText != "" { // a report states its own period
		r = r.And(" in the last %v of work", digits.Seconds(t.span))
	}
	if k.Runs > 0 {
		r = r.And(", over %v averaging %v", units.Count(int(k.Runs), "run"), digits.Seconds(k.RunSeconds/float64(k.Runs)))
	}
	return []status.Reason{r}
}

func (f *facts) allBusy(t *threadTime) []status.Reason {
	queued := f.m.Counts()[state.Queued]
	if queued > 0 {
		queued += f.m.Backlog()
	}

	busy := t.compute + t.reserved
	if queued == 0 || t.length < minSeconds || t.length < 0.9*t.span || busy < (1-maxIdle)*t.all {
		return nil
	}

	waiting := status.Part{
		Text: units.Count(queued, "task") + " waiting",
		Page: TasksPage(state.TaskFilter{State: "queued"}),
	}
	r := status.NewReason("all-busy", status.Note,
		"threads were computing for %v of the last %v, with %v for a free thread",
		percent(busy, t.all), digits.Seconds(t.span), waiting)
	return []status.Reason{r.WithAdvice("Add workers to finish sooner.")}
}
