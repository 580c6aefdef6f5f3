package tasks

import (
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

var stateHandlers = request.Handlers{
	"get_task_status":        request.WithKeys(taskStatus),
	"get_task_prefix_states": request.Find(prefixStates),
	"processing":             request.PerWorker(processing),
	"start_task_metadata":    startMetadata,
	"stop_task_metadata":     stopMetadata,
}

// taskStatus returns the state of each key, or None for unknown keys.
func taskStatus(c *request.Call, keys []wire.Key) (any, error) {
	out := make(message.KeyMap, 0, len(keys))
	err := c.ReadChunks(keys, func(l *loop.Loop, chunk []wire.Key) {
		for _, k := range chunk {
			var name any
			if s, known := l.Machine().State(k); known {
				name = s.String()
			}
			out = append(out, message.KeyEntry{k, name})
		}
	})
	return message.NewResponse(out), err
}

// prefixStates returns the number of tasks in each state per task prefix, omitting
// prefixes with no such tasks.
func prefixStates(l *loop.Loop) any {
	out := message.OrderedMap{}
	for _, p := range l.Machine().Prefixes() {
		counts := message.OrderedMap{}
		n := 0
		for _, s := range []state.State{state.Memory, state.Erred, state.Released, state.Processing, state.Waiting} {
			counts = append(counts, message.Entry{s.String(), p.Counts[s]})
			n += p.Counts[s]
		}

		if n > 0 {
			out = append(out, message.Entry{p.Name, counts})
		}
	}
	return out
}

// processing returns the unfinished tasks assigned to a worker.
func processing(l *loop.Loop, w *session.Worker) any { return l.Machine().Processing(w.Address) }

// startMetadata starts recording the final state of subsequently submitted tasks, along
// with any metadata that worker plugins attach to them.
func startMetadata(c *request.Call) (any, error) {
	if !c.Has("name") {
		return nil, message.PythonError("TypeError", "start_task_metadata: missing name field")
	}
	name := c.Text("name")
	return nil, c.Change(func(l *loop.Loop) { l.Machine().CollectTasks(name) })
}

// stopMetadata stops the recording and responds with the metadata and state of each
// finished task.
func stopMetadata(c *request.Call) (any, error) {
	name := c.Text("name")
	var finished []state.FinishedTask
	var known bool
	err := c.Change(func(l *loop.Loop) { finished, known = l.Machine().StopCollectingTasks(name) })
	if err != nil {
		return nil, err
	}
	if !known {
		return nil, message.PythonError("ValueError", "stop_task_metadata: no recording named %q was started", name)
	}

	metadata := make(message.KeyMap, len(finished))
	states := make(message.KeyMap, len(finished))
	for i := range finished {
		f := &finished[i]
		var attached any // None if empty, as in Dask
		if message.HasEntries(f.Metadata) {
			attached = &f.Metadata
		}
		metadata[i] = message.KeyEntry{f.Key, attached}
		states[i] = message.KeyEntry{f.Key, f.State.String()}
	}

	return message.NewResponse(message.OrderedMap{{"metadata", metadata}, {"state", states}}), nil
}
