package usercode

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/operators"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// pythonPluginsName is the name of the plugin that forwards events to the Python process,
// which hosts the plugins of Python clients.
const pythonPluginsName = "gdask-python-plugins"

// pythonCallTimeout is how long Python plugins may take to handle one event. If they are
// still blocking the process after that, it is killed.
const pythonCallTimeout = 5 * time.Minute

// registerPythonPlugin starts a Dask client's plugin in the Python process.
func (u *Code) registerPythonPlugin(c *request.Call) error {
	process, err := c.Python("register a Go plugin (gdask.RegisterSchedulerPlugin)")
	if err != nil {
		return err
	}

	if c.Text("name") == "" || !c.Has("plugin") {
		return errors.New("missing name or plugin field: a scheduler plugin requires a name and a pickle")
	}

	defer c.CancelOnDisconnect()()
	return process.StartPlugin(c.Ctx, c.Text("name"), c.Msg)
}

func (u *Code) unregisterPythonPlugin(c *request.Call) error {
	name := c.Text("name")
	if !u.plugins.registered() {
		return message.PythonError("ValueError", "Could not find plugin %q among the current scheduler plugins; use the name "+
			"it was registered with", name)
	}

	defer c.CancelOnDisconnect()()

	_, err := u.process.Call(c.Ctx, c.Msg)
	return err
}

// pythonPlugins presents all Python plugins to the loop as a single plugin. It forwards
// an event only if at least one of them implements the method.
type pythonPlugins struct {
	code      *Code
	methods   atomic.Pointer[pythonMethods]
	restoring atomic.Pointer[chan struct{}] // see QueueEvents
	delivered atomic.Int64                  // calls of notify that have returned
}

// pythonMethods lists the methods that plugins in the Python process override.
type pythonMethods struct {
	plugins int // number of plugins
	names   []string
}

var (
	_ hook.SchedulerPlugin   = (*pythonPlugins)(nil)
	_ loop.MethodFilter      = (*pythonPlugins)(nil)
	_ loop.BatchTransitioner = (*pythonPlugins)(nil)
	_ loop.GraphReceiver     = (*pythonPlugins)(nil)
)

func (p *pythonPlugins) registered() bool {
	m := p.methods.Load()
	return m != nil && m.plugins > 0
}

func (p *pythonPlugins) wanted() bool {
	m := p.methods.Load()
	return m != nil && len(m.names) > 0
}

// WantsCalls implements loop.MethodFilter.
func (p *pythonPlugins) WantsCalls(method string) bool {
	return p.restoring.Load() != nil || p.overrides(method)
}

func (p *pythonPlugins) overrides(method string) bool {
	m := p.methods.Load()
	return m != nil && slices.Contains(m.names, method)
}

// pluginHandlers returns the handlers that the Python process calls when its plugins change.
func (u *Code) pluginHandlers() request.Handlers {
	return request.Handlers{
		"plugin_methods":         u.changeMethods,
		"plugin_handlers":        u.setNames(&u.handlers),
		"plugin_stream_handlers": u.setNames(&u.onStreams),
	}
}

// changeMethods is called by the Python process when its plugins change, with their
// number, the methods they override and the ports of added services. They receive all events that occur after the
// response.
func (u *Code) changeMethods(c *request.Call) (any, error) {
	names, err := c.Texts("methods")
	if err != nil {
		return nil, err
	}

	u.AddedServices.Store(&wire.Opaque{Raw: slices.Clone(c.Raw("services"))})

	if name := c.Text("removed"); name != "" {
		u.process.ForgetPlugin(name)
	}
	return nil, u.setMethods(c.Ctx, &pythonMethods{plugins: int(c.Float("plugins", 0)), names: names})
}

func (u *Code) setMethods(ctx context.Context, m *pythonMethods) error {
	u.registering.Lock()
	defer u.registering.Unlock()

	if len(m.names) > 0 {
		if err := u.forwardEvents(ctx); err != nil {
			return err
		}
	}

	return u.Loop.Do(ctx, func() {
		if slices.Contains(m.names, "transition") && !u.plugins.WantsCalls("transition") {
			u.Loop.RecordRuns()
		}
		u.plugins.methods.Store(m)
	})
}

// forwardEvents registers u.plugins with the loop. The caller must hold u.registering.
func (u *Code) forwardEvents(ctx context.Context) error {
	if u.Loop.Plugins().Get(pythonPluginsName) != nil {
		return nil
	}
	return u.Loop.AddSchedulerPlugin(ctx, pythonPluginsName, &u.plugins, SchedulerFor(u.Scheduler))
}

// Start implements hook.SchedulerPlugin.
func (p *pythonPlugins) Start(context.Context, hook.Scheduler) error { return nil }

// send forwards an event to the plugins and waits for them to handle it.
func (p *pythonPlugins) send(ctx context.Context, method string, fields ...any) (wire.Opaque, error) {
	return request.CallPython(ctx, p.code.process, "plugin_event", append([]any{"method", method}, fields...)...)
}

