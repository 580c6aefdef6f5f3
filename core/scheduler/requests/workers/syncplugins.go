package workers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// syncTimeout is how long a returning worker may take for each plugin. It allows for installing packages.
const syncTimeout = 10 * time.Minute

var syncBackoff = retry.Policy{Initial: 100 * time.Millisecond, Max: 10 * time.Second}

// pluginChange is a request that sets up or tears down a plugin.
type pluginChange struct {
	uploads.ID
	version int64 // that the peer has afterwards
	program wire.PythonProgram
	op      string
	fields  []any
}

func (p *plugins) setup(u *uploads.Upload) pluginChange {
	field := "plugin"
	if u.Go {
		field = hook.PluginField
	}

	fields := []any{"name", u.Name, field, wire.Opaque{Raw: u.Plugin.Plugin}}
	if u.Plugin.Program != "" {
		fields = append(fields, hook.ProgramField, u.Plugin.Program)
	}
	return pluginChange{ID: u.ID, version: u.Version(), program: u.PythonProgram(), op: p.addOp, fields: fields}
}

func (p *plugins) teardown(id uploads.ID) pluginChange {
	change := pluginChange{ID: id, op: p.removeOp, fields: []any{"name", id.Name}}
	change.program.Environment = id.Environment
	if id.Go { // the peer may also have a Python plugin with this name
		change.fields = append(change.fields, hook.GoField, true)
	}
	return change
}

// deliver sends a change to the targets, and records which of them have it. A failed setup counts,
// so that it is not repeated whenever the worker returns.
func (p *plugins) deliver(c *request.Call, targets []request.Target, change pluginChange) ([]wire.Opaque, []error) {
	catalog := c.Loop.Session().Uploads()
	m, invalid := wire.NewRequest(change.op, change.fields...)

	return request.ForEach(targets, func(t request.Target) (wire.Opaque, error) {
		if invalid != nil {
			return wire.Opaque{}, invalid
		}
		if t.Absent {
			return wire.Opaque{}, t.AbsentError()
		}

		c.Loop.Post(func() {
			p.inFlight[t.Address]++
			catalog.SetInstalled(t.Address, change.ID, uploads.Unconfirmed)
		})

		response, err := c.SendScoped(t, m, change.program)
		c.Loop.Post(func() {
			if request.HasResponded(err) {
				catalog.SetInstalled(t.Address, change.ID, change.version)
			}

			// A worker that could not start the environment needs the plugin if it is bound to it again.
			if w := c.Loop.Session().Worker(t.Address); w != nil && change.Environment != "" && !p.accepts(w, change.ID) {
				catalog.SetInstalled(t.Address, change.ID, uploads.NotInstalled)
			}

			p.inFlight[t.Address]--
			if p.inFlight[t.Address] == 0 {
				delete(p.inFlight, t.Address)
				p.delivered.Notify()
			}
		})
		return response, err
	})
}

// accepts reports whether a plugin belongs on a worker or, for nanny plugins, on its nanny.
func (p *plugins) accepts(w *session.Worker, id uploads.ID) bool {
	switch {
	case id.Role != p.python.id.Role:
		return false
	case p.nannies && !id.Go && (w.PythonBanned || w.Standby):
		return false
	case p.nannies:
		return w.Nanny != "" && (w.GDask == id.Go || w.HybridNanny)
	case id.Go:
		return w.GDask
	}

	// The environment's tasks may be restricted to a worker on standby.
	serves := request.ToWorker(w).Serves(wire.PythonProgram{Environment: id.Environment})
	return serves && (w.SpeaksPython() || id.Environment != "")
}

// assignedTo selects the plugins that a worker must have now. It gets the others when it starts Python.
func (p *plugins) assignedTo(w *session.Worker) func(uploads.ID) bool {
	return func(id uploads.ID) bool {
		withheld := !p.nannies && !id.Go && startsNoPython(w, id)
		return p.accepts(w, id) && !withheld
	}
}

// withheldFrom returns the plugins that a worker lacks when it has just started Python.
func (p *plugins) withheldFrom(catalog *uploads.Catalog, w *session.Worker) []*uploads.Upload {
	_, missing := catalog.Difference(w.Address, func(id uploads.ID) bool {
		wasWithheld := id.Environment != "" || w.NeedsPlugins || forwardsLogs(id.Name)
		isOnItsWay := p.inFlight[w.Address] > 0 && catalog.IsUnconfirmed(w.Address, id) // it may be what started Python
		return !id.Go && wasWithheld && !isOnItsWay && p.accepts(w, id)
	})
	return p.withoutRegistering(missing, w.Address)
}

// withoutRegistering removes the plugins that a client's request will deliver to address. They would be set up twice.
func (p *plugins) withoutRegistering(missing []*uploads.Upload, address string) []*uploads.Upload {
	return slices.DeleteFunc(missing, func(u *uploads.Upload) bool {
		recipients, isRegistering := p.registering[u]
		return isRegistering && (recipients == nil || recipients[address])
	})
}

