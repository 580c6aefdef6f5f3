package dashboard

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

// ago returns the current time minus last, or the zero time if last is 0.
func ago(last time.Duration) time.Time {
	if last <= 0 {
		return time.Time{}
	}
	return time.Now().Add(-last)
}

// History returns the cluster's history for the period last, or all of it if last is 0.
func (d *Dashboard) History(ctx context.Context, last time.Duration) (*status.History, error) {
	h := &status.History{Since: d.options.Started}
	since := ago(last)

	var runs history.PrefixRuns
	err := d.loop.Read(ctx, func() {
		all := d.loop.Machine().History()
		if start := all.Start(); !start.IsZero() && start.Before(h.Since) {
			h.Since = start
		}
		runs = all.PrefixRuns(since)
		h.Minutes = all.Minutes(since)
		h.Events = all.Events(since)
	})

	if since.After(h.Since) {
		h.Since = since
	}

	h.Kinds = runs.ByPrefix()
	redactEvents(h.Events)
	return h, err
}

// redactEvents removes secrets, which can appear in a worker's final output.
func redactEvents(events []status.Event) []status.Event {
	for i := range events {
		events[i].Text = secrets.RedactText(events[i].Text)
	}
	return events
}

// Errors returns the groups of identical failures that occurred within the period last,
// or all groups if last is 0.
func (d *Dashboard) Errors(ctx context.Context, last time.Duration) (*status.Errors, error) {
	e := new(status.Errors)
	err := d.loop.Read(ctx, func() { e.Groups = d.loop.Machine().History().Errors(ago(last)) })
	redactErrors(e.Groups)
	return e, err
}

func redactErrors(groups []status.ErrorGroup) []status.ErrorGroup {
	for i := range groups {
		g := &groups[i]
		g.Error = secrets.RedactText(g.Error)
		g.Traceback = secrets.RedactText(g.Traceback)
		for j := range g.Latest {
			g.Latest[j].Message = secrets.RedactText(g.Latest[j].Message)
		}
	}
	return groups
}

// sinceLast serves the result of read for the period given in the query, such as ?last=10m.
func sinceLast[T any](read func(context.Context, time.Duration) (T, error)) jsonFunc {
	return func(ctx context.Context, r *http.Request) (any, error) {
		text := r.URL.Query().Get("last")
		if text == "" {
			return read(ctx, 0)
		}

		last, err := units.ParseDuration(text)
		if err != nil || last < 0 {
			return nil, &badRequestError{"invalid last parameter " + text +
				": use a duration such as 10m, or omit it for the full history"}
		}
		return read(ctx, last)
	}
}

func (d *Dashboard) eventsPage(ctx context.Context, r pageRequest) (page, error) {
	var events []status.Event
	err := d.loop.Read(ctx, func() { events = d.loop.Machine().History().Events(time.Time{}) })
	title := "Events"
	switch r.query.Get("type") {
	case "deaths":
		title = "Crashes"
		events = slices.DeleteFunc(events, func(e status.Event) bool { return !isUnplanned(&e) })
	case "changes":
		title = "Cluster changes"
		events = slices.DeleteFunc(events, func(e status.Event) bool { return e.By == "" })
	}

	slices.Reverse(events)
	return page{template: "events", title: title, data: redactEvents(events)}, err
}
