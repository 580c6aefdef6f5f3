package workers

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/wire"
)

// scope limits a Python client's broadcast to the workers of its environment.
type scope struct {
	applies     bool
	program     wire.PythonProgram
	claim       state.Claim          // ClaimNone unless a program is calling a function on all workers
	reservation *request.Reservation // nil unless the message runs code on workers
}

// newScope returns the scope of a message. If that runs code, newScope waits until the environment has a worker.
func newScope(c *request.Call, m *wire.UnknownMsg) (s scope, err error) {
	nanny := c.Bool("nanny", false)
	runsCode := request.Target{}.NeedsPython(m) && (m.Name == "run" || !nanny)
	s.applies = c.FromDask() && (runsCode || (m.Name == "versions" && !nanny))
	if !s.applies {
		return s, nil
	}

	s.program, err = c.CallerProgram(nanny)
	if err != nil || nanny {
		return s, err
	}
	if !runsCode {
		s.program.Version = "" // other versions are what the caller wants to know about
		return s, c.BindOne(s.program)
	}

	_, err = c.TargetsFromFields(func(names []string, _ bool) (_ []request.Target, err error) {
		if names == nil && isProgramRun(c, m) {
			s.claim = state.ClaimBusy
		}
		s.reservation, err = c.Reserve(s.program, names, s.claim)
		return nil, err
	})
	return s, err
}

// isProgramRun reports whether a message comes from Client.run outside of a task.
func isProgramRun(c *request.Call, m *wire.UnknownMsg) bool {
	return m.Name == "run" && c.Conn != nil && !c.Conn.FromPython
}

// recordRun lets the session warn the caller of workers that lack what its function sets up, now or after a switch.
func (s scope) recordRun(c *request.Call, m *wire.UnknownMsg, targets []request.Target) error {
	if s.reservation == nil || !isProgramRun(c, m) {
		return nil
	}

	addresses := make([]string, len(targets))
	for i, t := range targets {
		addresses[i] = t.Address
	}
	return c.Change(func(l *loop.Loop) {
		var missed []string
		if s.claim != state.ClaimNone {
			missed = s.reservation.Missed(addresses)
		}
		l.Session().RecordRun(c.Text(request.ClientField), comm.PeerHost(c.Conn.NetConn()), addresses, missed)
	})
}

// withSuccessors adds the workers that have replaced the named ones for this request.
func (s scope) withSuccessors(names []string) []string {
	if names == nil || s.reservation == nil || !s.reservation.Switched {
		return names
	}
	return slices.Concat(names, s.reservation.Workers)
}

// filter drops the targets that serve another environment or Python version, or soon will. If none would
// remain for a function, it keeps them all so that their errors explain the problem.
func (s scope) filter(targets []request.Target, m *wire.UnknownMsg) ([]request.Target, error) {
	able := slices.DeleteFunc(slices.Clone(targets), func(t request.Target) bool {
		isLeaving := t.Switching && s.reservation != nil && !slices.Contains(s.reservation.Workers, t.Address)
		return isLeaving || !t.Serves(s.program)
	})

	switch {
	case len(able) > 0 || m.Name == "versions":
		return able, nil
	case len(targets) == 0 && s.program.Environment != "":
		return nil, message.PythonError("RuntimeError",
			"no worker can run this program's functions; wait for one with Client.wait_for_workers")
	}
	return targets, nil
}
