package usercode

import (
	"context"
	"errors"
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/wire"
)

// recordPlugin stores the request that registered a scheduler plugin, so that the next
// scheduler can replay it.
func recordPlugin(c *request.Call) error {
	fields, err := wire.MapOf(c.Msg)
	if err != nil {
		return err
	}

	plugin := uploads.ForScheduler(c.Text("name"), record.ValueOf(message.Clone(fields)))
	return c.Commit(func(l *loop.Loop) { l.Session().Uploads().Register(l.Session().Now(), plugin) })
}

// QueueEvents keeps all events for the Python plugins among restored until deliver is called. They take
// seconds to start, in which returning workers already finish tasks.
func (u *Code) QueueEvents(ctx context.Context, restored []*uploads.Upload) (deliver func(), err error) {
	if !slices.ContainsFunc(restored, (*uploads.Upload).IsPythonSchedulerPlugin) {
		return func() {}, nil
	}

	started := make(chan struct{})
	deliver = func() {
		u.plugins.restoring.CompareAndSwap(&started, nil)
		close(started)
	}

	u.registering.Lock()
	defer u.registering.Unlock()

	u.plugins.restoring.Store(&started)
	u.Loop.Post(u.Loop.RecordRuns)
	return deliver, u.forwardEvents(ctx)
}

// StartPlugin starts a stored scheduler plugin, and disables it if that fails.
func (u *Code) StartPlugin(ctx context.Context, plugin *uploads.Upload) error {
	c := u.NewCall(ctx)
	c.Msg = &wire.UnknownMsg{Name: "register_scheduler_plugin", Map: plugin.Request.Opaque()}
	err := c.Parse(c.Msg)
	if err == nil {
		_, err = u.startSchedulerPlugin(c) //nolint:contextcheck // the call carries ctx
	}

	if err != nil && ctx.Err() == nil && !errors.Is(err, loop.ErrClosed) {
		u.Loop.Post(func() { u.Loop.Session().Uploads().Disable(plugin) })
	}
	return err
}

// StopPlugin stops a stored scheduler plugin if it is running.
func (u *Code) StopPlugin(ctx context.Context, plugin *uploads.Upload) error {
	if plugin.Go {
		runner := u.Loop.Plugins().Get(plugin.Name)
		if runner != nil {
			u.Loop.RemoveSchedulerPlugin(ctx, runner)
		}
		return nil
	}
	if u.process == nil {
		return nil
	}

	u.process.ForgetPlugin(plugin.Name) // the process may not have started, or may not respond
	if !u.plugins.registered() {
		return nil
	}
	_, err := request.CallPython(ctx, u.process, "unregister_scheduler_plugin", "name", plugin.Name)
	return err
}
