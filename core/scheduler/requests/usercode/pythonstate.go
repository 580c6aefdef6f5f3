package usercode

import (
	"maps"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/operators"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// stateHandlers return parts of the scheduler's state, from which the gdask_graph package
// builds Dask objects. The last few make changes that clients would make through their
// streams.
var stateHandlers = request.Handlers{
	"state_keys":           request.Find(stateKeys),
	"state_tasks":          request.WithKeys(stateTasks),
	"state_details":        request.WithKeys(stateDetails),
	"state_workers":        request.Find(stateWorkers),
	"state_clients":        request.Find(stateClients),
	"state_groups":         request.Find(stateGroups),
	"state_summary":        stateSummary,
	"state_computations":   request.Find(stateComputations),
	"client_releases_keys": request.WithKeys(clientReleasesKeys),
	"cancel_keys":          request.WithKeys(cancelKeys),
	"close_worker":         closeWorker,
}

// stateKeys returns the keys of all tasks.
func stateKeys(l *loop.Loop) any { return keyRows(l.Machine().UnsortedKeys()) }

// keyRows is a list of keys that, unlike []wire.Key, is encoded as a list rather than a set.
type keyRows []wire.Key

// MarshalMsg implements msgp.Marshaler.
func (l keyRows) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendArrayHeader(b, uint32(len(l)))
	for _, k := range l {
		b = append(b, k...)
	}
	return b, nil
}

// stateTasks returns the main fields of the tasks in the keys field, and of up to limit
// of their transitive dependencies.
func stateTasks(c *request.Call, keys []wire.Key) (any, error) {
	limit := len(keys) + max(int(c.Float("limit", 0)), 0)
	seen := make(map[wire.Key]struct{}, len(keys))
	for _, k := range keys {
		seen[k] = struct{}{}
	}

	rows := taskRows{}
	for next := 0; next < len(keys); {
		err := c.Read(func(l *loop.Loop) {
			// A chunk includes the dependencies that it discovers, so that a small graph is read at one instant.
			for end := next + request.Chunk; next < min(end, len(keys)); next++ {
				t, known := l.Machine().TaskSummary(keys[next])
				if !known {
					continue
				}
				rows = append(rows, t)

				for _, d := range t.Dependencies {
					if _, known := seen[d]; !known && len(keys) < limit {
						seen[d] = struct{}{}
						keys = append(keys, d)
					}
				}
			}
		})
		if err != nil {
			return nil, err
		}
	}

	return message.NewResponse(rows), nil
}

// taskRows encodes each task compactly as a list of fields, since there may be very many.
type taskRows []state.TaskSummary

// MarshalMsg implements msgp.Marshaler.
func (l taskRows) MarshalMsg(b []byte) (_ []byte, err error) {
	b = msgp.AppendArrayHeader(b, uint32(len(l)))

	for i := range l {
		t := &l[i]
		b = append(msgp.AppendArrayHeader(b, 6), t.Key...)
		b = msgp.AppendString(b, t.State.String())

		if b, err = keyRows(t.Dependencies).MarshalMsg(b); err != nil {
			return b, err
		}
		if b, err = wire.AppendValue(b, t.WhoHas); err != nil {
			return b, err
		}
		b = msgp.AppendInt64(msgp.AppendString(b, t.ProcessingOn), t.Nbytes)
	}

	return b, nil
}

// stateDetails returns the task fields that stateTasks omits.
func stateDetails(c *request.Call, keys []wire.Key) (any, error) {
	out := message.KeyMap{}
	err := c.ReadChunks(keys, func(l *loop.Loop, chunk []wire.Key) {
		for _, k := range chunk {
			if t, known := l.Machine().Task(k); known {
				out = append(out, message.KeyEntry{Key: t.Key, Value: detailFields(&t)})
			}
		}
	})
	return message.NewResponse(out), err
}

// detailFields describes a task using Dask's field names, with keys in a form that can be
// looked up.
func detailFields(t *state.TaskInfo) message.OrderedMap {
	var blame any
	if t.Blame != "" {
		blame = t.Blame
	}

	o := operators.TaskFields(t).Without("key", "state", "prefix", "dependencies", "dependents", "waiting_on", "waiters",
		"exception_blame", "exception_text", "traceback_text", "erred_on")
	return append(o, message.Entry{"dependents", keyRows(t.Dependents)},
		message.Entry{"waiting_on", keyRows(t.WaitingOn)}, message.Entry{"waiters", keyRows(t.Waiters)},
		message.Entry{"exception_blame", blame}, message.Entry{"exception", &t.Exception},
		message.Entry{"traceback", &t.Traceback},
		message.Entry{"exception_text", t.ExceptionText},
		message.Entry{"traceback_text", t.TracebackText}, message.Entry{"erred_on", t.ErredOn})
}

// viewFields describes a task with the fields of both stateTasks and stateDetails, and its group as stateGroups does.
func viewFields(t *state.TaskView) message.OrderedMap {
	g := t.GroupInfo
	states := message.OrderedMap{}
	for s, count := range g.Counts {
		if count > 0 {
			states = append(states, message.Entry{state.State(s).String(), count})
		}
	}

	group := message.OrderedMap{
		{"states", states}, {"nbytes_total", g.Nbytes}, {"duration", g.Duration.Seconds()}, {"start", g.Start}, {"stop", g.Stop},
	}
	return append(detailFields(&t.TaskInfo), message.Entry{"key", t.Key}, message.Entry{"state", t.State.String()},
		message.Entry{"dependencies", keyRows(t.Dependencies)}, message.Entry{"group_statistics", group})
}

