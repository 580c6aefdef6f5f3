package request

import (
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
)

// CallActor forwards an actor request, and repeats it after a broken connection if that cannot run a method twice.
func (c *Call) CallActor(t Target, m *wire.UnknownMsg) (wire.Opaque, error) {
	registered, cancel := MergeCancel(c.Ctx, t.Ctx)
	defer cancel()

	attempt := func(m *wire.UnknownMsg, _ bool) (wire.Opaque, error) { return c.Send(c.Ctx, t, m) }
	response, err := c.actorCalls.Do(registered, t.Address, m, attempt)

	// The next scheduler can get the reply from the worker.
	if !HasResponded(err) && c.Lifetime.Err() != nil && actorcall.IsRepeatable(m) {
		known := knownerrors.Encode(knownerrors.ErrNotHandled)
		return response, &wire.RemoteError{Op: m.Name, Address: t.Address, ExceptionText: err.Error(), KnownErrors: known}
	}
	return response, err
}
