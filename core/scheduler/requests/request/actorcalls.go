package request

import (
	"context"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
)

// CallActor forwards an actor request, and repeats it after a broken connection if that cannot run a method twice.
func (c *Call) CallActor(t Target, m *wire.UnknownMsg) (wire.Opaque, error) {
	registered, giveUp := context.WithCancel(c.Ctx)
	defer giveUp()

	attempt := func(m *wire.UnknownMsg, _ bool) (wire.Opaque, error) {
		response, err := c.Send(c.Ctx, t, m)
		if HasResponded(err) || t.Ctx.Err() == nil {
			return response, err
		}

		// The worker was removed, but the actor survives if its process has registered again.
		if returned, _ := c.awaitReturn(c.Ctx, t); returned != nil {
			t = *returned
		} else {
			giveUp()
		}
		return response, err
	}
	response, err := c.actorCalls.Do(registered, t.Address, m, attempt)

	// The next scheduler can get the reply from the worker.
	if !HasResponded(err) && c.Lifetime.Err() != nil && actorcall.IsRepeatable(m) {
		known := knownerrors.Encode(knownerrors.ErrNotHandled)
		return response, &wire.RemoteError{Op: m.Name, Address: t.Address, ExceptionText: err.Error(), KnownErrors: known}
	}
	return response, err
}
