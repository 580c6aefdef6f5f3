package dashboard

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// workersPage is the template data for the list of workers.
type workersPage struct {
	*status.Cluster
	Listed []status.Worker
}

func (d *Dashboard) workersPage(ctx context.Context, _ pageRequest) (page, error) {
	s, err := d.Status(ctx)
	if err != nil {
		return page{}, err
	}

	data := workersPage{Cluster: s, Listed: s.Workers}
	if len(s.Workers) > maxListedWorkers {
		data.Listed = firstWorkers(orderWorkers(s.Workers, urgency), maxListedWorkers)
	}
	return page{template: "workers", title: "Workers", data: data}, nil
}

// logPage is the template data for the scheduler's log.
type logPage struct {
	Filter string
	Lines  []LogLine
	Total  int
}

func (d *Dashboard) schedulerLogPage(_ context.Context, r pageRequest) (page, error) {
	data := logPage{Filter: r.query.Get("filter"), Lines: d.logLines(time.Time{})}
	data.Total = len(data.Lines)
	if data.Filter != "" {
		// Matching the original text would reveal secrets one character at a time.
		data.Lines = slices.DeleteFunc(data.Lines, func(l LogLine) bool {
			return !containsFold(l.Level+" "+secrets.RedactText(l.Text), data.Filter)
		})
	}
	return page{template: "schedulerlog", title: "Scheduler log", data: data}, nil
}

// logLines returns the scheduler's log lines since the given time, newest first.
func (d *Dashboard) logLines(since time.Time) (lines []LogLine) {
	for _, line := range d.loop.Log().Newest(0) {
		if line.Time.Before(since) {
			break
		}
		lines = append(lines, LogLine{Level: line.Level, Text: line.String()})
	}
	return lines
}

func (d *Dashboard) workerLogPage(ctx context.Context, r pageRequest) (page, error) {
	lines, known, err := d.requests.WorkerLog(ctx, r.name)
	if !known && err == nil {
		err = workerNotFound(r.name)
	}

	data := struct{ Log, Output []LogLine }{Log: lines, Output: d.requests.WorkerOutput(ctx, r.name)}
	return page{template: "workerlog", title: "Log for " + r.name, data: data}, err
}

func workerNotFound(address string) error { return &notFoundError{"no worker " + address} }

// workerPage is the template data for a worker's detail page.
type workerPage struct {
	Name, Address          string
	Dashboard, Plugin      string // its own dashboard link, and its class if that has a page; may be empty
	Reasons                []status.Reason
	Table                  []status.Worker // this worker only; empty if it has left
	Facts                  []fact
	Kinds                  []workerPrefixRow
	Events                 []status.Event // newest first
	NProcessing, NInMemory int
	Processing, InMemory   []string // truncated to the first keys
}

// workerPrefixRow compares a task prefix's runs on one worker with its runs on all others.
type workerPrefixRow struct {
	status.NamedRuns
	Others status.Runs
}

func (d *Dashboard) workerPage(ctx context.Context, r pageRequest) (page, error) {
	data := workerPage{Address: r.name}

	var draft *statusDraft
	var events []status.Event
	var runs history.PrefixRuns
	err := d.loop.Read(ctx, func() {
		draft = d.readWorker(&data)
		events = d.loop.Machine().History().Events(time.Time{})
		runs = d.loop.Machine().History().PrefixRuns(time.Time{})
	})
	if err != nil {
		return page{}, err
	}

	data.addHistory(events, runs.ByPrefix())
	if draft != nil {
		data.addStatus(draft.finish())
		d.nameEnvironments(ctx, data.Table)
		data.Facts = slices.Insert(data.Facts, 1, fact{"Python environment", data.Table[0].DescribeEnvironment()})
		data.Facts = slices.Insert(data.Facts, 0, fact{"Worker class", data.Table[0].DescribeClasses()})
	}
	if data.Name == "" {
		err = workerNotFound(r.name)
	}
	return page{template: "worker", title: "Worker " + data.Name, data: data}, err
}

