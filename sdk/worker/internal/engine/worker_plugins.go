package engine

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

const (
	transitionsTimeout  = 30 * time.Second // limit for plugins to handle a batch of transitions
	closePluginsTimeout = 5 * time.Second  // limit for tearing down all plugins

	// maxQueuedTransitions is the number of transition batches buffered for slow plugins.
	// Further batches are dropped.
	maxQueuedTransitions = 1000
)

// plugins holds the user plugins installed on the worker.
type plugins struct {
	installed   *hook.Set[hook.Worker] // the plugins that run in this process
	userMetrics *userMetrics           // user-defined metrics and startup information

	// transitions carries task transitions from the inbox to notifyTransitions, so that plugins cannot block tasks.
	transitions chan []state.Transition

	logForwarders sync.Map // names of the log forwarding plugins; changed by forwardLogs

	// installing is held by installPlugins. If the connection breaks during one call, the worker registers again and
	// makes another, which would set up the plugins that the first has not finished.
	installing sync.Mutex

	mu       sync.Mutex        // guards the fields below, which assignPlugins sets
	assigned wire.Opaque       // plugins assigned at the last registration
	programs map[string]string // program of each assigned plugin that has one, by plugin name
}

func newPlugins(w *Worker) plugins {
	return plugins{
		installed:   hook.NewSet[hook.Worker](w, w.settings.Registry),
		userMetrics: newUserMetrics(w, w.settings),
		transitions: make(chan []state.Transition, maxQueuedTransitions),
	}
}

// assignPlugins records the plugins that the scheduler assigned at registration. Plugins
// from a Dask scheduler are pickled Python objects and are ignored.
func (w *Worker) assignPlugins(scheduler wire.Peer, assigned wire.Opaque, programs map[string]string) {
	if !scheduler.GDask {
		return
	}

	// A scheduler in this process passes the map by reference, but it is decoded from bytes.
	if m, ok := assigned.Ref.(msgp.Marshaler); ok && len(assigned.Raw) == 0 {
		assigned.Raw, _ = m.MarshalMsg(nil) // encoding a map of byte slices cannot fail
	}

	w.plugins.forwardAssignedLogs(assigned)

	w.plugins.mu.Lock()
	defer w.plugins.mu.Unlock()

	w.plugins.assigned = assigned
	w.plugins.programs = programs
}

// installPlugins sets up the assigned plugins, skipping any installed in an earlier
// session. Failures are logged and do not stop the worker.
func (w *Worker) installPlugins() {
	p := &w.plugins

	p.installing.Lock()
	defer p.installing.Unlock()

	p.mu.Lock()
	assigned := p.assigned
	programs := p.programs
	p.mu.Unlock()

	names, packed, err := hook.DecodePlugins(assigned)
	if err != nil {
		w.logs.Warn("failed to install scheduler-assigned plugins", "error", err)
		return
	}

	installed := map[string]bool{}
	_ = p.installed.Each(w.ctx, func(name string, _ hook.Plugin[hook.Worker]) { installed[name] = true })

	for i, name := range names {
		if installed[name] || strings.HasPrefix(name, forwardPlugin) {
			continue
		}
		if err := w.installPlugin(w.ctx, name, packed[i], programs[name]); err != nil {
			w.logs.Error("plugin failed", "plugin", name, "error", err)
		}
	}

	w.python.installPlugins()
	w.updateTransitionPlugins()
}

// changePlugin handles plugin-add and plugin-remove. The context is done when the worker
// stops or the caller disconnects.
func (w *Worker) changePlugin(ctx context.Context, op string, request wire.Opaque) any {
	name, _ := request.Field("name")
	if w.plugins.forwardLogs(name.Text(), op == "plugin-add") {
		return map[string]any{"status": "OK"}
	}

	defer w.updateTransitionPlugins()

	if reply, hosted := w.changeHostedPlugin(ctx, op, name.Text(), request); hosted {
		return reply
	}
	if op == "plugin-remove" {
		return hook.RemovePlugin(ctx, w.plugins.installed, request)
	}

	_, reply := hook.AddPlugin(ctx, w.plugins.installed, request)
	return reply
}

// closePlugins tears down all plugins and then the preloads during shutdown.
func (w *Worker) closePlugins() {
	ctx, cancel := context.WithTimeout(context.Background(), closePluginsTimeout)
	defer cancel()

	if err := w.plugins.installed.Close(ctx); err != nil {
		w.logs.Warn("failed to close plugins", "error", err)
	}
	w.settings.Preload.Teardown("worker", w, w.settings.Registry)
}

