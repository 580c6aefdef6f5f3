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
		if c == nil {
			continue
		}

		sent := s.WarnOnce(c, "environment "+wait.Environment+wait.Obstacle, "This client's tasks are waiting for a worker: "+wait.Reason)
		if sent {
			s.log(hclog.Warn, "tasks are waiting for a worker to switch environments", "client", id, "reason", wait.Reason)
		}
	}
}

// pythonAccess says which Python work a worker that starts Python on demand does not get.
type pythonAccess struct {
	// pythonStart says why the worker starts Python, as a value of wire.WorkerPythonStart. limitPython sets it at
	// registration, and leaves it empty if the worker offers no Python or is banned from it.
	pythonStart string

	PythonBanned bool // set by limitPython: clients may not run Python code on the worker or its nanny
	Standby      bool // set by setStandby: it gets Python work only if a client selects it
	NeedsPlugins bool // set by setStandby: Python plugins were withheld, so it needs them when it starts Python
}

// limitPython decides which Python work a new worker gets. It changes the registration in place,
// because the plugins in the reply depend on it.
func (s *Session) limitPython(w *Worker) {
	w.pythonStart = pythonStartOf(w)
	onDemand := w.pythonStart == wire.PythonOnDemand

	// Python tasks and requests carry their code.
	onlyPython := w.Runs(runtimes.Python) && len(w.Registration.Runtimes) < 2
	pythonRequested := onlyPython || (w.StartedPython() && !onDemand)
	if s.config.RefusesCode && !pythonRequested {
		w.PythonBanned = true
		w.pythonStart = ""
		w.Registration.Python = false
		w.Registration.Runtimes = slices.DeleteFunc(slices.Clone(w.Registration.Runtimes), func(name string) bool {
			return name == runtimes.Python
		})
		return
	}

	if onDemand && s.machine.PythonStandby() {
		w.setStandby(true)
	}
}

// updateStandby follows the state machine when it has begun or ended the standby.
func (s *Session) updateStandby() {
	standby := s.machine.PythonStandby()
	count := 0
	for _, w := range s.workers {
		if w.pythonStart == wire.PythonOnDemand && w.Runs(runtimes.Python) {
			w.Registration = new(*w.Registration) // requests may be reading it
			w.setStandby(standby)
			count++
		}
	}

	if standby && count > 0 {
		s.log(hclog.Warn, "the cluster has workers of class python or dask, "+
			"so other workers run only the Python tasks that are restricted to them; "+
			"to share all Python work, start them with --runtimes=go,python,command (cluster.runtimes)")
	}
}

// setStandby begins or ends a worker's standby. It changes Registration in place, so the caller must first copy one
// that requests may be reading.
func (w *Worker) setStandby(standby bool) {
	w.Standby = standby
	if !w.StartedPython() { // a plugin would start it
		w.Registration.Python = !standby
		w.NeedsPlugins = w.NeedsPlugins || standby
	}
}
