package loop

import (
	"fmt"
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/wire"
)

// runtimeSchemasField is the entry in a registration's extra field that maps runtimes to
// their JSON schemas.
const runtimeSchemasField = "gdask_runtime_schemas"

// runtimeSchemas returns the schemas that a worker announced.
func runtimeSchemas(m *wire.RegisterWorker) map[string]string {
	field, _ := m.Extra.Field(runtimeSchemasField)
	entries, err := message.SplitMap(field)
	if err != nil || len(entries) == 0 {
		return nil // clients then leave the check to the worker
	}
	schemas := make(map[string]string, len(entries))
	for name, schema := range entries {
		schemas[name] = message.Text(schema)
	}
	return schemas
}

// WithdrawRuntime stops sending a worker the work of a runtime that it cannot start. It
// does nothing if the worker does not support the runtime, or no longer does.
func (l *Loop) WithdrawRuntime(w *Worker, runtime, reason string) {
	if !w.Runs(runtime) {
		return
	}
	l.Log.Warn("worker could not start a runtime and receives no more of its tasks; fix the problem and run `gdask restart`",
		"address", w.Address, "name", w.Name, "runtime", runtime, "reason", reason)
	withdrawn := map[string]string{runtime: reason}
	maps.Copy(withdrawn, w.Withdrawn)
	w.Withdrawn = withdrawn
	if runtime == runtimes.Python {
		r := *w.Registration
		r.Python = false
		w.Registration = &r
	}
	l.recordPeerEvent("withdraw-runtime", "worker", w.Address, message.Entry{"runtime", runtime}, message.Entry{"reason", reason})
	l.Apply(state.WithdrawRuntime{Worker: w.Address, Runtime: runtime, Reason: reason})
	l.WorkersChanged.Notify()
}

// StartedRuntime completes a worker's registration with the versions and extra fields of a
// runtime that started later, and checks the versions as a registration would.
func (l *Loop) StartedRuntime(w *Worker, runtime string, versions, extra wire.Opaque) error {
	if !w.Runs(runtime) {
		return nil
	}
	if refusal := l.refuseRelease("worker", versions); refusal != "" {
		l.WithdrawRuntime(w, runtime, refusal)
		return nil
	}
	r := *w.Registration
	r.Python = r.Python || (w.LacksPlugins && runtime == runtimes.Python)
	if !versions.IsNil() {
		r.Versions = versions
	}
	if message.HasEntries(extra) {
		merged, err := mergeMaps(r.Extra, extra)
		if err != nil {
			return fmt.Errorf("field extra: %w", err)
		}
		r.Extra = merged
	}
	w.Registration = &r
	l.Apply(state.StartedRuntime{Worker: w.Address, Runtime: runtime, Versions: r.Versions})
	if w.StartedPython() {
		l.warnOfLateVersions(r.Versions)
	}
	return nil
}

// mergeMaps returns the entries of all maps. Later maps take precedence.
func mergeMaps(all ...wire.Opaque) (wire.Opaque, error) {
	entries := map[string]wire.Opaque{}
	for _, m := range all {
		if m.IsNil() {
			continue
		}
		fields, err := message.SplitMap(message.Encode(m))
		if err != nil {
			return wire.Opaque{}, err
		}
		maps.Copy(entries, fields)
	}
	var merged message.OrderedMap
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		merged = append(merged, message.Entry{name, new(entries[name])})
	}
	return wire.OpaqueOf(merged)
}

// ScatterTargets returns the running workers that match names, as in FindWorkers. For a
// Python client it omits those that could not start Python, and those on standby that it did
// not name, unless no others remain.
func (l *Loop) ScatterTargets(names []string, python bool) []*Worker {
	running := slices.DeleteFunc(l.FindWorkers(names), func(w *Worker) bool { return w.Status != "running" })
	able := slices.DeleteFunc(slices.Clone(running), func(w *Worker) bool {
		return python && (w.Withdrawn[runtimes.Python] != "" || (w.Standby && names == nil))
	})
	if len(able) == 0 {
		return running
	}
	return able
}

// warnOfUnsupported warns a client whose tasks would otherwise wait silently.
func (l *Loop) warnOfUnsupported(u state.UnsupportedTasks) {
	if c := l.Clients[u.Client]; c != nil && l.warnOnce(c, "runtime "+u.Runtime, "This client's tasks are waiting for a worker: "+u.Problem) {
		l.Log.Warn("tasks are waiting for a runtime that the cluster does not support", "client", u.Client, "problem", u.Problem)
	}
}

// warnOnce sends a client a warning, unless it has received one on the same subject. It
// reports whether it did. Dask clients show the text as a Python warning.
func (l *Loop) warnOnce(c *Client, subject, text string) bool {
	if c.warned[subject] {
		return false
	}
	if c.warned == nil {
		c.warned = map[string]bool{}
	}
	c.warned[subject] = true
	l.toClient(c.id, &wire.Event{Topic: "warn", Event: Event{l.now, wire.StringOpaque(text)}.Encode()})
	return true
}