// updateTransitionPlugins rechecks whether any plugin observes task transitions after
// plugins are added or removed. If none does, transitions add no overhead.
func (w *Worker) updateTransitionPlugins() {
	found := w.programs.FollowsTasks() || w.python.observesTransitions.Load()
	_ = w.plugins.installed.Each(w.ctx, func(_ string, p hook.Plugin[hook.Worker]) {
		_, observesTransitions := p.(hook.WorkerTransition)
		found = found || observesTransitions
	})

	w.inbox.Do(func(s *taskState) {
		if found && !s.sendTransitions { // start from the next transition
			_, s.transitionsSent = s.machine.TransitionsSince(^uint64(0))
		}
		s.sendTransitions = found
	})
}

// queueTransitions queues the transitions since the previous call without blocking.
func (w *Worker) queueTransitions(s *taskState) {
	var transitions []state.Transition
	transitions, s.transitionsSent = s.machine.TransitionsSince(s.transitionsSent)
	if len(transitions) == 0 {
		return
	}

	select {
	case w.plugins.transitions <- transitions:
		s.transitionsLost = false
	default:
		if !s.transitionsLost {
			s.transitionsLost = true
			w.logs.Warn("plugin is falling behind; dropping transitions")
		}
	}
}

// notifyTransitions delivers task transitions to plugins until the worker stops.
func (w *Worker) notifyTransitions() {
	for {
		select {
		case transitions := <-w.plugins.transitions:
			ctx, cancel := context.WithTimeout(w.ctx, transitionsTimeout)
			_ = w.plugins.installed.Each(ctx, func(name string, p hook.Plugin[hook.Worker]) {
				if observer, ok := p.(hook.WorkerTransition); ok {
					w.notifyPlugin(ctx, name, observer, transitions)
				}
			})
			cancel()

			if w.programs.FollowsTasks() {
				w.programs.SendTransitions(transitionsBody(transitions))
			}
			if w.python.observesTransitions.Load() {
				w.programs.Notify(PythonHost, programhost.OpTransitions, transitionsBody(transitions))
			}

		case <-w.ctx.Done():
			return
		}
	}
}

// notifyPlugin calls one plugin, abandoning the call if ctx is done first.
func (w *Worker) notifyPlugin(
	ctx context.Context, name string, plugin hook.WorkerTransition, transitions []state.Transition,
) {
	err := hook.Guard(ctx, "transition", func(context.Context) error {
		for _, t := range transitions {
			plugin.Transition(t.Key, t.From.String(), t.To.String())
		}
		return nil
	})
	if err != nil {
		w.logs.Error("plugin failed", "plugin", name, "error", err)
	}
}

// changeHostedPlugin handles plugin-add and plugin-remove for plugins that run in a
// program host. It returns false if the plugin belongs to this process.
func (w *Worker) changeHostedPlugin(ctx context.Context, op, name string, request wire.Opaque) (reply any, hosted bool) {
	program, isOther := w.otherProgram(request)

	var err error
	switch {
	case op == "plugin-remove":
		isGo := func(program string) bool { return program != PythonHost }
		reply, hosted, err = w.programs.RemovePlugin(ctx, isGo, name, request)
	case isOther:
		reply, err = w.programs.AddPlugin(ctx, program, name, request)
		hosted = true
	}

	if err != nil {
		return wire.FailureOf(err), hosted
	}
	return reply, hosted
}

// installPlugin sets up a plugin assigned by the scheduler, in the program that defines it.
func (w *Worker) installPlugin(ctx context.Context, name string, constructor []byte, program string) error {
	fields := map[string]any{"name": name, hook.PluginField: constructor, hook.ProgramField: program}
	request, err := wire.OpaqueOf(fields)
	if err != nil {
		return err
	}

	if _, other := w.otherProgram(request); !other {
		_, err = w.plugins.installed.Add(ctx, name, constructor)
		return err
	}

	if w.programs.HasPlugin(program, name) { // installed in an earlier session
		return nil
	}

	reply, err := w.programs.AddPlugin(ctx, program, name, request)
	if err != nil {
		return err
	}
	return pluginError(reply)
}

// pluginError extracts the error, if any, from a process's reply to a plugin setup request.
func pluginError(reply wire.Opaque) error {
	if status, _ := reply.Field("status"); status.Text() != "OK" {
		text, _ := reply.Field("exception_text")
		return errors.New(text.Text())
	}
	return nil
}

// transitionsBody encodes the body of a programhost.OpTransitions request.
func transitionsBody(transitions []state.Transition) wire.Opaque {
	raw := msgp.AppendArrayHeader(nil, uint32(len(transitions)))
	for i := range transitions {
		t := &transitions[i]
		raw = msgp.AppendArrayHeader(raw, 3)
		raw = append(raw, t.Key...)
		raw = msgp.AppendString(raw, t.From.String())
		raw = msgp.AppendString(raw, t.To.String())
	}
	return wire.Opaque{Raw: raw}
}
