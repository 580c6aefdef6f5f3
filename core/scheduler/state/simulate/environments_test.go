package simulate

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

const (
	pythonRuntime = "python"
	importDelay   = 2 * time.Second // from a worker's first Python task until its process is ready
)

// pythonProcess is the Python side of a gdask worker in the environments scenario.
type pythonProcess struct {
	binding   string        // set by its nanny or by its first task
	boundAt   time.Duration // when binding was set
	readyAt   time.Duration // set by its first task
	switching bool          // from a request to switch until that has failed

	// unboundReports counts the registrations and reports that said it was unbound. Any but the first can
	// arrive after a task has bound it, and make the scheduler send tasks of another environment.
	unboundReports int
}

// environmentName returns the ID of the ith environment. The first is the workers' own.
func environmentName(i int) string {
	if i == 0 {
		return ""
	}
	return fmt.Sprint("env", i)
}

// chooseRuntime makes most tasks Python tasks. Those wait indefinitely for a suitable worker, so they must have no
// restrictions that faults can make unsatisfiable.
func (w *World) chooseRuntime(t *wire.TaskDef) {
	isRestricted := t.Runtime != goRuntime || len(t.Resources) > 0 || (len(t.Workers) > 0 && !t.AllowOther)
	if w.scenario.environments && !isRestricted && w.chance(70) {
		t.Runtime = pythonRuntime
	}
}

// announcePython adds the Python runtime to a registration.
func (n *worker) announcePython(m *wire.RegisterWorker) {
	m.Nanny = wire.StringOpaque("nanny-" + n.clusterName)
	m.Runtimes = append(m.Runtimes, pythonRuntime)
	m.Environments = true
	m.Binding = n.reportedBinding()
}

func (n *worker) reportedBinding() string {
	if n.process.binding == "" {
		n.process.unboundReports++
	}
	return n.process.binding
}

// reportBinding sends a report on its own connection, so it may overtake the stream. It is not repeated if it is lost.
func (n *worker) reportBinding(e state.ReportBinding) {
	w := n.world
	e.Worker = n.address
	e.Binding = n.reportedBinding()
	if n.route.isCut() || w.misbehaves(15) {
		return
	}
	w.scheduler.after(w.delay(), func() { w.scheduler.apply(e) })
}

// misbehaves is like chance, but false if no faults may occur now.
func (w *World) misbehaves(percent int) bool {
	return w.Faults > 0 && !w.faultsStopped && w.chance(percent)
}

// beginInPython starts a run once the Python process is ready, or returns it if that serves another environment.
func (r *taskRun) beginInPython() {
	n := r.executor.worker
	w := n.world
	p := &n.process

	if p.binding == "" {
		p.binding = r.python.Binding()
		p.boundAt = w.now
	}
	if p.binding != r.python.Binding() {
		if p.unboundReports < 2 {
			w.fail(r.model.key, "%s is bound to %s, but receives %v of %s", n.name, p.binding, r.model.key, r.python.Binding())
		}
		n.reportBinding(state.ReportBinding{})
		r.after(w.delay(), func() { r.finish(&workerstate.Done{Reschedule: true}) })
		return
	}
	if p.binding != r.model.binding {
		w.fail(r.model.key, "%s runs %v in %s, but its client has %s", n.name, r.model.key, p.binding, r.model.binding)
	}

	if p.readyAt == 0 {
		p.readyAt = w.now + importDelay
		w.after(importDelay, func() { n.post(func() { n.reportBinding(state.ReportBinding{}) }) })
		w.scheduler.after(importDelay, func() { w.scheduler.apply(state.StartedRuntime{Worker: n.address, Runtime: pythonRuntime}) })
	}
	r.after(max(p.readyAt-w.now, 0), r.beginFunction)
}

func (c *client) binding() string { return cmp.Or(c.environment, wire.OwnEnvironment) }

// mayUse reports whether c may refer to a task. The scheduler rejects the keys of other environments.
func (c *client) mayUse(model *taskModel) bool {
	return !c.world.scenario.environments || !model.anyAncestor(func(x *taskModel) bool {
		return x.task.Runtime == pythonRuntime && x.binding != c.binding()
	})
}

// download calls then once an environment is on n's host. Some downloads outlast the scheduler's patience with a switch.
func (n *worker) download(id string, then func()) {
	w := n.world
	if _, begun := n.nanny.downloadEnds[id]; !begun && id != wire.OwnEnvironment && !w.Scripted {
		took := w.between(0, 3*time.Second)
		if !w.faultsStopped && w.chance(15) {
			took = w.between(20*time.Second, 200*time.Second)
		}
		n.nanny.downloadEnds[id] = w.now + took
	}
	w.after(max(n.nanny.downloadEnds[id]-w.now, 0), func() { n.post(then) })
}

// rebind handles wire.RebindEnvironment for an edit of a module that no task imports.
func (n *worker) rebind(m *wire.RebindEnvironment) {
	for _, key := range m.Running {
		if !slices.ContainsFunc(n.executor.running, func(r *taskRun) bool { return r.model.key == key }) {
			return
		}
	}

	n.process.binding = m.ID
	n.reportBinding(state.ReportBinding{})
}

// edit moves c to another version of its code.
func (c *client) edit(environment string) {
	s := c.world.scheduler
	c.environment = environment
	s.do(c.id+" edits", func() { s.session.MoveClient(s.clients[c.id].registered, environment) })
}

// checkCordons verifies that workers keep working while they download.
func (s *scheduler) checkCordons() {
	w := s.world
	for _, ses := range s.list {
		n := ses.worker
		_, to := s.machine.Binding(n.address)
		if to == "" || to == wire.OwnEnvironment || w.Scripted {
			continue
		}

		end, begun := n.nanny.downloadEnds[to]
		if !begun || w.now < end {
			w.fail("", "%s is cordoned before it has downloaded %s", n.name, to)
		}
	}
}

// checkExits verifies that no switch has been counted as a crash or a leak.
func (s *scheduler) checkExits() {
	_, exits := s.machine.UnexpectedExits()
	for _, e := range exits {
		switchedAt := s.world.workersByAddress[e.Address].switchedAt
		lostJob := e.IsHostFailure() || e.Reason == failure.TimeLimit
		if !switchedAt.IsZero() && !e.At.Before(switchedAt) && !lostJob {
			s.world.fail("", "the switch of %s is counted as an exit: %s", e.Address, e.Summary())
		}
	}
}
