package dashboard

import (
	"context"
	"fmt"
	"html/template"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/diagnosis"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/dump"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// A report's task stream shows the latest maxReportRuns runs. The static fallback for
// browsers without JavaScript shows maxDrawnRuns.
const (
	maxReportRuns = 20_000
	maxDrawnRuns  = 1000
)

// reportPage is the template data for the performance report.
type reportPage struct {
	Go, Code                  string
	From, To                  time.Time
	Runs                      status.Runs
	Memory                    int64
	Snapshot                  *snapshot
	Drawing                   taskStreamPlot
	Errors                    []status.ErrorGroup
	Profile, SchedulerProfile profileParts
	Bandwidth                 []fact
	Lines                     []LogLine
	Style                     template.CSS
	Script                    template.JS
}

// Duration returns the length of the period that the report covers.
func (p *reportPage) Duration() time.Duration { return p.To.Sub(p.From).Round(time.Millisecond) }

// PerformanceReport returns an HTML report of all activity since the given time, with the
// diagnosis, charts and tables of the status page. The report is self-contained, so it
// can be saved to a file. The code argument is the source code that was measured and may
// be empty.
func (d *Dashboard) PerformanceReport(ctx context.Context, since time.Time, code string) (string, error) {
	data := reportPage{Go: runtime.Version(), Code: code, From: since, Lines: d.logLines(since)}
	if err := d.readReport(ctx, &data); err != nil {
		return "", err
	}

	tasks, err := d.requests.Profile(ctx, ProfileQuery{Start: since})
	if err != nil {
		return "", err
	}

	scheduler, err := d.requests.Profile(ctx, ProfileQuery{Scheduler: true, Start: since})
	if err != nil {
		return "", err
	}

	data.Profile = newProfileParts(tasks, noTaskSamples, d.sentCode(ctx))
	data.SchedulerProfile = newProfileParts(scheduler, noSchedulerSamples, nil)
	if err := d.colorProfile(ctx, data.Profile.Calls, ""); err != nil {
		return "", err
	}

	style, _ := web.ReadFile("web/assets/dashboard.css") // embedded, so cannot fail
	script, _ := web.ReadFile("web/assets/dashboard.js")
	data.Style = template.CSS(style)  //nolint:gosec // our own embedded files
	data.Script = template.JS(script) //nolint:gosec // our own embedded files

	html, err := d.render("report", &data)
	if err != nil {
		return "", fmt.Errorf("performance report: %w", err)
	}
	return string(html), nil
}

func (d *Dashboard) readReport(ctx context.Context, p *reportPage) error {
	recorded, err := d.requests.TaskRuns(ctx, p.From)
	if err != nil {
		return err
	}

	var steps []history.Step
	var memory []history.MemoryStep
	var runs streamRuns
	var draft *statusDraft
	var prefixes history.PrefixRuns
	err = d.loop.Read(ctx, func() {
		m := d.loop.Machine()
		p.To = time.Now()
		steps = m.Timeline(p.From, p.To)
		memory, _ = m.History().MemorySteps(p.From.Unix(), p.To.Unix()+1)

		draft = d.readStatus(p.To, steps, maxSnapshotPrefixes)
		draft.diagnosis = diagnosis.Since(m, p.From, p.To)
		draft.before = nil
		draft.after = nil
		draft.cluster.Events = m.History().Events(p.From)

		p.Errors = redactErrors(m.History().Errors(p.From))
		p.Bandwidth = bandwidths(d.loop)
		prefixes = m.History().PrefixRuns(p.From)
		runs.read(m, 0, history.StreamLength, p.To)
		d.limitRuns(&runs, p.From, recorded)
	})
	if err != nil {
		return err
	}

	s := d.finishStatus(ctx, draft)
	s.Reasons = status.Condense(s.Reasons)
	p.Runs = limitPrefixes(s, prefixes.ByPrefix())
	for i := range s.Workers {
		p.Memory += s.Workers[i].MemoryLimit
	}

	p.Snapshot = &snapshot{
		Cluster: s,
		Chart:   newThreadChart(steps, s.Prefixes, p.To.Add(time.Minute)),
		Stream:  runs.describe(),
	}
	p.Snapshot.Memory = newMemoryChart(memory)

	finished := p.Snapshot.Stream.Runs
	p.Drawing = newTaskStreamPlot(finished[max(len(finished)-maxDrawnRuns, 0):])
	return nil
}

// limitPrefixes restricts each task prefix's runs to the report's period and drops
// prefixes that were inactive in it. It returns the total over all prefixes.
func limitPrefixes(s *status.Cluster, prefixes []status.KindHistory) (sum status.Runs) {
	runs := map[string]status.Runs{}
	for i := range prefixes {
		runs[prefixes[i].Name] = prefixes[i].Runs
		sum.Add(&prefixes[i].Runs)
	}

	for i := range s.Prefixes {
		p := &s.Prefixes[i]
		p.Runs = runs[p.Name]
		p.Finished = p.Runs.Count - p.Runs.Failed
		p.Progress.Done = int(p.Finished)
		p.Progress.Erred = p.Tasks["erred"]
		p.Progress.Tasks = p.Progress.Done + p.Progress.Erred + p.Tasks.Unfinished()
	}

	s.Prefixes = slices.DeleteFunc(s.Prefixes, func(p status.Prefix) bool {
		return p.Runs.Count == 0 && p.Tasks.Unfinished() == 0
	})
	return sum
}

// limitRuns keeps only the runs since the given time. It uses the runs recorded for the
// report if there are more of them than the history retained.
func (d *Dashboard) limitRuns(s *streamRuns, since time.Time, recorded []state.FinishedRun) {
	s.finished = slices.DeleteFunc(s.finished, func(r history.StreamRun) bool { return r.Compute[1] < unixSeconds(since) })
	if len(recorded) <= len(s.finished) {
		return
	}

	s.finished = nil
	for i := max(len(recorded)-maxReportRuns, 0); i < len(recorded); i++ {
		r := &recorded[i]
		w := &history.Worker{Name: d.workerPart(r.Worker).Text, Address: r.Worker}
		run := &history.Run{Key: r.Key, Prefix: history.PrefixName(r.Key.Prefix()), Phases: r.StartStops, Failed: r.Erred}
		s.finished = append(s.finished, history.NewStreamRun(r.At, w, run))
	}
	s.readColors(d.loop.Machine())
}

// bandwidths returns transfer rates: the cluster average, the rate to each worker, and
// each worker's own measurements by sender and result type.
func bandwidths(l *loop.Loop) []fact {
	perSecond := func(bytes float64) string { return digits.Bytes(int64(bytes)) + "/s" }
	facts := []fact{{"all workers", perSecond(l.Machine().Bandwidth())}}
	workers := workersByName(l)
	if len(workers) > maxListedWorkers {
		facts = append(facts, fact{"listed below", fmt.Sprintf("the first %d of %d workers", maxListedWorkers, len(workers))})
		workers = workers[:maxListedWorkers]
	}

	for _, w := range workers {
		if w.Metrics.Bandwidth >= 1 {
			facts = append(facts, fact{"to worker " + w.Name, perSecond(w.Metrics.Bandwidth)})
		}

		field, _ := wire.Opaque{Raw: w.Metrics.Raw}.Field("bandwidth")
		decoded, err := dump.Decode(field.Raw)
		if err != nil {
			continue // other Dask versions may use a different format
		}

		measured, _ := decoded.(map[string]any)
		for _, group := range []struct{ field, label string }{{"workers", "from"}, {"types", "type"}} {
			rates, _ := measured[group.field].(map[string]any)
			for _, name := range slices.Sorted(maps.Keys(rates)) {
				if rate, ok := rates[name].(float64); ok {
					facts = append(facts, fact{fmt.Sprintf("to worker %s, %s %s", w.Name, group.label, name), perSecond(rate)})
				}
			}
		}
	}

	return facts
}
