package operators

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/dashboard"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/wire"
)

var logHandlers = request.Handlers{
	"get_logs":    schedulerLogs,
	"logs":        schedulerLogs,
	"worker_logs": workerLogs,
	"log_event":   logEvent,
	"events":      events,
}

// WorkerLogs returns the most recent log lines of each worker, newest first, keyed by
// address. Workers that do not respond before the call's context is done are omitted.
func WorkerLogs(c *request.Call) map[string][]string {
	responses, err := callAllWorkers(c, "get_logs", "n", nil)
	if err != nil {
		return nil
	}

	logs := map[string][]string{}
	for _, response := range responses {
		if o, ok := response.Value.(*wire.Opaque); ok {
			lines := []string{}
			for _, line := range readLogLines(*o) {
				lines = append(lines, line.Text)
			}
			logs[response.Name] = lines
		}
	}

	return logs
}

// readLogLines decodes a worker's "get_logs" response, a list of (level, message) pairs.
func readLogLines(o wire.Opaque) (lines []dashboard.LogLine) {
	rows, err := message.Elements(message.Encode(o))
	if err != nil {
		return nil
	}

	for _, row := range rows {
		if pair, err := message.Elements(row); err == nil && len(pair) >= 2 {
			lines = append(lines, dashboard.LogLine{
				Level: message.Text(pair[len(pair)-2]),
				Text:  message.Text(pair[len(pair)-1]),
			})
		}
	}
	return lines
}

// schedulerLogs returns the log lines since the time in the start field, newest first.
func schedulerLogs(c *request.Call) (any, error) {
	out := []any{}
	since := c.Float("start", 0)
	timestamps := c.Bool("timestamps", false)
	for _, line := range c.Log.Newest(int(c.Float("n", 0))) {
		at := message.UnixSeconds(line.Time)
		if at < since {
			break
		}

		if timestamps {
			out = append(out, []any{at, line.Level, line.String()})
		} else {
			out = append(out, []any{line.Level, line.String()})
		}
	}
	return message.NewResponse(out), nil
}

// outputTimeout keeps a nanny that cannot be reached from holding up its worker's log.
const outputTimeout = 3 * time.Second

// lacksOutput reports whether a nanny cannot be asked for its worker's output. Dask's would log an error.
func lacksOutput(nanny request.Target) bool { return !nanny.Go }

// workerLogs collects logs from workers, or the workers' output from their nannies.
func workerLogs(c *request.Call) (any, error) {
	targets, err := c.TargetsFromFields(c.CurrentTargets)
	if err != nil {
		return nil, err
	}

	defer c.CancelOnDisconnect()()

	ctx, cancel := c.WithRequestTimeout(c.Ctx)
	defer cancel()

	fields := []any{"n", c.Opaque("n")}
	if c.Bool("gdask_output", false) {
		targets = slices.DeleteFunc(targets, lacksOutput)
		fields = append(fields, "gdask_output", true)

		ctx, cancel = context.WithTimeout(ctx, outputTimeout)
		defer cancel()
	}

	responses, errs := c.CallAll(ctx, targets, "get_logs", fields...)
	out := message.OrderedMap{}
	for i, t := range targets {
		if errs[i] == nil {
			out = append(out, message.Entry{t.Name, &responses[i]})
		} else if t.Absent {
			out = append(out, message.Entry{t.Name, []any{[]string{"WARNING", errs[i].Error()}}})
		}
	}
	return message.NewResponse(out), nil
}

func logEvent(c *request.Call) (any, error) {
	msg := message.Clone(c.Opaque("msg"))
	var notRecorded error
	err := c.Change(func(l *loop.Loop) {
		l.RecordEventIn(c.Opaque("topic"), msg)
		notRecorded = l.Topics().CheckRecorded(c.Text("topic"))
	})
	return nil, cmp.Or(err, notRecorded)
}

// events returns the recorded events for one topic, or for all topics keyed by name.
func events(c *request.Call) (any, error) {
	topic := c.Text("topic")
	var notRecorded error
	known, err := request.Query(c, func(l *loop.Loop) map[string][]loop.Event {
		notRecorded = l.Topics().CheckRecorded(topic)
		return l.Topics().Events(topic)
	})
	if err != nil {
		return nil, err
	}
	if notRecorded != nil {
		return nil, notRecorded
	}
	if topic != "" {
		return message.NewResponse(listEvents(known[topic])), nil
	}

	all := message.OrderedMap{}
	for _, t := range slices.Sorted(maps.Keys(known)) {
		all = append(all, message.Entry{t, listEvents(known[t])})
	}
	return message.NewResponse(all), nil
}

func listEvents(es []loop.Event) []any {
	out := make([]any, len(es))
	for i := range es {
		o := es[i].Encode()
		out[i] = &o
	}
	return out
}

// callAllWorkers sends the same request to all workers. If a worker fails or does not
// respond, its entry is the error message.
func callAllWorkers(c *request.Call, op string, fields ...any) (message.OrderedMap, error) {
	targets, err := c.CurrentTargets(nil, false)
	if err != nil {
		return nil, err
	}

	ctx, cancel := c.WithRequestTimeout(c.Ctx)
	defer cancel()

	responses, errs := c.CallAll(ctx, targets, op, fields...)
	out := message.OrderedMap{}
	for i, t := range targets {
		if errs[i] == nil {
			o := message.Encode(responses[i])
			out = append(out, message.Entry{t.Name, &o})
			continue
		}
		out = append(out, message.Entry{t.Name, fmt.Sprintf("no response to %s: %v", op, errs[i])})
	}

	return out, nil
}
