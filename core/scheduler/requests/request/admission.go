package request

import (
	"cmp"
	"errors"

	"github.com/gdask/gdask/core/scheduler/admitter"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/sdk/admission"
)

// Admit asks the admission plugins about the caller's request. Code in the scheduler has been admitted itself, and is not asked.
func (c *Call) Admit(r *admission.Request) (admitter.Outcome, error) {
	if !c.Loop.Admitter().IsActive() || c.Conn == nil || c.Conn.FromPython {
		return admitter.Outcome{Groups: r.Groups, Notes: make([]string, len(r.Groups))}, nil
	}

	if c.Conn.admission == nil {
		c.Conn.admission = c.Loop.AdmissionPeer(c.Conn.Conn)
	}

	claimed := &r.Sender.Claimed
	claimed.Client = cmp.Or(c.Text(ClientField), c.Text("client"))
	err := c.Read(func(l *loop.Loop) {
		if client := l.Session().Client(claimed.Client); client != nil {
			claimed.Process = client.Program
		}
	})
	if err != nil {
		return admitter.Outcome{}, err
	}

	outcome, err := c.Conn.admission.Admit(c.Ctx, r)
	if _, isDecision := errors.AsType[*admission.Error](err); err != nil && !isDecision {
		return outcome, loop.ErrClosed // so that the caller asks the next scheduler
	}
	return outcome, err
}

// Lineage returns what to record with the tasks of a request that has been passed to Admit, or "" if no plugin was asked.
func (c *Call) Lineage(r *admission.Request) string {
	if c.Conn == nil || c.Conn.admission == nil {
		return ""
	}
	return c.Conn.admission.Lineage(r.Sender.Claimed, nil)
}
