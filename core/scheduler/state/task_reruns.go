package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// A job that is built again usually has new keys, so nothing says which of its tasks repeat the earlier job's. A task
// therefore waits for all tasks of its function that its client had abandoned by the time of its submission. A client abandons
// tasks by cancelling them, through a failure that leaves them unneeded, or with AbandonKeys. Dropping a future does not.
//
// An abandoned task counts until its run has stopped. Until then it is either an earlierRun, or a task with flagAbandoned for
// which the program still has a future. Only the former can be stopped.
//
// Nested tasks are exempt, because the abandoned task may be the one that waits for them.

// rerunNoticeDelay is how long tasks wait before their client is told why.
const rerunNoticeDelay = time.Second

// clientFunction identifies one client's tasks with the same prefix, or with the same function in it.
type clientFunction struct{ client, name string }

// abandonedFunction exists while a client's abandoned tasks of one prefix may run.
type abandonedFunction struct {
	clientFunction
	names  []clientFunction // its keys in earlierRuns.functions
	prefix *prefix
	tasks  []abandonedTask // oldest first; updateAbandoned removes the stopped ones at the front

	// These describe the wait. They are zero while no task waits.
	waiting     []wire.Key // the tasks with flagAwaitsAbandoned; some may have been released since
	since       clock.Time // when the first began to wait
	progress    clock.Time // when an abandoned task was last seen to end, or else the same as since
	outcomes    uint64     // of the prefix at that time
	isAnnounced bool
}

type abandonedTask struct {
	key   wire.Key
	after int64 // tasks of later generations wait for it
}

// Rerun tells a client that its new tasks wait for the abandoned ones of their function.
type Rerun struct {
	Client, Function string
	Running          []wire.Key // the cancelled runs; empty if the program still has the futures
}

// functionNames returns the names by which t is related to other tasks. Dask names the fused tasks of a collection after some
// of their functions, and an edit may add one.
func functionNames(t *task) (names []clientFunction) {
	words := []string{t.prefix.name}
	if _, isString := t.key.Str(); !isString {
		words = append(words, slices.DeleteFunc(strings.Split(t.key.Name(), "-"), isToken)...)
	}
	words = append(words, t.group.functions...)
	slices.Sort(words)

	for _, word := range slices.Compact(words) {
		names = append(names, clientFunction{client: t.lane.share.client, name: word})
	}
	return names
}

func isToken(word string) bool {
	return word == "" || (strings.Trim(word, "0123456789abcdef") == "" && strings.ContainsAny(word, "0123456789"))
}

// abandonedFunctionOf returns the entry of t's client and prefix, or nil.
func (e *earlierRuns) abandonedFunctionOf(t *task) *abandonedFunction {
	id := clientFunction{client: t.lane.share.client, name: t.prefix.name}
	for _, f := range e.functions[id] {
		if f.clientFunction == id {
			return f
		}
	}
	return nil
}

// abandon makes later tasks of t's function wait for t.
func (m *Machine) abandon(t *task) *abandonedFunction {
	e := &m.earlier
	f := e.abandonedFunctionOf(t)
	if f == nil {
		f = &abandonedFunction{clientFunction: clientFunction{client: t.lane.share.client, name: t.prefix.name}, prefix: t.prefix}
		e.abandoned = append(e.abandoned, f)
	}

	for _, name := range functionNames(t) {
		if !slices.Contains(f.names, name) {
			f.names = append(f.names, name)
			e.functions[name] = append(e.functions[name], f)
		}
	}

	f.tasks = append(f.tasks, abandonedTask{key: t.key, after: m.tasks.lastGeneration})
	return f
}

// noteCancellation handles the run of a task that nobody wants anymore.
func (m *Machine) noteCancellation(r *earlierRun, t *task) {
	switch {
	case t.is(flagAbandoned):
		t.clear(flagAbandoned)
		r.function = m.earlier.abandonedFunctionOf(t)
	case m.event.abandons && !t.isNested():
		r.function = m.abandon(t)
	}
}

// AbandonKeys reports that a client has stopped waiting for tasks although it may still have their futures, or takes that back.
// It also applies to their unfinished inputs.
type AbandonKeys struct {
	Client  string
	Keys    []wire.Key
	Reclaim bool
}

func (e AbandonKeys) apply(m *Machine) {
	if e.Reclaim {
		m.reclaim(m.existingTasks(e.Keys))
		return
	}

	walkInputs(m.existingTasks(e.Keys), func(t *task) bool {
		if !t.state.active() || t.is(flagAbandoned) || t.lane.share.client != e.Client || t.isNested() {
			return false
		}
		t.set(flagAbandoned)
		m.abandon(t)
		return true
	})
}

func (m *Machine) existingTasks(keys []wire.Key) (tasks []*task) {
	for _, k := range keys {
		if t := m.tasks.Get(k); t != nil {
			tasks = append(tasks, t)
		}
	}
	return tasks
}

// walkInputs calls visit for tasks, and for the dependencies of those for which it returns true.
func walkInputs(stack []*task, visit func(*task) bool) {
	for len(stack) > 0 {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if visit(t) {
			for _, e := range t.dependencies {
				stack = append(stack, e.task)
			}
		}
	}
}

// reclaim records that tasks and their inputs are part of current work again.
func (m *Machine) reclaim(tasks []*task) {
	walkInputs(tasks, func(t *task) bool {
		wasAbandoned := t.is(flagAbandoned)
		t.clear(flagAbandoned)
		return wasAbandoned
	})

	for _, f := range m.earlier.abandoned {
		m.updateAbandoned(f)
	}
}

