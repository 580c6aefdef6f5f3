package request

import "github.com/gdask/gdask/sdk/wire"

// CallActor forwards an actor request, and repeats it after a broken connection if that cannot run a method twice.
func (c *Call) CallActor(t Target, m *wire.UnknownMsg) (wire.Opaque, error) {
	registered, cancel := MergeCancel(c.Ctx, t.Ctx)
	defer cancel()

	attempt := func(m *wire.UnknownMsg, _ bool) (wire.Opaque, error) { return c.Send(c.Ctx, t, m) }
	return c.actorCalls.Do(registered, t.Address, m, attempt)
}
