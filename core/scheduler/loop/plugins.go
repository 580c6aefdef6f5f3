package loop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// Limits for scheduler plugins.
const (
	maxPluginCalls        = 10_000          // queue length per plugin; a batch of transitions counts as one call
	pluginResponseTimeout = 5 * time.Second // for hooks that return a value
	pluginCloseTimeout    = 2 * time.Second // for before_close and close, shared by all plugins
	graphHookTimeout      = 5 * time.Minute // for update_graph, and the earlier events that are queued before it
)

// pluginsTopic is the event topic for scheduler plugins.
const pluginsTopic = "scheduler-plugins"

// SchedulerPlugins is the set of registered scheduler plugins.
type SchedulerPlugins struct {
	Registered atomic.Bool // true if any plugin is registered; read without the lock
	mu         sync.Mutex
	byName     map[string]*PluginRunner
	closed     bool // no longer accepting plugins
}

// PluginRunner calls one plugin's methods in order on a dedicated goroutine, so a slow
// plugin does not delay anything else.
type PluginRunner struct {
	l             *Loop
	host          hook.Scheduler // scheduler API exposed to the plugin
	name          string
	plugin        hook.SchedulerPlugin
	queue         chan pluginCall
	stop          chan struct{}
	done          chan struct{} // closed when the goroutine exits
	stopped       sync.Once
	droppingCalls bool            // queue is full; owned by the loop
	failed        map[string]bool // methods that have panicked; owned by the goroutine
}

// pluginCall is a queued call to a plugin method.
type pluginCall struct {
	method string // Dask's name for the method
	f      func()
}

// Plugins returns the scheduler plugins. It may be called from any goroutine.
func (l *Loop) Plugins() *SchedulerPlugins { return &l.plugins }

// Get returns the named plugin, or nil if there is none.
func (s *SchedulerPlugins) Get(name string) *PluginRunner {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName[name]
}

// add registers a plugin and starts its goroutine. If a concurrent request registered a
// plugin with the same name, add returns the one it replaced. It fails if the scheduler
// is closing.
func (s *SchedulerPlugins) add(r *PluginRunner) (old *PluginRunner, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return nil, ErrClosed
	}

	if s.byName == nil {
		s.byName = map[string]*PluginRunner{}
	}

	old = s.byName[r.name]
	s.byName[r.name] = r
	s.Registered.Store(true)
	go r.run() // close waits with a timeout, since a plugin may hang
	return old, nil
}

// remove unregisters a plugin, unless it has already been replaced.
func (s *SchedulerPlugins) remove(r *PluginRunner) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.byName[r.name] == r {
		delete(s.byName, r.name)
	}
	s.Registered.Store(len(s.byName) > 0)
}

// AddSchedulerPlugin registers a plugin to be notified of all subsequent events.
func (l *Loop) AddSchedulerPlugin(ctx context.Context, name string, p hook.SchedulerPlugin, host hook.Scheduler) error {
	r := &PluginRunner{
		l:      l,
		host:   host,
		name:   name,
		plugin: p,
		failed: map[string]bool{},
		queue:  make(chan pluginCall, maxPluginCalls),
		stop:   make(chan struct{}),
		done:   make(chan struct{}),
	}

	old, err := l.plugins.add(r)
	if err != nil {
		return err
	}
	if old != nil {
		l.RemoveSchedulerPlugin(ctx, old)
	}

	l.log.Info("scheduler plugin started", "plugin", name)

	return l.Do(ctx, func() {
		if l.plugins.Get(name) != r { // replaced concurrently
			return
		}
		if len(l.pluginRunners) == 0 {
			l.seenTransitions = l.Machine().Transitions()
		}
		l.pluginRunners = append(l.pluginRunners, r)
	})
}

// RemoveSchedulerPlugin unregisters and closes a plugin. It may block until ctx is done.
func (l *Loop) RemoveSchedulerPlugin(ctx context.Context, r *PluginRunner) {
	l.plugins.remove(r)
	_ = l.Do(ctx, func() {
		l.pluginRunners = slices.DeleteFunc(slices.Clone(l.pluginRunners), func(x *PluginRunner) bool { return x == r })
		l.notifyTransitions() // stops recording them if no plugin is left
	})
	r.close(ctx)
}

