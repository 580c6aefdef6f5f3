package usercode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tinylib/msgp/msgp"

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
// number and the methods they override. They receive all events that occur after the
// response.
func (u *Code) changeMethods(c *request.Call) (any, error) {
	names, err := c.Texts("methods")
	if err != nil {
		return nil, err
	}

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

	if started := p.restoring.Load(); started != nil {
		select {
		case <-*started:
		case <-ctx.Done():
		}
	}
	if !p.overrides(method) {
		return
	}

	if _, err := p.send(ctx, method, fields...); err != nil && p.code.Lifetime.Err() == nil {
		p.code.Log.Warn("failed to deliver event to Python plugins", "hook", method, "error", err)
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
func (p *pythonPlugins) ReceiveGraph(g *loop.SubmittedGraph) {
	annotations := message.KeyMap{}
	for i, k := range g.Tasks {
		if !g.Annotations[i].IsNil() {
			annotations = append(annotations, message.KeyEntry{Key: k, Value: &g.Annotations[i]})
		}
	}

	fields, err := wire.BodyOpaque(message.NewResponse(message.OrderedMap{
		{"client", g.Client}, {"keys", g.Keys}, {"tasks", g.Tasks}, {"annotations", annotations},
		{"stimulus_id", fmt.Sprintf("update-graph-%d", time.Now().UnixNano())},
	}))
	if err == nil {
		p.notify("update_graph", "graph", fields)
	}
}

// Transitions implements loop.BatchTransitioner.
func (p *pythonPlugins) Transitions(b *loop.TransitionBatch) {
	runs := make(map[wire.Key]*state.FinishedRun, len(b.Runs))
	for i := range b.Runs {
		runs[b.Runs[i].Key] = &b.Runs[i]
	}

	rows := make([]any, len(b.Transitions))
	for i := range b.Transitions {
		t := &b.Transitions[i]
		var more message.OrderedMap
		if run := runs[t.Key]; run != nil && t.From == state.Processing {
			more = operators.RunFields(run).Without("key", "stimulus_id", "time")
		}
		if f, failed := b.Failures[t.Key]; failed && t.To == state.Erred {
			more = append(more, message.Entry{"exception", &f.Exception}, message.Entry{"traceback", &f.Traceback},
				message.Entry{"exception_text", f.ExceptionText}, message.Entry{"traceback_text", f.TracebackText})
		}
		rows[i] = []any{t.Key, t.From.String(), t.To.String(), t.Stimulus, more}
	}

	batch, err := wire.BodyOpaque(message.NewResponse(rows))
	if err != nil {
		batch = wire.Opaque{Raw: msgp.AppendArrayHeader(nil, 0)}
	}
	p.notify("transition", "transitions", batch)
}
