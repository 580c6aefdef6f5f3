// Package diagnosis explains a cluster's bottlenecks in plain sentences. It only reads
// the scheduler's state machine, so every finding can be tested against a simulated
// cluster.
//
// # Thresholds
//
// Idle time is reported once it reaches 25% of thread time, and transfers once they reach 15%. Both are
// also reported if they reach twice their threshold in the last 15 seconds. Pauses between programs or
// notebook cells, and the wait for workers after a scheduler restart, do not count as thread time.
//
// # Slow workers
//
// A worker is slow if it takes at least 1.5 times as long as the others, and the difference is
// statistically significant. Each of the last 5,000 runs is compared with the runs of the same prefix
// and program that started just before and after it on other workers. The last 90 and 20 seconds are
// also examined separately, to find a worker that has become slow or has recovered. A worker's first
// runs of a prefix are left out, since they may include imports. If larger inputs or results, tasks
// pinned to the worker or a higher thread count may explain the difference, the finding is the note
// uneven-tasks.
//
// gdask infers why a worker is slow from its memory use and its CPU time. A worker needs at least five
// recorded runs to be found slow.
package diagnosis

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// workTime is how much recent work is analyzed. An idle gap of pauseSeconds separates
	// it from earlier work.
	workTime     = 5 * time.Minute
	pauseSeconds = 30

	// eventTime is how long crashes and failures continue to be reported.
	eventTime = 10 * time.Minute

	// idleThreshold is how long the cluster must be idle before the work is considered finished.
	idleThreshold = 3 * time.Second
)

// Diagnosis holds the findings for a period of work.
type Diagnosis struct {
	Reasons []status.Reason    // ordered by Sort
	Speeds  map[string]Speed   // keyed by worker name
	Seconds float64            // length of the diagnosed period
	Shares  map[string]float64 // fraction of the period's compute time, by task prefix
}

// facts holds the inputs from which all reasons are computed.
type facts struct {
	m           *state.Machine
	now         time.Time
	eventsSince time.Time
	windowText  string // eventsSince as a phrase
	steps       []history.Step
	workStart   time.Time // may precede the steps; zero in reports
	inProgress  bool      // the work is still in progress
	workers     []state.WorkerSummary
	times       []history.WorkerTime
	timings     []history.Timing

	// The sums of times. They are set by slowWorkers.
	timeByWorker map[string]history.WorkerTime
	totalTime    history.WorkerTime
}

// Draft is a diagnosis that lacks the comparison of workers, which is slow for a large cluster.
type Draft struct {
	facts         *facts
	whole         *threadTime
	before, after []status.Reason // reasons that precede and follow those about slow workers
}

// Latest diagnoses the work in progress or, if the cluster is idle, the most recent work.
func Latest(m *state.Machine, now time.Time) *Draft {
	last := m.History().LastWork()
	steps := m.Timeline(last.Add(-workTime), now)
	f := newFacts(m, now, afterLastPause(steps))
	f.eventsSince = now.Add(-eventTime)
	f.windowText = " in the last 10 minutes"

	work := m.Work()
	f.workStart = work.Start()
	f.inProgress = now.Sub(last) < idleThreshold || len(m.History().Reading()) > 0

	if len(f.steps) > 0 {
		f.readRuns(time.Unix(f.steps[0].Start, 0))
	}

	d := f.diagnose()
	if !f.inProgress && len(f.steps) > 0 {
		d.after = append(d.after, status.NewReason("ended", status.Note,
			"the cluster is idle; timings refer to work that finished %v ago",
			units.FormatDuration(now.Sub(last).Truncate(time.Second))))
	}
	return d
}

// Since diagnoses all work since the given time. It is used for reports.
func Since(m *state.Machine, since, now time.Time) *Draft {
	steps := m.Timeline(since, now)
	for len(steps) > 0 && steps[0].IsIdle() {
		steps = steps[1:]
	}

	f := newFacts(m, now, steps)
	f.eventsSince = since
	f.readRuns(since)
	return f.diagnose()
}

func newFacts(m *state.Machine, now time.Time, steps []history.Step) *facts {
	return &facts{m: m, now: now, steps: steps, workers: m.WorkerSummaries()}
}

func (f *facts) readRuns(since time.Time) {
	f.times = f.m.History().WorkerTimes(since)
	f.timings = f.m.History().Timings(since)
}