// isReturning reports whether a worker had finished starting before it registered.
func isReturning(w *session.Worker) bool {
	return !slices.Contains([]string{"", "init", "starting"}, w.Registration.Status)
}

// SyncPlugins implements loop.RequestServer. Workers and nannies compare plugins only by name, so
// the scheduler tracks what they have and sends them the difference.
func (w *Workers) SyncPlugins(worker *session.Worker, registered bool) {
	s := w.scheduler
	if !registered || isReturning(worker) { // idle connections rarely survive an outage
		s.Background.Go(func() {
			s.Peers.Forget(worker.Address)
			s.Peers.Forget(worker.Nanny)
		})
	}
	if registered && !isReturning(worker) {
		if session.WorkerPeer(worker.Registration, worker.GDask).LastEpoch.IsZero() { // another process may have had the address
			s.Loop.Session().Uploads().Forget(worker.Address)
		}

		isAssigned := w.plugins.assignedTo(worker)
		s.Loop.Session().Uploads().Assign(worker.Address, func(id uploads.ID) bool {
			isInReply := id.Environment == "" || (id.Environment == worker.Registration.Binding && worker.SpeaksPython())
			return isInReply && isAssigned(id)
		})
	}

	// A worker may also have been rebound while it was disconnected.
	if binding, _ := worker.Binding(); worker.StartedPython() && binding != "" && binding != wire.OwnEnvironment {
		s.Loop.Session().Uploads().Rebind(worker.Address, binding)
	}

	if w.syncing[worker] || (w.nannyPlugins.nextStep(s, worker) == nil && w.plugins.nextStep(s, worker) == nil) {
		return
	}

	w.syncing[worker] = true
	release := s.Loop.Hold(worker)
	s.Log.Info("holding a worker's tasks until its plugins are up to date", "worker", worker.Address)

	s.Background.Go(func() {
		err := w.nannyPlugins.runSteps(s, worker, s.Options.RequestTimeout) // a worker can outlive its nanny
		err = errors.Join(err, w.plugins.runSteps(s, worker, syncTimeout))

		s.Loop.Post(func() {
			if err != nil && !worker.Removed() {
				s.Loop.Session().ReportLoss(fmt.Sprintf("failed to update the plugins of worker %s: %v; "+
					"register them again, or run `gdask restart`", worker.Name, err))
			}
			delete(w.syncing, worker)
			release()
		})
	})
}

// runSteps compares again after each step, since clients may change the plugins meanwhile. It gives up
// once the peer has not responded for limit.
func (p *plugins) runSteps(s *request.Scheduler, worker *session.Worker, limit time.Duration) error {
	lastResponse := time.Now()
	for failures := 0; ; {
		step, err := request.Query(s.NewCall(s.Lifetime), func(*loop.Loop) syncStep { return p.nextStep(s, worker) })
		if err != nil || step == nil {
			return err
		}

		ctx, cancel := context.WithTimeout(s.Lifetime, syncTimeout) // a nanny plugin may replace the worker
		err = step(s.NewCall(ctx))
		cancel()

		switch {
		case err == nil:
			lastResponse = time.Now()
		case time.Since(lastResponse) >= limit || s.Lifetime.Err() != nil:
			return err
		default:
			s.Log.Warn("failed to update a worker's plugins; holding its tasks and retrying",
				"worker", worker.Name, "error", err)
			_ = syncBackoff.Wait(loop.WorkerContext(worker), failures) // a removed worker has no next step
			failures++
		}
	}
}

type syncStep func(*request.Call) error

// nextStep returns nil if a worker, or its nanny, is up to date. It must be called on the loop.
func (p *plugins) nextStep(s *request.Scheduler, worker *session.Worker) syncStep {
	if worker.Removed() {
		return nil
	}

	to := request.ToWorker(worker)
	if p.nannies {
		to = s.ToNanny(worker)
	}

	stale, missing := s.Loop.Session().Uploads().Difference(to.Address, p.assignedTo(worker))
	switch {
	case p.inFlight[to.Address] > 0:
		delivered := p.delivered.Next()
		return func(c *request.Call) error {
			select {
			case <-delivered:
				return nil
			case <-c.Ctx.Done():
				return c.Ctx.Err()
			}
		}
	case len(stale) > 0:
		return func(c *request.Call) error { return p.push(c, to, p.teardown(stale[0])) }
	case len(missing) > 0:
		return func(c *request.Call) error { return p.push(c, to, p.setup(missing[0])) }
	}
	return nil
}

// push delivers a change that no client is waiting for. As on a new worker, a failed setup is only logged.
func (p *plugins) push(c *request.Call, to request.Target, change pluginChange) error {
	responses, errs := p.deliver(c, []request.Target{to}, change)
	if !request.HasResponded(errs[0]) {
		return fmt.Errorf("plugin %s: %w", change.Name, errs[0])
	}

	failure := errors.Join(errs[0], setupError(to.Address, responses[0]))
	if failure != nil && change.op == p.addOp {
		c.Log.Warn("plugin failed", "plugin", change.Name, "error", failure)
	}
	return nil
}