// run executes queued calls until the plugin is closed.
func (r *PluginRunner) run() {
	defer close(r.done)

	for {
		select {
		case c := <-r.queue:
			r.call(c)
		case <-r.stop:
			return
		}
	}
}

func (r *PluginRunner) call(c pluginCall) {
	defer func() {
		v := recover()
		if v != nil && !r.failed[c.method] { // log once per method
			r.failed[c.method] = true
			r.l.LogPluginError(r.name, c.method, fmt.Errorf("panic: %v", v))
		}
	}()
	c.f()
}

// close drains the queued calls and then closes the plugin. It gives up when ctx is done.
func (r *PluginRunner) close(ctx context.Context) {
	r.stopped.Do(func() {
		if h, ok := r.plugin.(hook.Closer); ok {
			_ = r.callAndWait(ctx, "close", h.Close)
		}
		close(r.stop)
	})

	select {
	case <-r.done:
	case <-ctx.Done():
	}
}

// callAndWait queues a call and waits for it to return. It logs any error, except ErrClosed for a closed plugin.
func (r *PluginRunner) callAndWait(ctx context.Context, method string, f func(context.Context) error) (err error) {
	done := make(chan error, 1)
	call := pluginCall{method, func() {
		result := errors.New("the hook panicked")
		defer func() { done <- result }()
		result = f(hook.WithHost(ctx, r.host))
	}}
	select {
	case r.queue <- call:
	case <-ctx.Done():
	}

	select {
	case err = <-done:
	case <-r.done:
		return ErrClosed
	case <-ctx.Done():
		err = fmt.Errorf("timed out: %w", context.Cause(ctx))
	}

	if err != nil {
		r.l.LogPluginError(r.name, method, err)
	}
	return err
}

// sorted returns the plugins sorted by name.
func (s *SchedulerPlugins) sorted() (rs []*PluginRunner) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, n := range slices.Sorted(maps.Keys(s.byName)) {
		rs = append(rs, s.byName[n])
	}
	return rs
}

// Pagers returns the plugins that provide a dashboard page, keyed by name.
func (s *SchedulerPlugins) Pagers() map[string]hook.Pager {
	pagers := map[string]hook.Pager{}
	for _, r := range s.sorted() {
		if p, ok := r.plugin.(hook.Pager); ok {
			pagers[r.name] = p
		}
	}
	return pagers
}

// BeforeClose calls the before_close hook of every plugin.
func (s *SchedulerPlugins) BeforeClose(ctx context.Context) {
	s.each(ctx, func(ctx context.Context, r *PluginRunner) {
		if b, ok := r.plugin.(hook.BeforeCloser); ok {
			_ = r.callAndWait(ctx, "before_close", b.BeforeClose)
		}
	})
}

// Close closes all plugins and rejects new ones.
func (s *SchedulerPlugins) Close(ctx context.Context) {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.each(ctx, func(ctx context.Context, r *PluginRunner) { r.close(ctx) })
}

