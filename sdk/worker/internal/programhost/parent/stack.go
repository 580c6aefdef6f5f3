package parent

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// opRunStack asks the Python process where a run is. The response has the form of a failure.
const opRunStack = "run-stack"

// stackTimeout is how long Python may take to respond before a task is assumed to hold the GIL.
const stackTimeout = 500 * time.Millisecond

// Stack returns the current stack of a Python run as the traceback of a failure, which is empty if that is not known.
// It may be called during Run.
func (c *Connection) Stack(run uint64) *programhost.Failure {
	ctx, cancel := context.WithTimeout(c.programHost.ctx, stackTimeout)
	defer cancel()

	var stack programhost.Failure
	body, err := c.programHost.control.request(ctx, opRunStack, run, wire.Opaque{})
	if err == nil {
		_, err = stack.UnmarshalMsg(body.Raw)
	}
	if err != nil {
		return &programhost.Failure{Traceback: c.dumpStack(run)}
	}
	return &stack
}
