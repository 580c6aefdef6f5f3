package operators

import (
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

func taskStreamHandlers(s *loopSampler) request.Handlers {
	return request.Handlers{
		"get_task_stream":       func(c *request.Call) (any, error) { return taskStream(c, s) },
		"get_task_stream_index": taskStreamIndex,
	}
}

// taskStream returns finished task runs: up to count runs between start and stop, or all
// runs from start_index on. Times are in Unix seconds, or are strings such as "5 s"
// meaning that long ago. Recording starts with the first request.
func taskStream(c *request.Call, s *loopSampler) (any, error) {
	q, err := readQuery(c)
	if err != nil {
		return nil, err
	}
	if q.none { // a performance report is starting, and it includes the scheduler's profile
		s.Start(c)
		c.Loop.Push(state.StartReport{})
	}

	runs, err := taskRuns(c, q)
	if err != nil {
		return nil, err
	}

	out := make([]any, len(runs))
	for i := range runs {
		out[i] = RunFields(&runs[i])
	}
	return message.NewResponse(out), nil
}

// taskStreamIndex returns the number of runs recorded so far.
func taskStreamIndex(c *request.Call) (any, error) {
	var n int64
	err := c.Change(func(l *loop.Loop) {
		l.Machine().StartTaskStream(c.Options.TaskStreamLength)
		l.Apply(state.StartReport{}) // Go clients start a report this way
		n = l.Machine().TaskStreamTotal()
	})
	return n, err
}

// streamQuery selects runs.
type streamQuery struct {
	first       int64   // index of the first run
	start, stop float64 // Unix seconds; no limit if not positive
	count       int     // no limit if negative
	none        bool    // only start recording
}

func readQuery(c *request.Call) (q streamQuery, err error) {
	q.count = int(c.Float("count", -1))
	if c.Has("start_index") {
		q.first = int64(c.Float("start_index", 0))
		return q, nil
	}

	if q.start, err = timeField(c, "start"); err != nil {
		return q, err
	}
	if q.stop, err = timeField(c, "stop"); err != nil {
		return q, err
	}

	q.none = c.Has("stop") && q.stop <= 0
	return q, nil
}

// timeField reads a time given in Unix seconds or as a duration string meaning that long ago.
func timeField(c *request.Call, name string) (float64, error) {
	if !c.Has(name) {
		return 0, nil
	}

	text := c.Opaque(name)
	if _, isText := text.AsString(); !isText {
		return c.Float(name, 0), nil
	}

	var d wire.Duration
	if _, err := d.UnmarshalMsg(c.Raw(name)); err != nil {
		return 0, message.PythonError("ValueError", "operation %s: field %s: %v; use Unix seconds or a duration before now, "+
			"such as \"5 s\"", c.Operation, name, err)
	}
	return message.UnixNow() - float64(d), nil
}

// taskRuns returns the selected runs, oldest first.
func taskRuns(c *request.Call, q streamQuery) (runs []state.FinishedRun, err error) {
	err = c.Change(func(l *loop.Loop) {
		l.Machine().StartTaskStream(c.Options.TaskStreamLength)
		if !q.none {
			runs = l.Machine().TaskStream(q.first)
		}
	})

	from := 0
	to := len(runs)
	for from < to && q.start > 0 && endTime(&runs[from]) < q.start {
		from++
	}

	for i := from; q.stop > 0 && i < to; i++ {
		if endTime(&runs[i]) >= q.stop {
			to = i
		}
	}

	switch {
	case q.count < 0 || q.count >= to-from:
	case q.start > 0:
		to = from + q.count
	default:
		from = to - q.count
	}

	return runs[from:to], err
}

// endTime returns the time a run finished, in Unix seconds on its worker's clock.
func endTime(r *state.FinishedRun) float64 {
	last := 0.0
	for i := range r.StartStops {
		last = max(last, r.StartStops[i].Stop)
	}

	if last == 0 {
		return message.UnixSeconds(r.At)
	}
	return last
}

// RunFields describes a run using Dask's field names.
func RunFields(r *state.FinishedRun) message.OrderedMap {
	status := "OK"
	if r.Erred {
		status = "error"
	}

	times := make([]any, len(r.StartStops))
	for i, s := range r.StartStops {
		o := message.OrderedMap{{"action", s.Action}, {"start", s.Start}, {"stop", s.Stop}}
		if s.Source != "" {
			o = append(o, message.Entry{"source", s.Source})
		}
		times[i] = o
	}

	fields := message.OrderedMap{
		{"key", r.Key}, {"worker", r.Worker}, {"status", status}, {"nbytes", r.Nbytes}, {"typename", r.Typename},
		{"thread", orNil(&r.Thread)}, {"startstops", times}, {"stimulus_id", r.Stimulus}, {"time", message.UnixSeconds(r.At)},
	}
	if !r.Erred {
		fields = append(fields, message.Entry{"type", orNil(&r.Type)}, message.Entry{"metadata", orNil(&r.Metadata)})
	}
	return fields
}

// orNil returns o, or nil if the value was not sent.
func orNil(o *wire.Opaque) any {
	if o.IsNil() {
		return nil
	}
	return o
}