// readWorker returns nil if the worker has left.
func (d *Dashboard) readWorker(p *workerPage) *statusDraft {
	w := d.loop.Session().Worker(p.Address)
	m := d.loop.Machine()
	if w == nil {
		return nil
	}

	info, _ := m.Worker(p.Address)
	p.Name = w.Name
	p.Facts = workerFacts(w, &info)
	p.Dashboard = proxyLink(w)
	p.Plugin = classWithPage(w)

	p.NProcessing = info.Processing
	p.NInMemory = info.HasWhat
	p.Processing = firstKeys(m.Processing(p.Address))
	p.InMemory = firstKeys(m.HasWhat(p.Address))
	return d.readStatus(time.Now(), nil, 0)
}

func (p *workerPage) addStatus(s *status.Cluster) {
	link := status.WorkerPart(p.Name, p.Address)
	p.Table = slices.DeleteFunc(s.Workers, func(w status.Worker) bool { return w.Address != p.Address })
	p.Reasons = slices.DeleteFunc(s.Reasons, func(r status.Reason) bool { return !slices.Contains(r.Parts, link) })
}

// addHistory fills in the history of all workers with this name, which is available even
// after the worker has left.
func (p *workerPage) addHistory(events []status.Event, prefixes []status.KindHistory) {
	i := slices.IndexFunc(events, func(e status.Event) bool { return e.Address == p.Address })
	if i >= 0 && p.Name == "" {
		p.Name = events[i].Worker
	}

	p.Events = redactEvents(slices.DeleteFunc(events, func(e status.Event) bool { return e.Worker != p.Name }))
	slices.Reverse(p.Events)

	for _, k := range prefixes {
		row := workerPrefixRow{NamedRuns: status.NamedRuns{Name: k.Name}}
		for i := range k.Workers {
			if k.Workers[i].Name == p.Name {
				row.Runs = k.Workers[i].Runs
			} else {
				row.Others.Add(&k.Workers[i].Runs)
			}
		}

		if row.Runs.Count > 0 && len(p.Kinds) < maxPrefixes {
			p.Kinds = append(p.Kinds, row)
		}
	}
}

func workerFacts(w *session.Worker, info *state.WorkerInfo) []fact {
	var resources []string
	for _, name := range slices.Sorted(maps.Keys(info.Resources)) {
		resources = append(resources, fmt.Sprintf("%s %g of %g used", name, info.Used[name], info.Resources[name]))
	}

	return []fact{
		{"Runtimes", strings.Join(info.Runtimes, ", ")},
		{"Host", info.Host},
		{"Process ID", fmt.Sprint(info.Pid)},
		{"Nanny", w.Nanny},
		{"Local directory", info.LocalDirectory},
		{"Joined", timeElement(w.Joined)},
		{"Resources", strings.Join(resources, ", ")},
		{"Total result size", digits.Bytes(info.Nbytes)},
		{"Managed memory", digits.Bytes(info.Memory.Managed)},
		{"Unmanaged memory", digits.Bytes(info.Memory.Unmanaged())},
		{"Spilled to disk", digits.Bytes(info.OnDisk)},
		{"Occupancy", formatSeconds(info.Occupancy) + " of expected work"},
		{"Long-running tasks", fmt.Sprint(info.Seceded)},
	}
}

func (d *Dashboard) workerStacksPage(ctx context.Context, r pageRequest) (page, error) {
	address := r.name
	known := false
	var keys []wire.Key
	err := d.loop.Read(ctx, func() {
		_, known = d.loop.Machine().Worker(address)
		if known {
			keys = d.loop.Machine().Processing(address)
		}
	})
	if err == nil && !known {
		err = workerNotFound(address)
	}
	if err != nil {
		return page{}, err
	}
	return d.stacksPage(ctx, "Call stacks of "+address, keys)
}

func (d *Dashboard) stacksPage(ctx context.Context, title string, keys []wire.Key) (page, error) {
	if len(keys) == 0 {
		return page{template: "stacks", title: title}, nil
	}
	stacks, err := d.requests.CallStacks(ctx, keys)
	return page{template: "stacks", title: title, data: stacks}, err
}
