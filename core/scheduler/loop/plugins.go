package loop

import (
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
	maxPluginCalls      = 10_000          // calls that may wait for one plugin; the transitions of one batch are one call
	pluginAnswerTimeout = time.Second     // for methods that return an answer
	pluginCloseTimeout  = 2 * time.Second // for before_close and close of all plugins together
)

// pluginsTopic is the topic of events about scheduler plugins.
const pluginsTopic = "scheduler-plugins"

// SchedulerPlugins are the registered scheduler plugins.
type SchedulerPlugins struct {
	Registered atomic.Bool // whether there is one; read without the lock
	mu         sync.Mutex
	byName     map[string]*PluginRunner
	closed     bool // no more plugins are accepted
}

// PluginRunner calls the methods of one plugin, in order, in its own goroutine. A slow
// plugin delays nobody else.
type PluginRunner struct {
	l           *Loop
	host        hook.Scheduler // what the plugin sees
	name        string
	plugin      hook.SchedulerPlugin
	queue       chan pluginCall
	stop        chan struct{}
	done        chan struct{} // closed when the goroutine has ended
	stopped     sync.Once
	missesCalls bool            // its queue is full; owned by the loop
	failed      map[string]bool // methods that have panicked; owned by the goroutine
}

// pluginCall is a queued call of a plugin's method.
type pluginCall struct {
	method string // Dask's name
	f      func()
}

// Get returns the plugin with a name, or nil.
func (s *SchedulerPlugins) Get(name string) *PluginRunner {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName[name]
}

// add adds a plugin and starts its goroutine. It returns the plugin that had the same
// name, if another request registered one in the meantime. It fails when the scheduler
// closes.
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
	go r.run() // close waits for it with a timeout, since a plugin may hang
	return old, nil
}

// remove removes a plugin, unless another one has taken its name.
func (s *SchedulerPlugins) remove(r *PluginRunner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName[r.name] == r {
		delete(s.byName, r.name)
	}
	s.Registered.Store(len(s.byName) > 0)
}

// AddSchedulerPlugin notifies a plugin of everything that happens from now on.
func (l *Loop) AddSchedulerPlugin(ctx context.Context, name string, p hook.SchedulerPlugin, host hook.Scheduler) error {
	r := &PluginRunner{
		l: l, host: host, name: name, plugin: p, failed: map[string]bool{},
		queue: make(chan pluginCall, maxPluginCalls), stop: make(chan struct{}), done: make(chan struct{}),
	}
	old, err := l.SchedulerPlugins.add(r)
	if err != nil {
		return err
	}
	if old != nil {
		l.RemoveSchedulerPlugin(ctx, old)
	}
	l.Log.Info("scheduler plugin started", "plugin", name)
	return l.Do(ctx, func() {
		if l.SchedulerPlugins.Get(name) != r { // it was replaced in the meantime
			return
		}
		if len(l.pluginRunners) == 0 {
			l.seenTransitions = l.Machine.Transitions()
		}
		l.pluginRunners = append(l.pluginRunners, r)
	})
}

// RemoveSchedulerPlugin removes and closes a plugin, which may take until ctx ends.
func (l *Loop) RemoveSchedulerPlugin(ctx context.Context, r *PluginRunner) {
	l.SchedulerPlugins.remove(r)
	_ = l.Do(ctx, func() {
		l.pluginRunners = slices.DeleteFunc(slices.Clone(l.pluginRunners), func(x *PluginRunner) bool { return x == r })
	})
	r.close(ctx)
}

// run makes the queued calls until the plugin is closed.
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
		if v := recover(); v != nil {
			if !r.failed[c.method] { // log it once for each method
				r.failed[c.method] = true
				r.l.LogPluginError(r.name, c.method, fmt.Errorf("panic: %v", v))
			}
		}
	}()
	c.f()
}

// close makes the calls that are still queued, then closes the plugin. It gives up when
// ctx ends.
func (r *PluginRunner) close(ctx context.Context) {
	r.stopped.Do(func() {
		if h, ok := r.plugin.(hook.Closer); ok {
			r.callAndWait(ctx, "close", h.Close)
		}
		close(r.stop)
	})
	select {
	case <-r.done:
	case <-ctx.Done():
	}
}

