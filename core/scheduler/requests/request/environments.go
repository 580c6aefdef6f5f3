package request

import (
	"cmp"
	"fmt"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// ClientField is the field in which gdask's Python client adds its ID to a request.
const ClientField = "gdask_client"

// CallerProgram returns the Python that the caller's functions need. If they are meant for nannies, it
// fails for a sent environment.
func (c *Call) CallerProgram(nanny bool) (wire.PythonProgram, error) {
	program, sent := wire.ParsePythonProgram(c.Text(hook.ProgramField))
	if nanny && program.Environment != "" {
		return program, message.PythonError("ValueError", "a client that sends its environment cannot run code in nannies, "+
			"which serve all environments; use a WorkerPlugin, or run the function without nanny=True")
	}
	if sent || c.Conn == nil || c.Conn.FromPython || !c.FromDask() {
		return program, nil
	}

	version, err := Query(c, func(l *loop.Loop) string { return callerVersion(l.Session(), c.Text(ClientField)) })
	return wire.PythonProgram{Version: version}, err
}

// callerVersion returns the Python version of a client, or "" if it is unknown. Dask's client does not
// identify its requests, so its version is known only if all candidates have the same.
func callerVersion(s *session.Session, id string) (version string) {
	if c := s.Client(id); c != nil {
		return c.Python.Version
	}

	for c := range s.Clients() {
		switch {
		case c.Python.Version == "" || c.Python.Environment != "":
		case version != "" && c.Python.Version != version:
			return ""
		default:
			version = c.Python.Version
		}
	}
	return version
}

// ProgramText returns the value of hook.ProgramField. It is never empty, which a worker takes for any environment.
func ProgramText(p wire.PythonProgram) string { return cmp.Or(p.String(), "python:") }

// Serves reports whether the target may get a program's functions. Only the workers' own Python binds
// a worker by itself; see Reserve.
func (t Target) Serves(p wire.PythonProgram) bool {
	if cmp.Or(t.Binding, wire.OwnEnvironment) != p.Binding() {
		return false
	}

	version := state.PythonVersion(t.versions)
	return p.Version == "" || version == "" || version == p.Version
}

// WillServe is like [Target.Serves], for a worker that is registering.
func WillServe(m *wire.RegisterWorker, p wire.PythonProgram) bool {
	return Target{Binding: m.Binding, versions: m.Versions}.Serves(p)
}

// SendScoped is like Send, for a request that may carry a program's functions.
func (c *Call) SendScoped(t Target, m *wire.UnknownMsg, p wire.PythonProgram) (wire.Opaque, error) {
	switch {
	case !t.NeedsPython(m) || t.Absent:
	case !t.Serves(p):
		return wire.Opaque{}, t.rejectProgram(m, p)
	case t.checksProgram:
		m = &wire.UnknownMsg{Name: m.Name, Map: message.WithText(m.Map, hook.ProgramField, ProgramText(p))}
	}
	return c.Send(c.Ctx, t, m)
}

// rejectProgram returns the error for a target that does not serve p. It has the same type as a refusal by
// the target itself.
func (t Target) rejectProgram(m wire.Msg, p wire.PythonProgram) error {
	text := fmt.Sprintf("worker %s does not serve this program's environment; omit workers= to reach those that do, "+
		"or list them with `gdask workers`", t.Name)
	if t.Serves(wire.PythonProgram{Environment: p.Environment}) {
		text = fmt.Sprintf("worker %s runs Python %s and cannot run functions from Python %s; "+
			`use the same version, or connect with send="environment"`, t.Name, state.PythonVersion(t.versions), p.Version)
	}

	exception := wire.BytesOpaque(pickle.Error("RuntimeError", text))
	return &wire.RemoteError{Op: m.Op(), Address: t.Address, ExceptionText: text, Exception: exception}
}