// notify is like send, for events that have no response. Plugin errors have already been
// logged by the Python process.
func (p *pythonPlugins) notify(method string, fields ...any) {
	ctx, cancel := context.WithTimeout(p.code.Lifetime, pythonCallTimeout)
	defer cancel()
	defer p.delivered.Add(1)

	p.awaitRestored(ctx)
	if !p.overrides(method) {
		return
	}

	if _, err := p.send(ctx, method, fields...); err != nil && p.code.Lifetime.Err() == nil {
		p.code.Log.Warn("failed to deliver event to Python plugins", "hook", method, "error", err)
	}
}

// awaitRestored waits until stored plugins have started.
func (p *pythonPlugins) awaitRestored(ctx context.Context) {
	if started := p.restoring.Load(); started != nil {
		select {
		case <-*started:
		case <-ctx.Done():
		}
	}
}

// AddWorker implements hook.WorkerAdder.
func (p *pythonPlugins) AddWorker(address string) { p.notify("add_worker", "worker", address) }

// RemoveWorker implements hook.WorkerRemover.
func (p *pythonPlugins) RemoveWorker(address string) { p.notify("remove_worker", "worker", address) }

// AddClient implements hook.ClientAdder.
func (p *pythonPlugins) AddClient(id string) { p.notify("add_client", "client", id) }

// RemoveClient implements hook.ClientRemover.
func (p *pythonPlugins) RemoveClient(id string) { p.notify("remove_client", "client", id) }

// Restart implements hook.Restarter.
func (p *pythonPlugins) Restart() { p.notify("restart") }

// LogEvent implements hook.EventLogger.
func (p *pythonPlugins) LogEvent(topic string, msg wire.Opaque) {
	p.notify("log_event", "topic", topic, "msg", msg)
}

// BeforeClose implements hook.BeforeCloser.
func (p *pythonPlugins) BeforeClose(ctx context.Context) error {
	if !p.overrides("before_close") {
		return nil
	}
	_, err := p.send(ctx, "before_close")
	return err
}

// Close implements hook.Closer.
func (p *pythonPlugins) Close(ctx context.Context) error {
	if !p.overrides("close") {
		return nil
	}
	_, err := p.send(ctx, "close")
	return err
}

// ValidWorkersDownscaling implements hook.Downscaler.
func (p *pythonPlugins) ValidWorkersDownscaling(workers []string) []string {
	ctx, cancel := context.WithTimeout(p.code.Lifetime, pythonCallTimeout)
	defer cancel()

	response, err := p.send(ctx, "valid_workers_downscaling", "workers", workers)
	if err != nil {
		p.code.Log.Warn("failed to consult Python plugins before scaling down", "error", err)
		return workers
	}

	items, err := message.Elements(response)
	if err != nil {
		return workers
	}

	valid := []string{}
	for _, o := range items {
		valid = append(valid, message.Text(o))
	}
	return valid
}

// ReceiveGraph implements loop.GraphReceiver.
func (p *pythonPlugins) ReceiveGraph(ctx context.Context, g *loop.SubmittedGraph) (map[wire.Key][]string, error) {
	p.awaitRestored(ctx)
	if !p.overrides("update_graph") {
		return nil, context.Cause(ctx)
	}

	created := make([]any, len(g.Created))
	for i := range g.Created {
		created[i] = viewFields(&g.Created[i])
	}

	graph, err := wire.BodyOpaque(message.NewResponse(message.OrderedMap{
		{"client", g.Client}, {"keys", g.Keys}, {"created", created}, {"existing", keyRows(g.Existing)}, {"stimulus_id", g.Stimulus},
	}))
	if err != nil {
		return nil, err
	}

	response, err := p.send(ctx, "update_graph", "graph", graph)
	if err != nil {
		return nil, err
	}

	var restricted wire.KeyAddresses
	field, _ := response.Field("restrictions")
	_, err = restricted.UnmarshalMsg(field.Raw)

	workers := make(map[wire.Key][]string, len(restricted))
	for _, task := range restricted {
		workers[task.Key] = task.Addresses
	}
	return workers, err
}

// Transitions implements loop.BatchTransitioner.
func (p *pythonPlugins) Transitions(b *loop.TransitionBatch) {
	runs := make(map[wire.Key]*state.FinishedRun, len(b.Runs))
	for i := range b.Runs {
		runs[b.Runs[i].Key] = &b.Runs[i]
	}

	for changes := range slices.Chunk(b.Changes, request.Chunk) {
		rows := make([]any, len(changes))
		for i, c := range changes {
			var run message.OrderedMap
			if runs[c.Key] != nil && c.From == state.Processing {
				run = operators.RunFields(runs[c.Key]).Without("key", "stimulus_id", "time")
			}
			rows[i] = []any{c.Key, c.From.String(), c.State.String(), c.Stimulus, run, viewFields(&c.TaskView)}
		}

		batch, err := wire.BodyOpaque(message.NewResponse(rows))
		if err != nil {
			p.code.Loop.LogPluginError(pythonPluginsName, "transition", err)
			continue
		}
		p.notify("transition", "transitions", batch)
	}
}
