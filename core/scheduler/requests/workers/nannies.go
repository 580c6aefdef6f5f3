package workers

import (
	"context"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// verifyTimeout is how long a nanny's worker may take to join.
const verifyTimeout = 5 * time.Minute

// registerNanny responds to a nanny with the plugins to install. The nanny is remembered
// until its worker joins, so that it also receives plugins registered in the meantime.
func (p *plugins) registerNanny(c *request.Call) (any, error) {
	c.Loop.AwaitSurvivors()

	address := c.Text("address")
	gdask := !c.FromDask()
	hybrid := c.Bool(hook.PythonField, false)
	start := c.Text(wire.WorkerPythonStart)

	// Nannies of the first release with Python on demand offer it for every worker, without saying why.
	_, verified := p.pythonNannies.Load(address)
	unverified := c.Options.Programs.Senders == options.Nobody && gdask && hybrid && start == "" &&
		c.Conn.TakesRuntimeUpdates() && !verified

	// A Python worker takes seconds to start, in which the others must not take its tasks.
	dedicated := !gdask || start == wire.PythonDedicated

	var withheld bool
	err := c.Change(func(l *loop.Loop) {
		if address != "" {
			l.Session().AddNanny(address, c.Text(hook.WorkerField), gdask, hybrid)
		}
		if dedicated {
			l.Apply(state.AwaitDedicatedPython{})
		}
		withheld = unverified || (start == wire.PythonOnDemand && l.Machine().PythonStandby())
		if withheld {
			l.Session().WithholdPythonPlugins(address)
		}
	})
	if err != nil {
		return nil, err
	}
	if unverified {
		s := c.Scheduler
		s.Background.Go(func() { p.verifyAndInstall(s, address) })
	}

	response := message.OrderedMap{{"status", "OK"}, {"nanny-plugins", new(p.forPeers(gdask).message(nil, nil))}}
	if hybrid {
		pythonPlugins := p.python.message(nil, func(string) bool { return !withheld })
		response = append(response, message.Entry{hook.PythonField, &pythonPlugins})
	}
	return message.NewResponse(response), nil
}

// verifyAndInstall sends a nanny the Python plugins if its worker turns out to have started with
// Python. It records the nanny in p.pythonNannies, because a plugin may make it register again.
func (p *plugins) verifyAndInstall(s *request.Scheduler, nanny string) {
	ctx, cancel := context.WithTimeout(s.Lifetime, verifyTimeout)
	defer cancel()

	target, err := awaitWorkerOf(ctx, s, nanny)
	if err != nil || target.PythonBanned {
		return
	}

	_, installed := p.pythonNannies.LoadOrStore(nanny, true)
	if installed {
		return
	}
	if err := p.installWithheld(&request.Call{Scheduler: s, Ctx: s.Lifetime}, target, nil); err != nil {
		s.Log.Warn("failed to install nanny plugins", "nanny", nanny, "error", err)
	}
}

// awaitWorkerOf waits until a nanny's worker has joined, and returns the target for the nanny.
func awaitWorkerOf(ctx context.Context, s *request.Scheduler, nanny string) (request.Target, error) {
	for {
		var target request.Target
		var changed <-chan struct{}
		err := s.Loop.Do(ctx, func() {
			changed = s.Loop.PeersChanged()
			for w := range s.Loop.Session().Workers() {
				if w.Nanny == nanny {
					target = s.ToNanny(w)
				}
			}
		})
		if err != nil {
			return request.Target{}, err
		}
		if target.Address != "" {
			return target, nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return request.Target{}, ctx.Err()
		}
	}
}