func (s *SchedulerPlugins) each(ctx context.Context, f func(context.Context, *PluginRunner)) {
	ctx, cancel := context.WithTimeout(ctx, pluginCloseTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for _, r := range s.sorted() {
		wg.Go(func() { f(ctx, r) })
	}
	wg.Wait()
}

// LogPluginError logs a plugin error and records it as an event.
func (l *Loop) LogPluginError(plugin, method string, err error) {
	l.log.Warn("scheduler plugin failed", "plugin", plugin, "hook", method, "error", err)
	l.Post(func() {
		l.RecordFields(pluginsTopic, message.OrderedMap{
			{"action", "scheduler-plugin-error"}, {"plugin", plugin}, {"hook", method}, {"error", err.Error()},
		})
	})
}

// MethodFilter is implemented by plugins that want calls to only some of the methods they
// define.
type MethodFilter interface {
	// WantsCalls reports whether the plugin wants calls to the method with the given Dask
	// name. It must be safe for concurrent use.
	WantsCalls(method string) bool
}

func (r *PluginRunner) wants(method string) bool {
	f, ok := r.plugin.(MethodFilter)
	return !ok || f.WantsCalls(method)
}

// NotifyPlugins queues a call for every plugin that implements M and returns immediately.
// The method argument is Dask's name for the hook and is used in log messages.
func NotifyPlugins[M any](l *Loop, method string, call func(plugin M)) {
	for _, r := range l.pluginRunners {
		if p, ok := r.plugin.(M); ok && r.wants(method) {
			r.enqueue(pluginCall{method, func() { call(p) }})
		}
	}
}

// WaitForPlugin waits until the named plugin has handled all events so far.
func (l *Loop) WaitForPlugin(ctx context.Context, name string) error {
	r := l.plugins.Get(name)
	if r == nil {
		return nil
	}

	done := make(chan struct{})
	err := l.Do(ctx, func() {
		l.notifyTransitions()
		r.enqueue(pluginCall{"", func() { close(done) }})
	})
	if err != nil {
		return err
	}

	select {
	case <-done:
		return nil
	case <-r.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("waiting for scheduler plugin %s to handle pending events: %w", name, context.Cause(ctx))
	}
}

func (r *PluginRunner) enqueue(c pluginCall) {
	select {
	case r.queue <- c:
		r.droppingCalls = false
	default:
		if !r.droppingCalls { // log once per episode
			r.droppingCalls = true
			r.l.LogPluginError(r.name, c.method,
				fmt.Errorf("plugin is too slow: %d calls are queued, dropping new ones", maxPluginCalls))
		}
	}
}

// TransitionBatch holds transitions, oldest first, and the related data that Dask plugins receive with them.
type TransitionBatch struct {
	Changes []*state.TaskChange
	Runs    []state.FinishedRun // runs that caused some of the transitions
}

// BatchTransitioner is implemented by plugins that receive transitions in batches.
type BatchTransitioner interface{ Transitions(b *TransitionBatch) }

// SubmittedGraph describes a graph that has been admitted, but not applied yet.
type SubmittedGraph struct {
	Client, Stimulus string
	Keys             []wire.Key       // results that the client wants
	Created          []state.TaskView // tasks that it will define
	Existing         []wire.Key       // other tasks that it refers to
}

// GraphReceiver is implemented by plugins that new tasks must wait for.
type GraphReceiver interface {
	// ReceiveGraph returns the allowed workers of the tasks for which it changes them. An error fails the graph.
	ReceiveGraph(ctx context.Context, g *SubmittedGraph) (map[wire.Key][]string, error)
}

// runGraphHooks returns the admitted graph e with the plugins' restrictions, and whether to apply it. submitted has
// its tasks as the client sent them. As with admission plugins, the client's stream waits, and the loop does not.
func (r *clientReader) runGraphHooks(m *wire.UpdateGraph, submitted []wire.TaskDef, e state.UpdateGraph) (_ state.UpdateGraph, ok bool) {
	for _, runner := range r.l.plugins.sorted() {
		p, receives := runner.plugin.(GraphReceiver)
		if !receives || !runner.wants("update_graph") {
			continue
		}

		r.push() // the hook must see the effects of earlier messages
		workers, err := runner.receiveGraph(p, e)
		if err != nil && (errors.Is(err, ErrClosed) || r.l.ctx.Err() != nil) {
			r.undecided = true
			return e, false
		}
		if err != nil {
			r.failGraph(m, fmt.Errorf("the graph did not run because a scheduler plugin's update_graph hook did not finish: %w", err))
			return e, false
		}
		if len(workers) == 0 {
			continue
		}

		submitted = slices.Clone(submitted) // an in-process client may send the same definitions again
		for i := range submitted {
			submitted[i].RunSpec = e.Tasks[i].RunSpec // which is interned
			if allowed, changed := workers[submitted[i].Key]; changed {
				submitted[i].Workers = allowed
			}
		}

		// Admission plugins have the last word. They start from the client's settings, or their changes would add up.
		e.Tasks, ok = r.admitGraph(m, submitted)
		if !ok {
			return e, false
		}
	}

	keys := make([]wire.Key, len(e.Tasks))
	for i := range e.Tasks {
		keys[i] = e.Tasks[i].Key
	}
	r.do(func() { NotifyPlugins(r.l, "update_graph", func(p hook.GraphUpdater) { p.UpdateGraph(r.id, keys) }) })
	return e, true
}

// receiveGraph calls p, which is the runner's plugin, after all earlier events, and waits for it.
func (r *PluginRunner) receiveGraph(p GraphReceiver, e state.UpdateGraph) (map[wire.Key][]string, error) {
	tooSlow := fmt.Errorf("no result within %v; make the plugin's hooks faster, or unregister it", graphHookTimeout)
	ctx, cancel := context.WithTimeoutCause(r.l.ctx, graphHookTimeout, tooSlow)
	defer cancel()

	g := &SubmittedGraph{Client: e.Client, Keys: e.Keys}
	g.Stimulus = cmp.Or(e.StimulusID, fmt.Sprintf("update-graph-%f", message.UnixNow()))
	err := r.l.Do(ctx, func() {
		r.l.notifyTransitions()
		g.Created, g.Existing = r.l.Machine().PreviewGraph(r.l.session.Now(), &e)
	})
	if err != nil {
		return nil, err
	}

	var workers map[wire.Key][]string
	err = r.callAndWait(ctx, "update_graph", func(ctx context.Context) (err error) {
		if ctx.Err() != nil { // the graph has failed while this call was queued
			return ctx.Err()
		}
		workers, err = p.ReceiveGraph(ctx, g)
		return err
	})
	if err != nil {
		return nil, err
	}
	return workers, nil
}

// notifyTransitions sends plugins the transitions since the previous call.
func (l *Loop) notifyTransitions() {
	l.notifyBatches()

	if !slices.ContainsFunc(l.pluginRunners, func(r *PluginRunner) bool { return r.wants("transition") }) {
		l.seenTransitions = l.Machine().Transitions()
		return
	}

	var ts []state.Transition
	ts, l.seenTransitions = l.Machine().TransitionsSince(l.seenTransitions)
	if len(ts) == 0 {
		return
	}

	NotifyPlugins(l, "transition", func(p hook.Transitioner) {
		for i := range ts {
			t := &ts[i]
			p.Transition(hook.Transition{
				Key:      t.Key,
				From:     t.From.String(),
				To:       t.To.String(),
				Stimulus: t.Stimulus,
				Time:     t.Time,
			})
		}
	})
}

// notifyBatches sends each BatchTransitioner the changes since the previous call. They are recorded only while one wants them.
func (l *Loop) notifyBatches() {
	batch := TransitionBatch{Changes: l.Machine().TakeChanges()}
	l.Machine().RecordChanges(false)
	if len(batch.Changes) > 0 {
		batch.Runs = l.Machine().TaskStream(l.seenRuns)
		l.seenRuns = l.Machine().TaskStreamTotal()
	}

	for _, r := range l.pluginRunners {
		p, ok := r.plugin.(BatchTransitioner)
		if !ok || !r.wants("transition") {
			continue
		}

		l.Machine().RecordChanges(true)
		if len(batch.Changes) > 0 {
			r.enqueue(pluginCall{"transition", func() { p.Transitions(&batch) }})
		}
	}
}

// RecordRuns starts recording the changes and finished runs for each TransitionBatch. It must be called on the loop.
func (l *Loop) RecordRuns() {
	l.Machine().RecordChanges(true)
	l.Machine().StartTaskStream(l.options.TaskStreamLength)
	l.seenRuns = l.Machine().TaskStreamTotal()
}

// ApproveScaleDown returns the subset of addresses that all plugins agree to close. A plugin
// that does not answer in time agrees to none.
func (l *Loop) ApproveScaleDown(ctx context.Context, addresses []string) []string {
	for _, r := range l.plugins.sorted() {
		h, ok := r.plugin.(hook.Downscaler)
		if !ok || !r.wants("valid_workers_downscaling") {
			continue
		}

		ctx, cancel := context.WithTimeout(ctx, pluginResponseTimeout)
		var valid []string
		err := hook.Guard(ctx, "the hook", func(context.Context) error {
			valid = h.ValidWorkersDownscaling(addresses)
			return nil
		})
		cancel()

		if err != nil {
			l.LogPluginError(r.name, "valid_workers_downscaling", err)
			if errors.Is(err, context.DeadlineExceeded) {
				return nil // its answer may be a veto, and the caller asks again later
			}
			continue
		}
		addresses = valid
	}

	return addresses
}
