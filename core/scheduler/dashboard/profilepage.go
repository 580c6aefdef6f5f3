package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"html/template"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/profile"
)

const (
	maxProfileDepth = 100  // maximum call depth drawn
	minProfileShare = 1000 // functions with less than 1/minProfileShare of the samples are not drawn
	maxFunctionRows = 40
)

// profilePage is the template data for the profile page.
type profilePage struct {
	Choices []choice
	profileParts
}

// profileParts is the rendered form of a profile, shared with the performance report.
type profileParts struct {
	Samples   int64
	Empty     string // message shown if there are no samples
	Calls     []profiledCall
	Functions []functionRow // sorted by self time, descending
}

// profiledCall is a node in the flame graph: a function and its callees.
type profiledCall struct {
	Name, Place string
	Style       template.CSS // width, and the color of a top-level function, which its callees inherit
	Share       string       // percentage of all samples
	Calls       []profiledCall
}

// functionRow is a row in the profile's function table.
type functionRow struct{ Name, Place, OwnShare, TotalShare string }

func share(n, all int64) string { return fmt.Sprintf("%.1f%%", 100*float64(n)/float64(max(all, 1))) }

// choice is a drop-down list in a form.
type choice struct {
	Name, Label string
	Options     []option
	More        int // the number of workers that are not listed
}

type option struct {
	Value, Text string
	Selected    bool
}

func (c *choice) add(value, text, selected string) {
	c.Options = append(c.Options, option{Value: value, Text: text, Selected: value == selected})
}

// addWorker is like add, but lists only the first workers and the selected one.
func (c *choice) addWorker(address, text, selected string) {
	if len(c.Options) > maxListedWorkers && address != selected {
		c.More++
		return
	}
	c.add(address, text, selected)
}

// schedulerChoice is the value that selects the scheduler in the worker drop-down.
const schedulerChoice = "scheduler"

// profilePage shows where tasks spend their time, filtered by the query parameters.
func (d *Dashboard) profilePage(ctx context.Context, r pageRequest) (page, error) {
	worker := r.query.Get("worker")
	key := r.query.Get("key")
	last := r.query.Get("last")
	q := ProfileQuery{Worker: worker, Prefix: key}
	if worker == schedulerChoice {
		q = ProfileQuery{Scheduler: true}
	}
	if period, err := time.ParseDuration(last); err == nil {
		q.Start = time.Now().Add(-period)
	}

	workers := choice{Name: "worker", Label: "Source"}
	keys := choice{Name: "key", Label: "Tasks"}
	periods := choice{Name: "last", Label: "Period"}
	workers.add("", "all workers", worker)
	keys.add("", "all tasks", key)

	err := d.loop.Read(ctx, func() {
		for _, w := range workersByName(d.loop) {
			workers.addWorker(w.Address, "worker "+w.Name, worker)
		}

		for _, p := range d.loop.Machine().Prefixes() {
			if p.Name != history.Others { // workers know only the real names
				keys.add(p.Name, p.Name, key)
			}
		}
	})
	if err != nil {
		return page{}, err
	}

	workers.add(schedulerChoice, "scheduler", worker)
	periods.add("", "all recorded", last)
	periods.add("1m", "last minute", last)
	periods.add("10s", "last 10 seconds", last)

	tree, err := d.requests.Profile(ctx, q)
	if err != nil {
		return page{}, err
	}

	empty := noTaskSamples
	if q.Scheduler {
		empty = noSchedulerSamples
	}

	parts := newProfileParts(tree, empty, d.sentCode(ctx))
	if !q.Scheduler {
		err = d.colorProfile(ctx, parts.Calls, key)
	}

	data := profilePage{Choices: []choice{keys, workers, periods}, profileParts: parts}
	return page{template: "profile", title: "Profile", data: data}, err
}

// colorProfile gives top-level functions the color of the given task prefix, or else of
// the prefix that they are named after.
func (d *Dashboard) colorProfile(ctx context.Context, calls []profiledCall, prefix string) error {
	return d.loop.Read(ctx, func() {
		for i := range calls {
			color := d.loop.Machine().History().Color(cmp.Or(prefix, calls[i].Name))
			calls[i].Style += template.CSS(fmt.Sprintf(";--colour:var(--kind-%d)", color)) //nolint:gosec // numbers only
		}
	})
}

const (
	noTaskSamples      = "No samples: no matching task ran long enough in the last few minutes."
	noSchedulerSamples = "No samples: the scheduler has been idle since profiling started."
)

func newProfileParts(t *profile.Tree, empty string, sentCode map[string]string) profileParts {
	functions := t.Functions()
	places := placesOf(functions, sentCode)

	p := profileParts{Samples: t.Count(), Empty: empty, Calls: profiledCalls(t, places, t.Count(), 0)}
	for _, f := range functions[:min(len(functions), maxFunctionRows)] {
		p.Functions = append(p.Functions, functionRow{
			Name:       f.Name,
			Place:      places[f.File],
			OwnShare:   share(f.Own, p.Samples),
			TotalShare: share(f.Total, p.Samples),
		})
	}
	return p
}

// profiledCalls returns the flame graph nodes for the callees of t. The full width of the
// graph corresponds to all samples.
func profiledCalls(t *profile.Tree, places map[string]string, all int64, depth int) (calls []profiledCall) {
	if depth == maxProfileDepth {
		return nil
	}

	for _, c := range t.Callees() {
		if c.Count()*minProfileShare < all || c.Count() == 0 {
			break // the remaining callees have even fewer samples
		}

		name, file, _ := c.Describe()
		call := profiledCall{Name: name, Place: places[file], Share: share(c.Count(), all)}
		width := 100 * float64(c.Count()) / float64(t.Count())
		call.Style = template.CSS(fmt.Sprintf("width:%.3f%%", width)) //nolint:gosec // numbers only

		// Each nested Python import adds six frames, so draw an import as one.
		if strings.HasPrefix(file, "<frozen importlib") {
			call.Name = "import"
		} else {
			call.Calls = profiledCalls(c, places, all, depth+1)
		}
		calls = append(calls, call)
	}

	return calls
}
