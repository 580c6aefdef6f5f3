package usercode

import (
	"context"
	"fmt"

	"github.com/hashicorp/go-hclog"
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/operators"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

func (u *Code) schedulerPluginHandlers() request.Handlers {
	return request.Handlers{
		"register_scheduler_plugin":   u.registerSchedulerPlugin,
		"unregister_scheduler_plugin": u.unregisterSchedulerPlugin,
		"run_function":                u.runFunction,
	}
}

func (u *Code) registerSchedulerPlugin(c *request.Call) (any, error) {
	if isUpload(c) && c.Has(hook.ProgramField) { // it would replace a module of the programs that send no environment
		return nil, nil
	}

	response, err := u.startSchedulerPlugin(c)
	if err != nil {
		return nil, err
	}
	c.Ctx = c.Lifetime // the plugin is running, even if its caller has left
	return response, recordPlugin(c)
}

// startSchedulerPlugin starts a plugin whose constructor is registered in this program.
func (u *Code) startSchedulerPlugin(c *request.Call) (any, error) {
	name := c.Text("name")
	if isUpload(c) {
		return nil, u.storeUpload(c)
	}

	if !c.Has(hook.PluginField) {
		return nil, u.registerPythonPlugin(c)
	}

	packed, _, err := msgp.ReadBytesBytes(c.Raw(hook.PluginField), nil)
	if err != nil || name == "" {
		return nil, fmt.Errorf("a scheduler plugin requires a name and a constructor call: %w", err)
	}

	defer c.CancelOnDisconnect()()

	if old := c.Loop.Plugins().Get(name); old != nil {
		if c.Bool("idempotent", false) {
			return nil, nil
		}
		c.Loop.RemoveSchedulerPlugin(c.Ctx, old) // first, since the new one may need the same port or file
	}

	scheduler := SchedulerFor(c.Scheduler)
	ctx := hook.WithHost(c.Ctx, scheduler)
	plugin, err := hook.NewPlugin[hook.SchedulerPlugin](ctx, c.Options.Functions, name, packed)
	if err != nil {
		return nil, err
	}

	err = hook.Guard(ctx, "scheduler plugin "+name+": start", func(ctx context.Context) error {
		return plugin.Start(ctx, scheduler)
	})
	if err != nil {
		c.Loop.LogPluginError(name, "start", err)
		return nil, err
	}

	return nil, c.Loop.AddSchedulerPlugin(c.Ctx, name, plugin, scheduler)
}

func (u *Code) unregisterSchedulerPlugin(c *request.Call) (any, error) {
	id := uploads.ID{Role: uploads.Scheduler, Name: c.Text("name")}
	wasDisabled := false
	err := c.Commit(func(l *loop.Loop) { wasDisabled = l.Session().Uploads().Remove(id) })
	if err != nil || wasDisabled {
		return nil, err
	}

	r := c.Loop.Plugins().Get(c.Text("name"))
	if r == nil || c.Text("name") == pythonPluginsName {
		return nil, u.unregisterPythonPlugin(c)
	}
	defer c.CancelOnDisconnect()()
	c.Loop.RemoveSchedulerPlugin(c.Ctx, r)
	return nil, nil
}

// runFunction runs a registered function in the scheduler, like Dask's run_on_scheduler.
func (u *Code) runFunction(c *request.Call) (any, error) {
	if !c.Has(hook.CallField) {
		return u.runPythonFunction(c)
	}

	m, err := wire.NewRequest("run", hook.CallField, c.Opaque(hook.CallField), "wait", c.Bool("wait", true))
	if err != nil {
		return nil, err
	}
	return hook.Run(c.Ctx, SchedulerFor(c.Scheduler), c.Options.Functions, m.Map, c.Background.Go), nil
}

// scheduler implements hook.Scheduler for plugins and functions running in the
// scheduler's process.
type scheduler struct {
	shared *request.Scheduler
}

// SchedulerFor returns the view of s that is passed to plugins and functions.
func SchedulerFor(s *request.Scheduler) hook.Scheduler { return scheduler{s} }

// Address returns the scheduler's contact address.
func (s scheduler) Address() string { return s.shared.Address() }

// ID returns the scheduler's unique ID.
func (s scheduler) ID() string { return s.shared.ID }

// Logger returns the scheduler's logger.
func (s scheduler) Logger() hclog.Logger { return s.shared.Log }

// Workers returns the addresses of all workers.
func (s scheduler) Workers(ctx context.Context) ([]string, error) {
	return s.shared.NewCall(ctx).WorkerAddresses()
}

// Identity describes the scheduler and its workers as JSON.
func (s scheduler) Identity(ctx context.Context) ([]byte, error) {
	return operators.IdentityJSON(s.shared.NewCall(ctx))
}

// LogEvent records an event.
func (s scheduler) LogEvent(topic string, msg any) error {
	o, err := wire.OpaqueOf(msg)
	if err != nil {
		return fmt.Errorf("scheduler: encode event for topic %q: %w", topic, err)
	}
	if !s.shared.Loop.Post(func() { s.shared.Loop.RecordEvent(topic, o) }) {
		return loop.ErrClosed
	}
	return nil
}
