package dashboard

import (
	"context"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// prefixPage is the template data for a task prefix's detail page.
type prefixPage struct {
	status.Prefix
	States   []stateCount
	Explain  []string
	NeededBy []string
	Workers  []workerRuns
	Minutes  []minuteRuns // newest first
	Errors   []errorGroup

	MoreWorkers int // the number of workers that are not listed
}

type stateCount struct {
	State string
	Count int
}

type workerRuns struct {
	status.NamedRuns
	Address string // empty if the worker has left
}

type minuteRuns struct {
	Start time.Time
	Runs  status.Runs
}

// maxMinuteRows is the number of minutes shown on a task prefix's page.
const maxMinuteRows = 60

func (d *Dashboard) prefixPage(ctx context.Context, r pageRequest) (page, error) {
	var data *prefixPage
	var runs history.PrefixRuns
	addresses := map[string]string{}
	err := d.loop.Read(ctx, func() {
		data = d.readPrefix(r.name)
		runs = d.loop.Machine().History().PrefixRuns(time.Time{})
		for w := range d.loop.Session().Workers() {
			addresses[w.Name] = w.Address
		}
	})
	if err == nil && data != nil {
		data.addWorkers(runs.ByPrefix(), addresses)
	}
	if err == nil && data == nil {
		err = &notFoundError{"no task prefix " + r.name +
			"; if the cluster has had very many, it may be part of " + history.Others}
	}
	return page{template: "kind", title: "Task prefix " + r.name, data: data}, err
}

// readPrefix returns the page data for a task prefix, or nil if it is unknown.
func (d *Dashboard) readPrefix(name string) *prefixPage {
	m := d.loop.Machine()
	tasks := taskStatsOf(d.loop)
	prefixes := prefixStatuses(m, tasks, latestSteps(m, time.Now()), 0, len(tasks.prefixes))
	i := slices.IndexFunc(prefixes, func(p status.Prefix) bool { return p.Name == name })
	if i < 0 {
		return nil
	}

	data := &prefixPage{Prefix: prefixes[i]}
	for s := range state.Forgotten {
		if n := data.Tasks[s.String()]; n > 0 {
			data.States = append(data.States, stateCount{State: s.String(), Count: n})
		}
	}

	data.Explain = d.loop.Session().ExplainBatch(wire.StrKey(name))
	if data.Explain == nil && data.Tasks.Unfinished() > 0 {
		data.Explain = m.ExplainPrefix(name)
	}

	for j := range prefixes {
		if slices.Contains(prefixes[j].Inputs, name) {
			data.NeededBy = append(data.NeededBy, prefixes[j].Name)
		}
	}

	data.Minutes = prefixMinuteRows(m.History().Minutes(time.Time{}), name)

	groups := m.History().Errors(time.Time{})
	groups = slices.DeleteFunc(groups, func(g status.ErrorGroup) bool { return g.Kind != name })
	data.Errors = d.withClients(redactErrors(groups))

	return data
}

func (p *prefixPage) addWorkers(prefixes []status.KindHistory, addresses map[string]string) {
	for _, k := range prefixes {
		if k.Name != p.Name {
			continue
		}

		for i := range min(len(k.Workers), maxRows) {
			p.Workers = append(p.Workers, workerRuns{NamedRuns: k.Workers[i], Address: addresses[k.Workers[i].Name]})
		}
		p.MoreWorkers = len(k.Workers) - len(p.Workers)
	}
}

func prefixMinuteRows(minutes []status.Minute, name string) (rows []minuteRuns) {
	for _, m := range slices.Backward(minutes) {
		i := slices.IndexFunc(m.Kinds, func(k status.NamedRuns) bool { return k.Name == name })
		if i >= 0 && len(rows) < maxMinuteRows {
			rows = append(rows, minuteRuns{Start: m.Start, Runs: m.Kinds[i].Runs})
		}
	}
	return rows
}
