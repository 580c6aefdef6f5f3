package session

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/go-hclog"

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
func (s *Session) WithdrawRuntime(w *Worker, runtime, reason string) {
	if !w.Runs(runtime) {
		return
	}
	s.log(hclog.Warn, "worker could not start a runtime and receives no more of its tasks; "+
		"fix the problem and run `gdask restart`",
		"address", w.Address, "name", w.Name, "runtime", runtime, "reason", reason)

	withdrawn := map[string]string{runtime: reason}
	maps.Copy(withdrawn, w.Withdrawn)
	w.Withdrawn = withdrawn
	if runtime == runtimes.Python {
		r := *w.Registration
		r.Python = false
		w.Registration = &r
	}

	s.Apply(state.WithdrawRuntime{Worker: w.Address, Runtime: runtime, Reason: reason})
	s.driver.Notify(RuntimeWithdrawn{Worker: w, Runtime: runtime, Reason: reason})
}

// StartedRuntime completes a worker's registration with the versions and extra fields of a
// runtime that started later.
func (s *Session) StartedRuntime(w *Worker, runtime string, versions, extra wire.Opaque) error {
	r := *w.Registration // requests may be reading it
	r.Python = r.Python || (w.NeedsPlugins && runtime == runtimes.Python)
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
	s.Apply(state.StartedRuntime{Worker: w.Address, Runtime: runtime, Versions: r.Versions})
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

// warnUnsupported warns a client whose tasks would otherwise wait silently.
func (s *Session) warnUnsupported(u state.UnsupportedTasks) {
	c := s.clients[u.Client]
	if c == nil {
		return
	}

	sent := s.WarnOnce(c, "runtime "+u.Runtime, "This client's tasks are waiting for a worker: "+u.Problem)
	if sent {
		s.log(hclog.Warn, "tasks are waiting for a runtime that the cluster does not support",
			"client", u.Client, "problem", u.Problem)
	}
}

// warnWaiting tells the clients of an environment why no worker has switched to it, once for each obstacle.
func (s *Session) warnWaiting(wait state.EnvironmentWait) {
	for _, id := range wait.Clients {
		c := s.clients[id]
		if c != nil && s.WarnOnce(c, "environment "+wait.Obstacle, "This client's tasks are waiting for a worker: "+wait.Reason) {
			s.log(hclog.Warn, "tasks are waiting for a worker to switch environments", "client", id, "reason", wait.Reason)
		}
	}
}