// afterLastPause returns the steps from the start of the most recent stretch of work. It
// returns none if every step is quiet.
func afterLastPause(steps []history.Step) []history.Step {
	start := len(steps)
	idleSeconds := 0.0
	for i := range slices.Backward(steps) {
		if !steps[i].IsIdle() {
			start = i
			idleSeconds = 0
			continue
		}

		idleSeconds += steps[i].Length()
		if idleSeconds >= pauseSeconds && start < len(steps) {
			break
		}
	}

	return steps[start:]
}

func (f *facts) diagnose() *Draft {
	d := &Draft{facts: f, whole: sumSteps(f.steps)}
	d.before = slices.Concat(f.unrunnable(), f.missingClasses(), f.environmentWaits(), f.brokenLinks(), f.m.SlowShuffle(), f.exits())
	d.after = slices.Concat(f.threadTime(d.whole), f.memory(), f.failures())
	f.m = nil
	return d
}

// Finish completes the diagnosis. It does not access the state machine, so the scheduler need not wait for it.
func (d *Draft) Finish() Diagnosis {
	found := Diagnosis{Speeds: map[string]Speed{}, Seconds: d.whole.span, Shares: map[string]float64{}}
	found.Reasons = slices.Concat(d.before, d.facts.slowWorkers(found.Speeds), d.after)
	Sort(found.Reasons)

	for prefix, k := range d.whole.prefixes {
		found.Shares[prefix] = fraction(k.Compute, d.whole.compute)
	}
	return found
}

// Sort orders reasons by severity, most severe first.
func Sort(reasons []status.Reason) {
	levels := []status.Level{status.Problem, status.Slow, status.Note}
	slices.SortStableFunc(reasons, func(a, b status.Reason) int {
		return cmp.Compare(slices.Index(levels, a.Level), slices.Index(levels, b.Level))
	})
}

// activeProblemLevel returns the level for a cluster fault that is only observable while
// tasks are running.
func (f *facts) activeProblemLevel() status.Level {
	if f.inProgress {
		return status.Problem
	}
	return status.Slow
}

// maxPerCategory is the maximum number of reasons reported per category, such as slow workers.
const maxPerCategory = 3

// unrunnable reports tasks that no connected worker can run.
func (f *facts) unrunnable() (reasons []status.Reason) {
	for _, h := range f.m.BlockedTasks() {
		if h.Missing == "" || h.AwaitsSwitch || len(f.workers) == 0 || len(reasons) == maxPerCategory {
			continue
		}

		example := status.Part{Text: h.Prefix, Page: TaskPage(h.Example.Short())}
		if batch := f.m.BatchOf(h.Example); batch != "" {
			example.Text = state.BatchProgramPrefix + batch
			r := status.NewReason("no-worker-fits", status.Problem,
				"%v cannot run on any connected worker: its tasks need %v, and %v",
				example, h.Needs, h.Missing)
			r = r.WithAdvice("Start a matching worker, or run `gdask cancel` and then `gdask retry` with other requirements.")
			reasons = append(reasons, r)
			continue
		}

		tasks := status.Part{Text: units.Count(h.Tasks, "task"), Page: TasksPage(state.TaskFilter{State: "no-worker"})}
		r := status.NewReason("no-worker-fits", status.Problem,
			"%v cannot run on any connected worker: tasks such as %v need %v, and %v",
			tasks, example, h.Needs, h.Missing)
		r = r.WithAdvice("Start a matching worker, or submit the tasks without this restriction.")
		reasons = append(reasons, r)
	}

	return reasons
}

// missingClasses reports workers whose tasks escape the classes that the cluster is configured with.
func (f *facts) missingClasses() []status.Reason {
	names, lists := f.m.WorkersWithoutClasses()
	if len(names) == 0 {
		return nil
	}

	r := status.NewReason("missing-classes", status.Problem, "tasks run without the cluster's worker classes (%v) on %v, such as %v",
		strings.Join(lists, " or "), units.Count(len(names), "worker"), names[0])
	return []status.Reason{r.WithAdvice("Find them with `gdask workers`, and start them again with `--worker-class`.")}
}