// callAndWait queues a call and waits for its end.
func (r *PluginRunner) callAndWait(ctx context.Context, method string, f func(context.Context) error) {
	done := make(chan struct{})
	call := pluginCall{method, func() {
		defer close(done)
		if err := f(hook.WithHost(ctx, r.host)); err != nil {
			r.l.LogPluginError(r.name, method, err)
		}
	}}
	select {
	case r.queue <- call:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
		r.l.LogPluginError(r.name, method, errors.New("it did not end in time"))
	}
}

// sorted returns the plugins in the order of their names.
func (s *SchedulerPlugins) sorted() (rs []*PluginRunner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range slices.Sorted(maps.Keys(s.byName)) {
		rs = append(rs, s.byName[n])
	}
	return rs
}

// Pagers returns the plugins that have a page, by name.
func (s *SchedulerPlugins) Pagers() map[string]hook.Pager {
	pagers := map[string]hook.Pager{}
	for _, r := range s.sorted() {
		if p, ok := r.plugin.(hook.Pager); ok {
			pagers[r.name] = p
		}
	}
	return pagers
}

// BeforeClose calls before_close of all plugins.
func (s *SchedulerPlugins) BeforeClose(ctx context.Context) {
	s.each(ctx, func(ctx context.Context, r *PluginRunner) {
		if b, ok := r.plugin.(hook.BeforeCloser); ok {
			r.callAndWait(ctx, "before_close", b.BeforeClose)
		}
	})
}

// Close closes all plugins and accepts no more.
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

// LogPluginError reports the error of a plugin in the log and as an event.
func (l *Loop) LogPluginError(plugin, method string, err error) {
	l.Log.Warn("a scheduler plugin failed", "plugin", plugin, "hook", method, "error", err)
	l.Post(func() {
		l.RecordFields(pluginsTopic, message.OrderedMap{
			{"action", "scheduler-plugin-error"}, {"plugin", plugin}, {"hook", method}, {"error", err.Error()},
		})
	})
}

// MethodFilter is a plugin that wants only some of the calls for which it has methods.
type MethodFilter interface {
	// WantsCalls reports whether the plugin wants calls of a method, by Dask's name. Any
	// goroutine may ask.
	WantsCalls(method string) bool
}

func (r *PluginRunner) wants(method string) bool {
	f, ok := r.plugin.(MethodFilter)
	return !ok || f.WantsCalls(method)
}

// NotifyPlugins queues a call for each plugin that is an M, and does not wait. method is
// Dask's name of the plugin's method, for the log.
func NotifyPlugins[M any](l *Loop, method string, call func(plugin M)) {
	for _, r := range l.pluginRunners {
		if p, ok := r.plugin.(M); ok && r.wants(method) {
			r.enqueue(pluginCall{method, func() { call(p) }})
		}
	}
}

// WaitForPlugin waits until a plugin has handled everything that has happened so far.
func (l *Loop) WaitForPlugin(ctx context.Context, name string) error {
	r := l.SchedulerPlugins.Get(name)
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
		return fmt.Errorf("scheduler plugin %s has not handled all events: %w", name, context.Cause(ctx))
	}
}

func (r *PluginRunner) enqueue(c pluginCall) {
	select {
	case r.queue <- c:
		r.missesCalls = false
	default:
		if !r.missesCalls { // log it once each time
			r.missesCalls = true
			r.l.LogPluginError(r.name, c.method, fmt.Errorf("it is too slow: %d calls wait, and further ones are dropped", maxPluginCalls))
		}
	}
}

// TransitionBatch are transitions, oldest first, with what Dask's plugins get beside them.
type TransitionBatch struct {
	Transitions []state.Transition
	Runs        []state.FinishedRun // that have caused some of the transitions
	Failures    map[wire.Key]state.TaskFailure
}

