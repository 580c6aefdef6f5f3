// Package diagnosis says in sentences why the work of a cluster is not faster. It only reads the scheduler's state machine, so each
// sentence is tested with a simulated cluster.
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
	// workTime is how much of the latest work is looked at. A pause of pauseSeconds sets it apart from earlier work.
	workTime     = 5 * time.Minute
	pauseSeconds = 30
	// eventTime is for how long deaths and failures are told.
	eventTime = 10 * time.Minute
	// endedAfter is how long nothing must have happened until the work counts as ended.
	endedAfter = 3 * time.Second
)

// Diagnosis is what is found about some work.
type Diagnosis struct {
	Reasons []status.Reason  // see Sort
	Speeds  map[string]Speed // by the names of the workers
}

// facts are what all reasons are computed from.
type facts struct {
	m           *state.Machine
	now         time.Time
	eventsSince time.Time
	lately      string // says eventsSince in a sentence
	steps       []history.Step
	goesOn      bool // the work has not ended
	workers     []state.WorkerInfo
	cells       []history.Cell
	cpu         map[string]float64
}

// Latest explains the work that goes on, or else the last one.
func Latest(m *state.Machine, now time.Time) Diagnosis {
	last := m.History().LastWork()
	f := newFacts(m, now, afterLastPause(m.Timeline(last.Add(-workTime), now)))
	f.eventsSince, f.lately = now.Add(-eventTime), " in the last 10 minutes"
	f.goesOn = now.Sub(last) < endedAfter
	if len(f.steps) > 0 {
		f.cells, f.cpu = m.History().Cells(time.Unix(f.steps[0].Start, 0))
	}
	d := f.diagnose()
	if !f.goesOn && len(f.steps) > 0 {
		d.Reasons = append(d.Reasons, status.NewReason("ended", status.Note, "the cluster has nothing to do; times are those of the work that ended %v ago",
			units.FormatDuration(now.Sub(last).Truncate(time.Second))))
	}
	return d
}

// Since explains all work since a time, for a report.
func Since(m *state.Machine, since, now time.Time) Diagnosis {
	steps := m.Timeline(since, now)
	for len(steps) > 0 && steps[0].Quiet() {
		steps = steps[1:]
	}
	f := newFacts(m, now, steps)
	f.eventsSince = since
	f.cells, f.cpu = m.History().Cells(since)
	return f.diagnose()
}

func newFacts(m *state.Machine, now time.Time, steps []history.Step) *facts {
	return &facts{m: m, now: now, steps: steps, workers: m.Workers()}
}

func afterLastPause(steps []history.Step) []history.Step {
	pause := 0.0
	for i := range slices.Backward(steps) {
		if !steps[i].Quiet() {
			pause = 0
		} else if pause += steps[i].Length(); pause >= pauseSeconds || i == 0 {
			return steps[i+slices.IndexFunc(steps[i:], func(s history.Step) bool { return !s.Quiet() }):]
		}
	}
	return steps
}

func (f *facts) diagnose() Diagnosis {
	speeds := speedsOf(f.cells)
	reasons := slices.Concat(f.unrunnable(), f.slowWorkers(speeds), f.deaths(), f.threadTime(), f.memory(), f.failures())
	Sort(reasons)
	return Diagnosis{reasons, speeds}
}

// Sort puts the most urgent reasons first.
func Sort(reasons []status.Reason) {
	levels := []status.Level{status.Problem, status.Slow, status.Note}
	slices.SortStableFunc(reasons, func(a, b status.Reason) int {
		return cmp.Compare(slices.Index(levels, a.Level), slices.Index(levels, b.Level))
	})
}

// problemWhileWorking is the level of what is wrong with the cluster, as far as only the work shows it.
func (f *facts) problemWhileWorking() status.Level {
	if f.goesOn {
		return status.Problem
	}
	return status.Slow
}

// maxOfOneSort is how many reasons of one sort are told, such as slow workers.
const maxOfOneSort = 3

// unrunnable tells of tasks that wait for a worker which is not there.
func (f *facts) unrunnable() (reasons []status.Reason) {
	for _, h := range f.m.HeldBack() {
		if h.Missing != "" && len(f.workers) > 0 && len(reasons) < maxOfOneSort {
			reasons = append(reasons, status.NewReason("no-worker-fits", status.Problem, "%v cannot run on any worker that is there: tasks such as %v need %v, and %v",
				status.Part{Text: units.Count(h.Tasks, "task"), Page: TasksPage(state.TaskFilter{State: "no-worker"})},
				status.Part{Text: h.Prefix, Page: TaskPage(h.Example.String())}, h.Needs, h.Missing).
				WithAdvice("Start a worker that fits, or submit the tasks without this restriction."))
		}
	}
	return reasons
}

func (f *facts) deaths() []status.Reason {
	deaths := slices.DeleteFunc(f.m.History().Events(f.eventsSince), func(e status.Event) bool { return !e.Type.IsDeath() })
	if len(deaths) == 0 {
		return nil
	}
	last := deaths[len(deaths)-1]
	all := status.Part{Text: units.Count(len(deaths), "process"), Page: "info/main/events.html?type=deaths"}
	return []status.Reason{status.NewReason("deaths", status.Problem, "%v died%v; %v ago %v", all, f.lately,
		units.FormatDuration(max(f.now.Sub(last.Time), 0).Truncate(time.Second)), secrets.RedactText(last.Text))}
}

func (f *facts) failures() []status.Reason {
	groups := f.m.History().Errors(f.eventsSince)
	if len(groups) == 0 {
		return nil
	}
	g := slices.MaxFunc(groups, func(a, b status.ErrorGroup) int { return cmp.Compare(a.Count, b.Count) })
	const page = "info/main/exceptions.html"
	r := status.NewReason("failures", status.Slow, "tasks of %v have failed %v, the last with: %v", kindPart(g.Kind),
		status.Part{Text: units.Count(int(g.Count), "time"), Page: page}, secrets.RedactText(g.Latest[0].Message))
	if len(groups) > 1 {
		r = r.And(" (and %v)", status.Part{Text: units.Count(len(groups)-1, "other error"), Page: page})
	}
	return []status.Reason{r}
}

// KindPage returns the address of the page about a kind of task.
func KindPage(name string) string { return "info/kind/" + url.PathEscape(name) + ".html" }

// TaskPage returns the address of the page about a task.
func TaskPage(key string) string { return "info/task/" + url.PathEscape(key) + ".html" }

// TasksPage returns the address of the list of some tasks.
func TasksPage(f state.TaskFilter) string {
	query := url.Values{}
	for name, value := range map[string]string{"kind": f.Prefix, "state": f.State, "worker": f.Worker} {
		if value != "" {
			query.Set(name, value)
		}
	}
	return strings.TrimSuffix("info/main/tasks.html?"+query.Encode(), "?")
}

func kindPart(name string) status.Part { return status.Part{Text: name, Page: KindPage(name)} }

func percent(part, whole float64) string { return fmt.Sprintf("%.0f %%", 100*min(part/whole, 1)) }

// largest returns the name with the largest amount; among equal ones the first by the alphabet.
func largest[N int64 | float64](amounts map[string]N) (name string, amount N) {
	for n, a := range amounts {
		if a > amount || a == amount && n < name {
			name, amount = n, a
		}
	}
	return name, amount
}