// environmentWaits reports the programs whose tasks wait for a worker to switch to their Python environment.
func (f *facts) environmentWaits() (reasons []status.Reason) {
	for _, wait := range f.m.EnvironmentWaits() {
		level := status.Slow
		if wait.Obstacle == state.WaitActors || wait.Obstacle == state.WaitNoNanny || wait.Obstacle == state.WaitFailedSwitch {
			level = status.Problem // waiting alone does not solve it
		}

		r := status.NewReason(status.WaitingForEnvironment, level, "waiting for an environment: %v", units.Count(wait.Tasks, "task"))
		if programs := f.programsOf(wait.Clients); len(programs) > 0 {
			r = r.And(" of %v", strings.Join(programs[:min(len(programs), maxPerCategory)], ", "))
		}
		reasons = append(reasons, r.And(", for %v: %v", units.FormatDuration(f.now.Sub(wait.Since).Truncate(time.Second)), wait.Reason))
	}
	return reasons
}

// programsOf describes the processes of some clients.
func (f *facts) programsOf(ids []string) (programs []string) {
	for _, c := range f.m.Clients() {
		if slices.Contains(ids, c.ID) {
			programs = append(programs, cmp.Or(c.Program, c.ID))
		}
	}
	return programs
}

// brokenLinks reports workers that cannot reach each other.
func (f *facts) brokenLinks() []status.Reason {
	reasons, others := f.m.BrokenLinks(2 * maxPerCategory) // a cut usually affects both directions
	if others > 0 {
		last := &reasons[len(reasons)-1]
		*last = last.And(" (and %v)", units.Count(others, "other broken link"))
	}
	return reasons
}

func (f *facts) failures() []status.Reason {
	groups := f.m.History().Errors(f.eventsSince)
	if len(groups) == 0 {
		return nil
	}

	// An error that failed a task matters more than many that were retried.
	g := slices.MaxFunc(groups, func(a, b status.ErrorGroup) int {
		return cmp.Or(cmp.Compare(a.Count-a.Retried, b.Count-b.Retried), cmp.Compare(a.Count, b.Count))
	})

	const page = "info/main/exceptions.html"
	r := status.NewReason("failures", status.Slow, "%v tasks failed %v",
		prefixPart(g.Kind), status.Part{Text: units.Count(int(g.Count), "time"), Page: page})
	if g.First.Before(f.eventsSince) { // the count is not limited to the period
		r = r.And(" in the last %v", units.FormatDuration(f.now.Sub(g.First).Truncate(time.Second)))
	}

	// A later error must not look as if it had not happened, for example after an attempt to repair the cause.
	latest := slices.MaxFunc(groups, func(a, b status.ErrorGroup) int { return a.Last.Compare(b.Last) })
	others := status.Part{Text: units.Count(len(groups)-1, "other error"), Page: page}
	if latest.Last.After(g.Last) {
		r = r.And(" with: %v (and %v, most recently: %v)",
			secrets.RedactText(g.Latest[0].Message), others, secrets.RedactText(latest.Latest[0].Message))
		return []status.Reason{r}
	}

	r = r.And(", most recently with: %v", secrets.RedactText(g.Latest[0].Message))
	if len(groups) > 1 {
		r = r.And(" (and %v)", others)
	}
	return []status.Reason{r}
}

// PrefixPage returns the relative URL of a task prefix's page.
func PrefixPage(name string) string { return "info/kind/" + url.PathEscape(name) + ".html" }

// TaskPage returns the relative URL of a task's page.
func TaskPage(key string) string { return "info/task/" + url.PathEscape(key) + ".html" }

// TasksPage returns the relative URL of the list of tasks that match f.
func TasksPage(f state.TaskFilter) string {
	query := url.Values{}
	for name, value := range map[string]string{"kind": f.Prefix, "state": f.State, "worker": f.Worker} {
		if value != "" {
			query.Set(name, value)
		}
	}
	return strings.TrimSuffix("info/main/tasks.html?"+query.Encode(), "?")
}

func prefixPart(name string) status.Part { return status.Part{Text: name, Page: PrefixPage(name)} }

// fraction returns part/whole, limited to the range from 0 to 1.
func fraction(part, whole float64) float64 {
	if part > 0 && whole > 0 {
		return min(part/whole, 1)
	}
	return 0
}

func percent(part, whole float64) string { return fmt.Sprintf("%.0f%%", 100*fraction(part, whole)) }

// largest returns the name with the largest amount, breaking ties alphabetically.
func largest[N int64 | float64](amounts map[string]N) (name string, amount N) {
	for n, a := range amounts {
		if a > amount || (a == amount && n < name) {
			name = n
			amount = a
		}
	}
	return name, amount
}