// BatchTransitioner is a plugin that takes many transitions at once.
type BatchTransitioner interface{ Transitions(b *TransitionBatch) }

// SubmittedGraph is a graph that a client has submitted.
type SubmittedGraph struct {
	Client      string
	Keys        []wire.Key // of the results that the client wants
	Tasks       []wire.Key
	Annotations []wire.Opaque // of each of Tasks
}

// GraphReceiver is a plugin that gets more of a graph than a hook.GraphUpdater.
type GraphReceiver interface{ ReceiveGraph(g *SubmittedGraph) }

// notifyGraph tells the plugins which graph a client submits.
func (r *clientReader) notifyGraph(wanted []wire.Key, tasks []wire.TaskDef) {
	g := &SubmittedGraph{Client: r.id, Keys: wanted, Tasks: make([]wire.Key, len(tasks)), Annotations: make([]wire.Opaque, len(tasks))}
	for i := range tasks {
		g.Tasks[i], g.Annotations[i] = tasks[i].Key, tasks[i].Annotations
	}
	r.do(func() {
		NotifyPlugins(r.l, "update_graph", func(p hook.GraphUpdater) { p.UpdateGraph(r.id, g.Tasks) })
		NotifyPlugins(r.l, "update_graph", func(p GraphReceiver) { p.ReceiveGraph(g) })
	})
}

// notifyTransitions passes the transitions since the last call to the plugins.
func (l *Loop) notifyTransitions() {
	if !slices.ContainsFunc(l.pluginRunners, func(r *PluginRunner) bool { return r.wants("transition") }) {
		l.seenTransitions = l.Machine.Transitions()
		return
	}
	var ts []state.Transition
	ts, l.seenTransitions = l.Machine.TransitionsSince(l.seenTransitions)
	if len(ts) == 0 {
		return
	}
	NotifyPlugins(l, "transition", func(p hook.Transitioner) {
		for i := range ts {
			t := &ts[i]
			p.Transition(hook.Transition{Key: t.Key, From: t.From.String(), To: t.To.String(), Stimulus: t.Stimulus, Time: t.Time})
		}
	})
	var batch *TransitionBatch
	for _, r := range l.pluginRunners {
		p, ok := r.plugin.(BatchTransitioner)
		if !ok || !r.wants("transition") {
			continue
		}
		if batch == nil {
			batch = l.transitionBatch(ts)
		}
		r.enqueue(pluginCall{"transition", func() { p.Transitions(batch) }})
	}
}

// RecordRuns makes the runs that finish from now on a part of the next TransitionBatch.
// The loop calls it.
func (l *Loop) RecordRuns() {
	l.Machine.StartTaskStream(l.options.TaskStreamLength)
	l.seenRuns = l.Machine.TaskStreamTotal()
}

func (l *Loop) transitionBatch(ts []state.Transition) *TransitionBatch {
	b := &TransitionBatch{Transitions: ts, Runs: l.Machine.TaskStream(l.seenRuns)}
	l.seenRuns = l.Machine.TaskStreamTotal()
	for i := range ts {
		if ts[i].To != state.Erred {
			continue
		}
		if t, known := l.Machine.Task(ts[i].Key); known {
			if b.Failures == nil {
				b.Failures = map[wire.Key]state.TaskFailure{}
			}
			b.Failures[t.Key] = t.TaskFailure
		}
	}
	return b
}

// ApproveScaleDown returns the workers that no plugin objects to closing.
func (l *Loop) ApproveScaleDown(ctx context.Context, addresses []string) []string {
	for _, r := range l.SchedulerPlugins.sorted() {
		h, ok := r.plugin.(hook.Downscaler)
		if !ok || !r.wants("valid_workers_downscaling") {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, pluginAnswerTimeout)
		var valid []string
		err := hook.Guard(ctx, "its answer", func(context.Context) error {
			valid = h.ValidWorkersDownscaling(addresses)
			return nil
		})
		cancel()
		if err != nil {
			l.LogPluginError(r.name, "valid_workers_downscaling", err)
			continue
		}
		addresses = valid
	}
	return addresses
}
