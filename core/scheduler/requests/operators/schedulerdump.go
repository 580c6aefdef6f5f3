package operators

import (
	"maps"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/dump"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/wire"
)

// dumpScheduler returns the scheduler's state using Dask's field names.
func (d *dumps) dumpScheduler(c *request.Call, exclude []string) (message.OrderedMap, error) {
	var o message.OrderedMap
	var keys []wire.Key
	var story []state.Transition
	var events map[string][]loop.Event
	var semaphores []coord.SemaphoreStats
	err := c.Change(func(l *loop.Loop) { // copy only what must be consistent; convert it afterward
		o = append(Identity(c.Scheduler, -1).Without("workers"), message.Entry{"status", "running"})
		o = append(o, message.Entry{"transition_counter", int64(l.Machine().Transitions())},
			message.Entry{"workers", dumpWorkers(l, exclude)}, message.Entry{"clients", dumpClients(l)},
			message.Entry{"task_groups", GroupFields(l)},
			message.Entry{"erred_tasks", failureRows(l.Machine().Failures())})

		keys = l.Machine().UnsortedKeys()
		story = l.Machine().Story()
		events = l.Topics().Events("")
		semaphores = l.Session().CoordinationMachine().Semaphores()
	})
	if err != nil {
		return nil, err
	}

	slices.Sort(keys)
	o = append(o, message.Entry{"transition_log", loop.StoryRows(story)},
		message.Entry{"events", dumpEvents(events)}, message.Entry{"logs", logRows(c.Log.Newest(0))})
	o = append(o, message.Entry{"extensions", message.OrderedMap{{"publish", d.datasets()}, {"semaphores", dumpSemaphores(semaphores)}}})

	if !slices.Contains(exclude, "tasks") {
		tasks, err := dumpTasks(c, keys, exclude)
		if err != nil {
			return nil, err
		}
		o = append(o, message.Entry{"tasks", tasks})
	}

	return o.Without(exclude...), nil
}

func dumpSemaphores(all []coord.SemaphoreStats) message.OrderedMap {
	o := make(message.OrderedMap, 0, len(all))
	for _, s := range all {
		o = append(o, message.Entry{s.Name, message.OrderedMap{{"max_leases", s.Max}, {"leases", s.Active}, {"waiting", s.Pending}}})
	}
	return o
}

func dumpTasks(c *request.Call, keys []wire.Key, exclude []string) (message.OrderedMap, error) {
	tasks := make(message.OrderedMap, 0, len(keys))
	err := c.ReadChunks(keys, func(l *loop.Loop, chunk []wire.Key) {
		for _, k := range chunk {
			if t, known := l.Machine().Task(k); known {
				tasks = append(tasks, message.Entry{k.String(), TaskFields(&t).Without(exclude...)})
			}
		}
	})
	return tasks, err
}

// TaskFields describes a task using Dask's field names. It omits the run spec, which is
// opaque to the scheduler.
func TaskFields(t *state.TaskInfo) message.OrderedMap {
	o := message.OrderedMap{
		{"key", t.Key}, {"state", t.State.String()}, {"prefix", t.Prefix}, {"group", t.Group}, {"runtime", t.Runtime}, {"program", t.Program},
		{"priority", []any{t.Priority[0], t.Priority[1], t.Priority[2]}},
		{"dependencies", t.Dependencies}, {"dependents", t.Dependents}, {"waiting_on", t.WaitingOn}, {"waiters", t.Waiters},
		{"who_wants", t.WhoWants}, {"who_has", t.WhoHas}, {"processing_on", t.ProcessingOn}, {"run_id", t.RunID},
		{"nbytes", t.Nbytes}, {"type", t.Typename}, {"retries", t.Retries}, {"suspicious", t.Suspicious},
		{"worker_restrictions", t.Workers}, {"loose_restrictions", t.AllowOther}, {"resource_restrictions", SortedMap(t.Resources)},
		{"actor", t.Actor}, {"annotations", &t.Annotations}, {"pure_data", t.PureData}, {"long_running", t.LongRunning},
	}

	if t.State == state.Erred {
		o = append(o, message.Entry{"exception_blame", t.Blame}, message.Entry{"exception_text", t.ExceptionText},
			message.Entry{"traceback_text", t.TracebackText}, message.Entry{"erred_on", t.ErredOn})
	}
	return o
}

