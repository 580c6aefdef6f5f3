package coordination

import (
	"fmt"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
)

// repeatHandlers serve clients that repeat their requests after a restart. See coord.Request.
var repeatHandlers = request.Handlers{
	"coordination_epoch":   coordinationEpoch,
	"coordination_confirm": withRequestID(func(caller coord.Caller) coord.Event { return coord.Confirm{Caller: caller} }),
	"coordination_abandon": withRequestID(func(caller coord.Caller) coord.Event { return coord.Abandon{Caller: caller} }),
}

// coordinationEpoch identifies a scheduler without a journal only to callers that ask for it.
func coordinationEpoch(c *request.Call) (any, error) {
	epoch, err := request.Query(c, epochText)
	if epoch == "" && c.Has("without_journal") {
		return c.ID, err
	}
	return epoch, err
}

// epochText identifies this scheduler among its successors. It is empty without a journal.
func epochText(l *loop.Loop) string {
	if l.Session().Epoch().IsZero() {
		return ""
	}
	return fmt.Sprintf("%s/%d", l.Session().Epoch().Cluster, l.Session().Epoch().Number)
}

// requestID returns the ID of a request that its sender may repeat, or else the zero value.
func requestID(c *request.Call) coord.Request {
	if lane := c.Text("gdask_lane"); lane != "" {
		return coord.Request{Lane: lane, Number: int64(c.Float("gdask_number", 0))}
	}
	return coord.Request{}
}

// withRequestID returns a handler for an operation on an earlier request.
func withRequestID(event func(coord.Caller) coord.Event) request.Handler {
	return func(c *request.Call) (any, error) {
		if requestID(c) == (coord.Request{}) {
			return nil, message.PythonError("ValueError", "%s: missing gdask_lane; specify the ID of the earlier request",
				c.Operation)
		}
		return submitNoWait(c, event)
	}
}

// submitNoWait submits a request that is answered immediately, and returns whether it succeeded.
func submitNoWait(c *request.Call, event func(coord.Caller) coord.Event) (any, error) {
	reply, err := submit(c, session.CoordinationRequest{Timeout: noTimeout, Make: event})
	return reply.OK, err
}

// undoIfUnsent gives back what a request acquired if its response cannot be sent. The undo
// event applies to requests without an ID, which cannot have been repeated in the meantime.
func undoIfUnsent(c *request.Call, caller coord.Caller, undo coord.Event) {
	if caller.Request != (coord.Request{}) {
		undo = coord.Undo{Caller: caller}
	}
	c.Undo = func() { c.CoordinateAsync(undo) }
}

// notHandledError tells a Go client that it can repeat the request once it has reconnected.
type notHandledError struct{ error }

func (e notHandledError) Unwrap() []error { return []error{e.error, knownerrors.ErrNotHandled} }