// stateWorkers returns all workers by address, without their tasks.
func stateWorkers(l *loop.Loop) any {
	out := message.OrderedMap{}
	for _, w := range l.Session().ListWorkers() {
		n, _ := l.Machine().Worker(w.Address)
		o := w.Identity()
		if len(w.Metrics.Raw) > 0 {
			o = append(o.Without("metrics"), message.Entry{"metrics", &wire.Opaque{Raw: w.Metrics.Raw}})
		}

		versions := w.Registration.Versions
		out = append(out, message.Entry{w.Address, append(o, message.Entry{"nbytes", n.Nbytes},
			message.Entry{"occupancy", n.Occupancy},
			message.Entry{"used_resources", operators.SortedMap(n.Used)},
			message.Entry{"server_id", n.ServerID}, message.Entry{"pid", n.Pid},
			message.Entry{"versions", &versions}, message.Entry{"unmanaged_old", n.Memory.UnmanagedOld},
			message.Entry{"executing", executing(l, &n)})})
	}

	return out
}

// executing returns the tasks that a worker was running at its last heartbeat, with their
// elapsed seconds. Tasks that have since been forgotten are omitted.
func executing(l *loop.Loop, w *state.WorkerInfo) message.KeyMap {
	running := message.KeyMap{}
	for _, t := range w.Executing {
		if _, known := l.Machine().State(t.Key); known {
			running = append(running, message.KeyEntry{Key: t.Key, Value: t.Seconds})
		}
	}
	return running
}

// stateClients returns all clients and the keys they want.
func stateClients(l *loop.Loop) any {
	out := message.OrderedMap{}
	for _, i := range l.Machine().Clients() {
		out = append(out, message.Entry{i.ID, message.OrderedMap{{"since", message.UnixSeconds(i.Since)}, {"wants_what", keyRows(l.Machine().Wants(i.ID))}}})
	}
	return out
}

// stateGroups returns statistics for all task groups and task prefixes.
func stateGroups(l *loop.Loop) any {
	var groups, prefixes message.OrderedMap
	groups = operators.GroupFields(l)

	for _, p := range l.Machine().Prefixes() {
		entered := message.OrderedMap{}
		for _, s := range operators.ShownStates {
			entered = append(entered, message.Entry{s.String(), p.Entered[s]})
		}

		prefixes = append(prefixes, message.Entry{p.Name, message.OrderedMap{
			{"duration_average", p.MeanDuration.Seconds()}, {"max_exec_time", p.MaxDuration.Seconds()}, {"suspicious", p.Suspicious},
			{"state_counts", entered}, {"compute", p.ComputeTotal.Seconds()}, {"transfer", p.TransferTotal.Seconds()},
		}})
	}
	return message.OrderedMap{{"groups", groups}, {"prefixes", prefixes}}
}

// stateComputations returns the computations of Python clients, oldest first.
func stateComputations(l *loop.Loop) any {
	rows := []any{}
	for x := range l.Computations() {
		rows = append(rows, message.OrderedMap{
			{"start", message.UnixSeconds(x.Start)}, {"groups", slices.Sorted(maps.Keys(x.Groups))},
			{"code", opaqueValues(x.Code)}, {"annotations", opaqueValues(x.Annotations)},
		})
	}
	return rows
}

func opaqueValues(all []wire.Opaque) []any {
	values := make([]any, len(all))
	for i, o := range all {
		values[i] = &o
	}
	return values
}

// stateSummary returns scheduler-wide counters and sets.
func stateSummary(c *request.Call) (any, error) {
	var o message.OrderedMap
	err := c.Read(func(l *loop.Loop) {
		m := l.Machine()
		counts := m.Counts()
		o = append(operators.Identity(c.Scheduler, 0).Without("workers"), message.Entry{"n_tasks", counts.Total()},
			message.Entry{"total_occupancy", m.TotalOccupancy()},
			message.Entry{"bandwidth", m.Bandwidth()}, message.Entry{"transition_counter", int64(m.Transitions())},
			message.Entry{"idle", m.Idle()}, message.Entry{"saturated", m.Saturated()},
			message.Entry{"idle_since", l.Session().IdleSince()},
			message.Entry{"allowed_failures", c.Options.State.AllowedFailures},
			message.Entry{"idle_timeout", secondsOrNone(c.Options.IdleTimeout)},
			message.Entry{"worker_ttl", secondsOrNone(c.Options.State.WorkerTTL)})
	})
	return message.NewResponse(o), err
}

// secondsOrNone returns a limit in Dask's format: seconds, or None if there is no limit.
func secondsOrNone(limit time.Duration) any {
	if limit == 0 {
		return nil
	}
	return limit.Seconds()
}

// clientReleasesKeys releases a client's interest in the given results.
func clientReleasesKeys(c *request.Call, keys []wire.Key) (any, error) {
	return nil, c.Apply(state.ClientReleasesKeys{Client: c.Text("client"), Keys: keys})
}

// cancelKeys cancels tasks for one client, or for all clients if force is set.
func cancelKeys(c *request.Call, keys []wire.Key) (any, error) {
	return nil, c.Change(func(l *loop.Loop) {
		l.Apply(state.CancelKeys{
			Client: c.Text("client"),
			Keys:   keys,
			Force:  c.Bool("force", false),
			Reason: c.Text("reason"),
			Msg:    c.Text("msg"),
		})
	})
}

// closeWorker closes a worker permanently, without moving its results.
func closeWorker(c *request.Call) (any, error) {
	name := c.Text("worker")
	known := false
	err := c.Change(func(l *loop.Loop) {
		for _, w := range l.Session().FindWorkers([]string{name}) {
			known = true
			l.CloseWorker(w, true, true)
		}
	})
	if err == nil && !known {
		err = message.PythonError("KeyError", "there is no worker %s", name)
	}
	return nil, err
}
