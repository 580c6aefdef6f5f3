package engine

import (
	"context"
	"fmt"
	"maps"
	"os"
	"runtime"
	"runtime/debug"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

// versions returns version information about the host and the program.
func versions() map[string]any {
	host, _ := os.Hostname() // informational only
	packages := map[string]any{"go": runtime.Version()}
	if info, ok := debug.ReadBuildInfo(); ok {
		packages["program"] = info.Main.Path + " " + info.Main.Version
	}

	return map[string]any{
		"host":     map[string]any{"OS": runtime.GOOS, "machine": runtime.GOARCH, "host": host},
		"packages": packages,
	}
}

// keysField returns the keys in the named request field, or nil if it is absent.
func keysField(request wire.Opaque, name string) ([]wire.Key, error) {
	field, ok := request.Field(name)
	if !ok || field.IsNil() {
		return nil, nil
	}

	var set wire.KeySet
	if _, err := set.UnmarshalMsg(field.Raw); err != nil {
		return nil, fmt.Errorf("invalid %s field: %w", name, err)
	}
	return set, nil
}

// story handles get_story, which returns the transitions of the requested tasks.
func (w *Worker) story(request wire.Opaque) (any, error) {
	keys, err := keysField(request, "keys_or_stimuli")
	if err != nil {
		return nil, fmt.Errorf("worker: get_story: %w", err)
	}
	if len(keys) == 0 {
		return []any{}, nil
	}

	var transitions []state.Transition
	w.inbox.Do(func(s *taskState) { transitions = s.machine.Story(keys...) })
	return storyRows(transitions), nil
}

// storyRows converts transitions to the format used by Dask workers: key, start state,
// requested state, final state, follow-up transitions, stimulus and time.
func storyRows(transitions []state.Transition) []any {
	rows := make([]any, len(transitions))
	for i := range transitions {
		t := &transitions[i]
		to := t.To.String()
		seconds := float64(t.At) / 1e9
		rows[i] = []any{t.Key, t.From.String(), to, to, map[string]any{}, t.Stimulus, seconds}
	}
	return rows
}

// runningKeys handles wire.RunningOp. Unlike call_stack, it needs no response from a process whose GIL may be held.
func (w *Worker) runningKeys() (keys wire.KeySet) {
	w.inbox.Do(func(s *taskState) {
		s.machine.ReportAbandonedNow() // `gdask interrupt --cancelled` finds only reported runs
		s.machine.Each(func(t *state.Task) {
			if t.Running() {
				keys = append(keys, t.Key)
			}
		})
	})
	return keys
}

// callStacks returns the call stacks of tasks running in this process and in program hosts.
func (w *Worker) callStacks(request wire.Opaque) (any, error) {
	local, err := exec.HandleCallStack(request, w.executor)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(w.ctx, callStackTimeout)
	defer cancel()

	total, entries, err := msgp.ReadMapHeaderBytes(local.Raw)
	if err != nil {
		return nil, err
	}
	entries = slices.Clip(entries)

	for _, reply := range w.programs.RequestAll(ctx, programhost.OpCallStack, request) {
		n, stacks, err := msgp.ReadMapHeaderBytes(reply.Body.Raw)
		if reply.Err != nil || err != nil {
			w.logs.Debug("failed to get call stacks from program host", "program", reply.Program, "error", reply.Err)
			continue
		}
		total += n
		entries = append(entries, stacks...)
	}

	return wire.Opaque{Raw: append(msgp.AppendMapHeader(nil, total), entries...)}, nil
}

// dumpState handles dump_state. It returns the worker's entire state except values, run
// specs and the fields listed in the request's exclude field.
func (w *Worker) dumpState(request wire.Opaque) (any, error) {
	exclude, err := excludeField(request)
	if err != nil {
		return nil, fmt.Errorf("worker: dump_state: %w", err)
	}

	dump := w.identity()
	dump["versions"] = versions()
	dump["runtimes"] = w.settings.Runtimes.Names()
	dump["logs"] = w.logs.Reply(wire.Opaque{})
	w.python.addToDump(dump)

	var tasks []taskDump
	var log []state.Transition
	w.inbox.Do(func(s *taskState) { // only copy here; encoding is slow and would block tasks
		tasks = dumpTasks(s.machine)
		log = s.machine.Story()
		dump["stats"] = statsMap(s.machine.Stats())
	})
	dump["log"] = storyRows(log)

	dump["tasks"], err = encodeTasks(tasks, exclude)
	if err != nil {
		return nil, fmt.Errorf("worker: dump_state: %w", err)
	}

	for _, name := range exclude {
		delete(dump, name)
	}

	return dump, nil
}

// taskStates handles programhost.OpTasks.
func (w *Worker) taskStates(request wire.Opaque) (wire.Opaque, error) {
	rows := []any{}
	add := func(t *state.Task) {
		resources := maps.Clone(map[string]float64(t.Needs))
		delete(resources, wire.ThreadsResource)
		delete(resources, wire.MemoryResource)

		row := []any{t.Key, t.State.String(), t.Nbytes, nil, resources}
		if t.Msg != nil {
			row[3] = []float64(t.Msg.Priority)
		}
		rows = append(rows, row)
	}

	field, hasKey := request.Field("key")
	key, _, err := wire.ParseKey(field.Raw)
	w.inbox.Do(func(s *taskState) {
		if !hasKey {
			s.machine.Each(add)
		} else if t := s.machine.Task(key); err == nil && t != nil {
			add(t)
		}
	})
	return wire.OpaqueOf(rows)
}

// excludeField returns the names of the fields to omit from a dump.
func excludeField(request wire.Opaque) ([]string, error) {
	keys, err := keysField(request, "exclude")
	names := make([]string, 0, len(keys))
	for _, k := range keys {
		if s, ok := k.Str(); ok {
			names = append(names, s)
		}
	}
	return names, err
}

// taskDump is a task's entry in a state dump.
type taskDump struct {
	key     wire.Key
	state   state.State
	nbytes  int64
	runID   int64
	typ     string
	failure *state.Failure
	deps    wire.KeySet
}

func dumpTasks(m *state.Machine) []taskDump {
	tasks := make([]taskDump, 0, m.Stats().Tasks)
	m.Each(func(t *state.Task) {
		d := taskDump{key: t.Key, state: t.State, nbytes: t.Nbytes, runID: t.RunID, typ: t.Type, failure: t.Failure}
		for _, dep := range t.Deps {
			d.deps = append(d.deps, dep.Key)
		}
		tasks = append(tasks, d)
	})
	return tasks
}

// encodeTasks encodes tasks as a map indexed by stringified key, as in Dask's dumps.
func encodeTasks(tasks []taskDump, exclude []string) (wire.Opaque, error) {
	raw := msgp.AppendMapHeader(nil, uint32(len(tasks)))
	var err error
	for i := range tasks {
		raw = msgp.AppendString(raw, tasks[i].key.String())
		if raw, err = msgp.AppendMapStrIntf(raw, tasks[i].fields(exclude)); err != nil {
			return wire.Opaque{}, err
		}
	}
	return wire.Opaque{Raw: raw}, nil
}

func (t *taskDump) fields(exclude []string) map[string]any {
	fields := map[string]any{"key": t.key, "state": t.state.String(), "nbytes": t.nbytes, "run_id": t.runID}
	if t.typ != "" {
		fields["type"] = t.typ
	}
	if t.failure != nil {
		fields["exception_text"] = t.failure.Text
		fields["traceback_text"] = t.failure.TracebackText
	}
	if len(t.deps) > 0 {
		fields["dependencies"] = t.deps
	}

	for _, name := range exclude {
		delete(fields, name)
	}
	return fields
}

func statsMap(s state.Stats) map[string]any {
	return map[string]any{
		"executing":     s.Executing,
		"long-running":  s.LongRunning,
		"ready":         s.Ready,
		"memory":        s.InMemory,
		"fetch":         s.Fetching,
		"flight":        s.InFlight,
		"missing":       s.Missing,
		"tasks":         s.Tasks,
		"managed_bytes": s.Managed,
	}
}