// noteSubmitted reclaims the abandoned tasks that a new graph shares or depends on.
func (m *Machine) noteSubmitted(keys []wire.Key, created []*task) {
	if len(m.earlier.abandoned) == 0 {
		return
	}

	shared := m.existingTasks(keys)
	for _, t := range created {
		for _, e := range t.dependencies {
			shared = append(shared, e.task)
		}
	}
	m.reclaim(shared)
}

// awaitsAbandonedTasks reports whether a task that is ready must stay in the waiting state.
func (m *Machine) awaitsAbandonedTasks(t *task) bool {
	f := m.earlier.blocking(t)
	if f == nil {
		t.clear(flagAwaitsAbandoned)
		return false
	}

	if len(f.waiting) == 0 {
		f.since = m.event.now
		f.progress = m.event.now
		for _, r := range m.runsOf(f) {
			m.probeEarlierRun(r)
		}
	}
	t.set(flagAwaitsAbandoned)
	f.waiting = append(f.waiting, t.key)
	return true
}

// blocking returns the function whose abandoned tasks t must wait for, or nil.
func (e *earlierRuns) blocking(t *task) *abandonedFunction {
	if len(e.abandoned) == 0 || t.is(flagAbandoned) || t.isNested() {
		return nil
	}

	for _, name := range functionNames(t) {
		for _, f := range e.functions[name] {
			if len(f.tasks) > 0 && f.tasks[0].after < t.generation {
				return f
			}
		}
	}
	return nil
}

// runsOf returns the cancelled runs of f that may be in progress.
func (m *Machine) runsOf(f *abandonedFunction) (runs []*earlierRun) {
	for _, r := range m.earlier.list {
		if r.function == f && !r.isOver {
			runs = append(runs, r)
		}
	}
	return runs
}

// updateAbandoned removes f's oldest tasks if they have stopped, and has the tasks that waited for them placed again.
func (m *Machine) updateAbandoned(f *abandonedFunction) {
	if len(f.tasks) == 0 {
		return
	}

	oldest := f.tasks[0].after
	for len(f.tasks) > 0 && !m.mayStillRun(f, f.tasks[0].key) {
		f.tasks = f.tasks[1:]
	}
	if len(f.tasks) > 0 && f.tasks[0].after == oldest {
		return
	}

	for _, t := range m.takeWaiting(f) {
		m.transitions.recommend(t, Processing)
	}
}

func (m *Machine) mayStillRun(f *abandonedFunction, k wire.Key) bool {
	if r := m.earlier.byKey[k]; r != nil && r.function == f {
		return true
	}

	t := m.tasks.Get(k)
	if t != nil && !t.state.active() {
		t.clear(flagAbandoned)
	}
	return t != nil && t.is(flagAbandoned)
}

// takeWaiting ends the wait for f, and returns the tasks that were still in it.
func (m *Machine) takeWaiting(f *abandonedFunction) []*task {
	tasks := slices.DeleteFunc(m.existingTasks(f.waiting), func(t *task) bool { return !t.awaitsAbandonedTasks() })
	f.waiting = nil
	f.isAnnounced = false
	return tasks
}

func (t *task) awaitsAbandonedTasks() bool {
	return t.is(flagAwaitsAbandoned) && t.state == Waiting && t.waitingOn == 0
}

// checkReruns is called on every tick.
func (m *Machine) checkReruns() {
	e := &m.earlier
	for _, f := range e.abandoned {
		m.updateAbandoned(f)

		isAwaited := slices.ContainsFunc(f.waiting, func(k wire.Key) bool {
			t := m.tasks.Get(k)
			return t != nil && t.awaitsAbandonedTasks()
		})
		if isAwaited {
			m.checkAwaitedFunction(f)
		} else {
			m.takeWaiting(f)
		}
	}

	e.abandoned = slices.DeleteFunc(e.abandoned, func(f *abandonedFunction) bool {
		if len(f.tasks) > 0 {
			return false
		}
		for _, name := range f.names {
			e.functions[name] = slices.DeleteFunc(e.functions[name], func(other *abandonedFunction) bool { return other == f })
			if len(e.functions[name]) == 0 {
				delete(e.functions, name)
			}
		}
		return true
	})
}

// checkAwaitedFunction announces the wait for f, and enforces its limits.
func (m *Machine) checkAwaitedFunction(f *abandonedFunction) {
	var running []wire.Key
	obstacle := ""
	for _, r := range m.runsOf(f) {
		if r.since.Sub(f.since) > 0 && r.listed() == nil {
			m.probeEarlierRun(r)
			continue
		}

		running = append(running, r.key)
		if why := m.awaitEarlierRun(r, f.since); why != "" {
			obstacle = why
		}
	}

	// Tasks that are still wanted cannot be stopped. They get as long as they keep finishing.
	if outcomes := uint64(f.prefix.stateEntries[Memory] + f.prefix.stateEntries[Erred]); outcomes != f.outcomes {
		f.outcomes = outcomes
		f.progress = m.event.now
	}
	if t := m.tasks.Get(f.tasks[0].key); t != nil && t.is(flagAbandoned) && m.event.now.Sub(f.progress) >= cancelledRunGrace {
		obstacle = fmt.Sprintf("task %s is unfinished after a minute, and the program has stopped waiting for it but still has its future; "+
			"cancel the earlier futures, or wait for them", t.key.Short())
	}

	if obstacle != "" {
		for _, t := range m.takeWaiting(f) {
			m.refuseOverlap(t, obstacle)
		}
	} else if !f.isAnnounced && m.event.now.Sub(f.since) >= rerunNoticeDelay {
		f.isAnnounced = true
		m.output.Reruns = append(m.output.Reruns, Rerun{Client: f.client, Function: f.name, Running: running})
	}
}
