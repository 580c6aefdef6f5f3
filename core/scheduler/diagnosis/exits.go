package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

const changesPage = "info/main/events.html?type=changes"

// exits reports the processes that recently died or were replaced, including the scheduler.
func (f *facts) exits() []status.Reason {
	var died, replaced, crashed, restarted, lost []status.Event
	for _, e := range f.m.History().Events(f.eventsSince) {
		switch {
		case e.Type.IsDeath():
			died = append(died, e)
		case e.Cause == failure.Replaced:
			replaced = append(replaced, e)
		case e.Cause == history.Crashed:
			crashed = append(crashed, e)
		case e.Type == status.Recovered:
			restarted = append(restarted, e)
		case e.Type == status.StateLost:
			lost = append(lost, e)
		}
	}

	return slices.Concat(f.losses(lost), f.schedulerRestarts(crashed, restarted), f.leaks(replaced), f.deaths(died))
}

func (f *facts) ago(e *status.Event) string {
	return units.FormatDuration(max(f.now.Sub(e.Time), 0).Truncate(time.Second)) + " ago"
}

// countEvents formats the number of events of one category, which the history limits.
func countEvents(events []status.Event, noun string) string {
	if len(events) >= history.MaxEvents {
		return "at least " + units.Count(len(events), noun)
	}
	return units.Count(len(events), noun)
}

// causeNames maps each of failure.Kinds that is a death to the words that follow its count.
var causeNames = map[string]string{
	"out-of-memory":   "out of memory",
	"killed":          "killed by a signal",
	"exited":          "exited unexpectedly",
	failure.Frozen:    "frozen",
	failure.Preempted: "preempted",
	"host-lost":       "on a lost host",
	"given-up":        "unresponsive",
	"connection-lost": "disconnected",
}

func (f *facts) deaths(events []status.Event) []status.Reason {
	if len(events) == 0 {
		return nil
	}

	verb := "died"
	counts := map[string]int{}
	for _, e := range events {
		counts[cmp.Or(causeNames[e.Cause], "of unknown cause")]++ // earlier releases stored no cause
		if e.Type == status.WorkerLost || e.Cause == "connection-lost" {
			verb = "died or disconnected"
		}
	}

	r := status.NewReason("deaths", status.Problem, "%v %v%v",
		status.Part{Text: countEvents(events, "process"), Page: "info/main/events.html?type=deaths"}, verb, f.windowText)
	if len(events) > 1 {
		causes := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
			return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b))
		})
		for i, cause := range causes {
			causes[i] = fmt.Sprint(counts[cause], " ", cause)
		}
		r = r.And(" (%v)", strings.Join(causes, ", "))
	}

	last := &events[len(events)-1]
	return []status.Reason{r.And("; most recently, %v: %v", f.ago(last), secrets.RedactText(last.Text))}
}

// leaks reports the workers that got a new process because they could not free their memory.
func (f *facts) leaks(events []status.Event) []status.Reason {
	if len(events) == 0 {
		return nil
	}

	last := &events[len(events)-1]
	count := status.Part{Text: countEvents(events, "worker replacement"), Page: "info/main/events.html?type=deaths"}
	r := status.NewReason("memory-leak", status.Problem,
		"memory is probably leaking, which caused %v%v; most recently, %v: %v",
		count, f.windowText, f.ago(last), secrets.RedactText(last.Text))
	r = r.WithAdvice("Look for caches and global variables that tasks or plugins keep filling, or raise the memory limit.")
	return []status.Reason{r}
}

// schedulerRestarts reports crashes of the scheduler as a problem, and planned restarts as a note.
func (f *facts) schedulerRestarts(crashed, planned []status.Event) (reasons []status.Reason) {
	when := func(events []status.Event) status.Part {
		text := f.ago(&events[len(events)-1])
		if len(events) > 1 {
			text = fmt.Sprintf("%s%s, most recently %s", countEvents(events, "time"), f.windowText, text)
		}
		return status.Part{Text: text, Page: changesPage}
	}

	if len(crashed) > 0 {
		r := status.NewReason("scheduler-crash", status.Problem,
			"the scheduler restarted after a crash or kill %v", when(crashed))
		r = r.WithAdvice("Check the previous scheduler's log, and whether its machine restarted or was short of memory.")
		reasons = append(reasons, r)
	}

	if len(planned) > 0 {
		reasons = append(reasons, status.NewReason("scheduler-restart", status.Note,
			"the scheduler restarted after a clean stop %v", when(planned)))
	}
	return reasons
}

// losses reports what did not survive a recent scheduler restart.
func (f *facts) losses(events []status.Event) (reasons []status.Reason) {
	latest := events[max(len(events)-maxPerCategory, 0):]
	for _, e := range slices.Backward(latest) {
		when := status.Part{Text: f.ago(&e), Page: changesPage}
		r := status.NewReason("state-lost", status.Problem, "%v (%v)", secrets.RedactText(e.Text), when)
		r = r.WithAdvice("Check the programs that were running, and scatter or submit again whatever they are missing.")
		reasons = append(reasons, r)
	}
	return reasons
}