// SortedMap returns the entries of m sorted by key.
func SortedMap(m map[string]float64) message.OrderedMap {
	o := message.OrderedMap{}
	for _, name := range slices.Sorted(maps.Keys(m)) {
		o = append(o, message.Entry{name, m[name]})
	}
	return o
}

// dumpWorkers returns the scheduler's view of the workers.
func dumpWorkers(l *loop.Loop, exclude []string) message.OrderedMap {
	out := message.OrderedMap{}
	for _, w := range l.Session().ListWorkers() {
		n, _ := l.Machine().Worker(w.Address)
		o := w.Identity()
		if len(w.Metrics.Raw) > 0 {
			o = append(o.Without("metrics"), message.Entry{"metrics", readableValue(w.Metrics.Raw)})
		}

		o = append(o, message.Entry{"address", w.Address},
			message.Entry{"processing", keyList(l.Machine().Processing(w.Address))},
			message.Entry{"has_what", keyList(l.Machine().HasWhat(w.Address))},
			message.Entry{"nbytes", n.Nbytes}, message.Entry{"occupancy", n.Occupancy},
			message.Entry{"used_resources", SortedMap(n.Used)}, message.Entry{"server_id", n.ServerID},
			message.Entry{"pid", n.Pid})
		out = append(out, message.Entry{w.Address, o.Without(exclude...)})
	}

	return out
}

// readableValue converts all map keys to strings, the only key type that dump readers accept.
func readableValue(raw []byte) any {
	v, err := dump.Decode(raw)
	if err != nil {
		return nil
	}

	o, err := wire.OpaqueOf(v)
	if err != nil {
		return nil
	}
	return &o
}

// keyList is a list of keys that is converted to strings only when the response is
// encoded, off the loop.
type keyList []wire.Key

// MarshalMsg implements msgp.Marshaler.
func (l keyList) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendArrayHeader(b, uint32(len(l)))
	for _, k := range l {
		b = msgp.AppendString(b, k.String())
	}
	return b, nil
}

func dumpClients(l *loop.Loop) message.OrderedMap {
	out := message.OrderedMap{}
	for _, c := range l.Machine().Clients() {
		out = append(out, message.Entry{c.ID, message.OrderedMap{
			{"client_key", c.ID}, {"since", message.UnixSeconds(c.Since)}, {"wants_what", keyList(l.Machine().Wants(c.ID))},
		}})
	}
	return out
}

// ShownStates lists the task states that are counted in dumps.
var ShownStates = [...]state.State{
	state.Released, state.Waiting, state.Queued, state.NoWorker, state.Processing, state.Memory, state.Erred,
}

// GroupFields describes the task groups using Dask's field names.
func GroupFields(l *loop.Loop) message.OrderedMap {
	out := message.OrderedMap{}
	for _, g := range l.Machine().Groups() {
		states := message.OrderedMap{}
		for _, s := range ShownStates {
			states = append(states, message.Entry{s.String(), g.Counts[s]})
		}

		out = append(out, message.Entry{g.Name, message.OrderedMap{
			{"name", g.Name}, {"prefix", g.Prefix}, {"states", states}, {"nbytes_total", g.Nbytes},
			{"duration", g.Duration.Seconds()}, {"start", g.Start}, {"stop", g.Stop},
		}})
	}
	return out
}

// dumpEvents returns the recorded events, omitting binary data.
func dumpEvents(events map[string][]loop.Event) message.OrderedMap {
	out := message.OrderedMap{}
	for _, t := range slices.Sorted(maps.Keys(events)) {
		rows := []any{}
		for _, e := range events[t] {
			var msg any = "<binary>"
			if len(e.Message.Frames) == 0 && len(e.Message.Raw) > 0 {
				msg = readableValue(e.Message.Raw)
			}
			rows = append(rows, []any{message.UnixSeconds(e.Time), msg})
		}
		out = append(out, message.Entry{t, rows})
	}
	return out
}

// failureRows describes the most recent task failures using Dask's field names, newest first.
func failureRows(fs []state.FailedTask) []any {
	rows := make([]any, len(fs))
	for i, f := range fs {
		rows[i] = message.OrderedMap{
			{"key", f.Key}, {"timestamp", message.UnixSeconds(f.At)}, {"erred_on", f.ErredOn},
			{"exception_text", f.ExceptionText}, {"traceback_text", f.TracebackText},
		}
	}
	return rows
}

func logRows(lines []logs.Line) []any {
	rows := make([]any, len(lines))
	for i, line := range lines {
		rows[i] = []any{line.Level, line.String()}
	}
	return rows
}
