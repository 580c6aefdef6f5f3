package simulate

import (
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// trace is the history of a simulation: a hash of all lines, plus the most recent lines
// if the settings request them.
type trace struct {
	hash  uint64
	buf   []byte
	lines ring.Ring[string]
}

func newTrace(keep int) trace { return trace{hash: 0xcbf29ce484222325, lines: ring.New[string](keep)} }

// record appends a line to the history, consisting of the node, "<" for received or ">"
// for sent, and the event or message.
func (w *World) record(node, sign string, what any) {
	t := &w.trace
	t.buf = append(append(append(t.buf[:0], node...), sign...), ' ')
	t.buf = appendDescription(t.buf, what)

	h := t.hash ^ uint64(w.now)
	for _, c := range t.buf {
		h = (h ^ uint64(c)) * 0x100000001b3
	}
	t.hash = h

	if w.HistoryLines > 0 {
		t.lines.Add(fmt.Sprintf("%10.3fms  %s", float64(w.now)/float64(time.Millisecond), t.buf))
	}
}

// matching returns the last n lines that mention key. An empty key matches every line
// except periodic events.
func (t *trace) matching(n int, key string) []string {
	var r []string
	for l := range t.lines.All() {
		if mentions(l, key) {
			r = append(r, l)
		}
	}
	return r[max(0, len(r)-n):]
}

// mentions reports whether the line contains the key as a whole word.
func mentions(line, key string) bool {
	if key == "" {
		return !strings.Contains(line, "heartbeat") && !strings.Contains(line, "RunAhead") &&
			!strings.Contains(line, "FindMissing") && !strings.Contains(line, "Tick")
	}

	for {
		i := strings.Index(line, key)
		if i < 0 {
			return false
		}

		line = line[i+len(key):]
		if line == "" || line[0] < '0' || line[0] > '9' {
			return true
		}
	}
}

// Failure describes the first check that failed in a simulation.
type Failure struct {
	Settings Settings
	Event    int64 // number of scheduler events before the failure
	Time     time.Duration
	Key      wire.Key // the affected task, if any
	Message  string
	Lines    []string // the last Settings.HistoryLines lines of history
	Story    []string // history lines that mention the key
	States   []string // state of the key in each machine
}

// Error returns what went wrong and when, along with the command to reproduce it.
func (f *Failure) Error() string {
	s := f.Settings
	return fmt.Sprintf("seed %d, event %d, after %v: %s\nto reproduce: "+
		"go test ./core/scheduler/state/simulate -run TestReplay -v -seed=%d -size=%d,%d,%d,%d,%d -span=%v -every=%d%s", s.Seed, f.Event, f.Time, f.Message,
		s.Seed, s.Workers, s.Clients, s.Graphs, s.Tasks, s.Faults, s.Span, s.CheckEvery, s.Bug.flag())
}

// Report returns the error message followed by the recorded history.
func (f *Failure) Report() string {
	var b strings.Builder
	b.WriteString(f.Error())

	for _, part := range []struct {
		title string
		lines []string
	}{{"the latest events", f.Lines}, {"the history of " + f.Key.String(), f.Story}, {"its state", f.States}} {
		if len(part.lines) > 0 {
			fmt.Fprintf(&b, "\n%s:\n  %s", part.title, strings.Join(part.lines, "\n  "))
		}
	}
	return b.String()
}

// fail records the first failure, which stops the simulation.
func (w *World) fail(k wire.Key, format string, a ...any) {
	if w.failed != nil {
		return
	}

	if w.TracedKey != "" {
		k = w.TracedKey
	}

	f := &Failure{Settings: w.Settings, Event: w.stats.Events, Time: w.now, Key: k, Message: fmt.Sprintf(format, a...)}
	w.failed = f

	if w.HistoryLines > 0 {
		f.Lines = w.trace.matching(60, "")
		if k != "" {
			f.Story = w.trace.matching(200, k.String())
			f.States = w.describeKey(k)
		}
	}
}

// appendDescription appends a short description of an event or message. The description
// feeds the history hash, so it must include everything that affects the state machines.
func appendDescription(b []byte, what any) []byte {
	switch x := what.(type) {
	case string:
		return append(b, x...)
	case state.Event:
		return appendEvent(b, x)
	case wire.Msg:
		return appendMessage(b, x)
	case *workerstate.Done:
		b = appendKeys(append(b, "done"...), x.Key)
		if x.Failure != nil {
			b = append(append(b, " failed: "...), x.Failure.Text...)
		}
		if x.Reschedule {
			b = append(b, " reschedule"...)
		}

		for _, l := range x.Lost {
			b = appendKeys(append(b, " without"...), l.Key)
		}
		return b
	case *workerstate.Gathered:
		b = append(append(b, "gathered from "...), x.Peer...)
		if x.Busy {
			b = append(b, " busy"...)
		}
		if x.Err != nil {
			b = append(append(b, " failed: "...), x.Err.Error()...)
		}

		b = append(appendKeys(b, x.Keys...), " got"...)
		for i := range x.Items {
			b = appendKeys(b, x.Items[i].Key)
		}
		return b
	case *workerstate.Revoked:
		return appendKeys(append(b, "unstarted"...), x.Key)
	case *workerstate.Secede:
		return appendKeys(append(b, "secede"...), x.Key)
	case *workerstate.Rejoin:
		return appendKeys(append(b, "rejoin"...), x.Key)
	case *workerstate.Spilled:
		return appendKeys(append(b, "spilled"...), x.Spill.Key)
	case *workerstate.SpillFailed:
		return appendKeys(append(b, "could not spill"...), x.Spill.Key)
	case *workerstate.Unspilled:
		return appendKeys(append(b, "unspilled"...), x.Key)
	case []workerstate.Lost:
		return appendKeys(append(b, "lost value"...), x[0].Key)
	}

	return fmt.Appendf(b, "%T", what)
}

func appendKeys(b []byte, ks ...wire.Key) []byte {
	for _, k := range ks {
		b = append(b, ' ')
		if s, ok := k.Str(); ok {
			b = append(b, s...)
			continue
		}
		b = append(b, k.String()...)
	}
	return b
}

func appendEvent(b []byte, e state.Event) []byte {
	on := func(worker string, m wire.Msg) []byte {
		return appendMessage(append(append(b, worker...), ": "...), m)
	}

	switch e := e.(type) {
	case state.TaskFinished:
		return on(e.Worker, e.TaskFinished)
	case state.TaskErred:
		return on(e.Worker, e.TaskErred)
	case state.TaskStarted:
		return on(e.Worker, e.TaskStarted)
	case state.Isolated:
		return on(e.Worker, e.Isolated)
	case state.LongRunning:
		return on(e.Worker, e.LongRunning)
	case state.Reschedule:
		return on(e.Worker, e.Reschedule)
	case state.StealResponse:
		return on(e.Worker, e.StealResponse)
	case state.AddKeys:
		return on(e.Worker, e.AddKeys)
	case state.ReleaseWorkerData:
		return on(e.Worker, e.ReleaseWorkerData)
	case state.RequestRefreshWhoHas:
		return on(e.Worker, e.RequestRefreshWhoHas)
	case state.UpdateGraph:
		b = append(append(b, "update-graph of "...), e.Client...)
		for i := range e.Tasks {
			b = appendKeys(b, e.Tasks[i].Key)
		}
		return appendKeys(append(b, " wants"...), e.Keys...)
	case state.ClientDesiresKeys:
		return appendKeys(append(append(b, e.Client...), " desires"...), e.Keys...)
	case state.ClientReleasesKeys:
		return appendKeys(append(append(b, e.Client...), " releases"...), e.Keys...)
	case state.CancelKeys:
		return appendKeys(fmt.Appendf(b, "%s cancels (force %v)", e.Client, e.Force), e.Keys...)
	case state.RetryKeys:
		return appendKeys(append(b, "retries"...), e.Keys...)
	}

	return appendRareEvent(b, e)
}

func appendRareEvent(b []byte, e state.Event) []byte {
	switch e := e.(type) {
	case state.Heartbeat:
		return append(append(b, "heartbeat of "...), e.Address...)
	case state.ReportKey:
		return appendKeys(append(append(b, e.Client...), " asks about"...), e.Key)
	case state.MissingData:
		return appendKeys(append(append(b, e.Worker...), " has not"...), e.Keys...)
	case state.AddWorker:
		b = append(append(b, "add-worker "...), e.Address...)
		for _, h := range e.Held {
			b = appendKeys(b, h.Key)
		}
		return b
	}

	return fmt.Appendf(b, "%T%+v", e, e)
}

func appendMessage(b []byte, m wire.Msg) []byte {
	b = append(b, m.Op()...)

	switch m := m.(type) {
	case *wire.ComputeTask:
		b = fmt.Appendf(appendKeys(b, m.Key), " run %d", m.RunID)
		for _, d := range m.WhoHas {
			b = fmt.Appendf(appendKeys(b, d.Key), "=%v", d.Addresses)
		}
		return b
	case *wire.TaskFinished:
		return fmt.Appendf(appendKeys(b, m.Key), " run %d", m.RunID)
	case *wire.TaskErred:
		return fmt.Appendf(appendKeys(b, m.Key), " run %d: %s", m.RunID, m.ExceptionText)
	case *wire.FreeKeys:
		return appendKeys(b, m.Keys...)
	case *wire.AddKeys:
		return appendKeys(b, m.Keys...)
	case *wire.ReleaseWorkerData:
		return appendKeys(b, m.Key)
	case *wire.TaskStarted:
		return appendKeys(b, m.Key)
	case *wire.Outcome:
		return fmt.Appendf(b, " %v %s", m.Task, m.Status)
	case *wire.LongRunning:
		return appendKeys(b, m.Key)
	case *wire.Reschedule:
		return appendKeys(b, m.Key)
	case *wire.StealRequest:
		return append(append(appendKeys(b, m.Key), ' '), m.StimulusID...)
	case *wire.StealResponse:
		return fmt.Appendf(appendKeys(b, m.Key), " %s %q", m.StimulusID, m.State)
	case *wire.RequestRefreshWhoHas:
		return appendKeys(b, m.Keys...)
	}

	return appendOtherMessage(b, m)
}

func appendOtherMessage(b []byte, m wire.Msg) []byte {
	places := func(ks wire.KeyAddresses) []byte {
		for _, k := range ks {
			b = fmt.Appendf(appendKeys(b, k.Key), "=%v", k.Addresses)
		}
		return b
	}

	switch m := m.(type) {
	case *wire.RefreshWhoHas:
		return places(m.WhoHas)
	case *wire.AcquireReplicas:
		return places(m.WhoHas)
	case *wire.RemoveReplicas:
		return appendKeys(b, m.Keys...)
	case *wire.RemoveWorker:
		return append(append(b, ' '), m.Worker...)
	case *wire.WorkerStatusChange:
		return append(append(b, ' '), m.Status...)
	case *wire.KeyInMemory:
		return fmt.Appendf(appendKeys(b, m.Key), "=%v", m.Workers)
	case *wire.LostData:
		return appendKeys(b, m.Key)
	case *wire.TaskRetried:
		return appendKeys(b, m.Key)
	case *wire.CancelledKeys:
		return append(append(appendKeys(b, m.Keys...), ' '), m.Reason...)
	}

	return b
}
