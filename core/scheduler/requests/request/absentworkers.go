package request

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/hostwatch"
)

// probeTimeout limits the check whether a worker of the previous scheduler still exists.
const probeTimeout = time.Second

// ErrAbsent is wrapped by the error for a worker that a request missed.
var ErrAbsent = errors.New("has lost contact with the scheduler")

// AbsentError returns the error for a target that is Absent.
func (t Target) AbsentError() error {
	return fmt.Errorf("worker %s %w (see scheduler.worker-grace)", t.Name, ErrAbsent)
}

// AwaitTargets is like FindTargets, but first waits until the absent workers have returned and have
// the scheduler's plugins. Those that are given up instead are included, and marked as Absent.
func (c *Call) AwaitTargets(names []string, nanny bool) ([]Target, error) {
	var workers []*session.Worker
	ready, err := Query(c, func(l *loop.Loop) []Target {
		workers = l.Session().FindWorkers(names)
		isPending := func(w *session.Worker) bool { return w.Absent() || l.IsHeld(w.Address) }
		if slices.ContainsFunc(workers, isPending) || len(l.Session().FindAwaited(names)) > 0 {
			return nil
		}
		return c.toTargets(workers, nanny)
	})
	if err != nil || ready != nil { // every proxied actor call gets here
		return ready, err
	}

	awaited, err := c.awaitedWorkers(names)
	if err != nil {
		return nil, err
	}

	var addresses []string
	for _, w := range workers {
		addresses = append(addresses, w.Address)
	}
	for _, w := range awaited {
		addresses = append(addresses, w.Address)
	}

	if err := c.awaitEach(c.Ctx, addresses, c.Loop.Session().IsAbsent); err != nil {
		return nil, err
	}

	// The request may be meant to deal with a plugin that hangs, or come from its setup.
	ctx, cancel := c.WithRequestTimeout(c.Ctx)
	defer cancel()
	_ = c.awaitEach(ctx, addresses, c.Loop.IsHeld)

	return Query(c, func(l *loop.Loop) []Target {
		givenUp := slices.DeleteFunc(workers, func(w *session.Worker) bool {
			return !w.GivenUp || l.Session().Worker(w.Address) != nil
		})
		found := append(l.Session().FindWorkers(names), givenUp...)
		return append(c.toTargets(found, nanny), c.toAbsent(l.Session().ExcludeReplaced(awaited), nanny)...)
	})
}

// CurrentTargets is like AwaitTargets, for diagnostics: it marks the absent workers without waiting.
func (c *Call) CurrentTargets(names []string, nanny bool) ([]Target, error) {
	awaited, err := c.awaitedWorkers(names)
	if err != nil {
		return nil, err
	}

	return Query(c, func(l *loop.Loop) []Target {
		targets := c.toTargets(l.Session().FindWorkers(names), nanny)
		for i, t := range targets {
			targets[i].Absent = t.worker.Absent()
		}
		return append(targets, c.toAbsent(l.Session().ExcludeReplaced(awaited), nanny)...)
	})
}

// AwaitWorkers waits for at most limit, and returns the addresses of the workers that have not returned.
func (c *Call) AwaitWorkers(names []string, limit time.Duration) (missed []string, err error) {
	ctx, cancel := context.WithTimeout(c.Ctx, limit)
	defer cancel()

	targets, err := c.NewCall(ctx).AwaitTargets(names, false)
	if err != nil {
		targets, err = c.CurrentTargets(names, false)
	}

	for _, t := range targets {
		if t.Absent {
			missed = append(missed, t.Name)
		}
	}
	return missed, err
}

// awaitedWorkers returns the previous scheduler's workers that match names and are worth waiting for.
// The journal also lists workers that were stopped while no scheduler ran.
func (c *Call) awaitedWorkers(names []string) (awaited []state.AbsentWorker, err error) {
	var continues bool
	err = c.Read(func(l *loop.Loop) {
		awaited = l.Session().FindAwaited(names)
		continues = l.Session().Uploads().HasReturningPeer()
	})
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(c.Ctx, probeTimeout)
	defer cancel()

	var probes sync.WaitGroup
	for i, w := range awaited {
		probes.Go(func() {
			accepted, refused := hostwatch.Connect(ctx, c.Options.Transports, w.Address)

			// A silent host is either cut off, or was shut down with the rest of its session.
			if refused || (!accepted && !continues) {
				awaited[i].Address = ""
			}
		})
	}

	probes.Wait()
	return slices.DeleteFunc(awaited, func(w state.AbsentWorker) bool { return w.Address == "" }), nil
}

func (c *Call) toAbsent(workers []state.AbsentWorker, nanny bool) (targets []Target) {
	for _, w := range workers {
		if !nanny || w.Nanny != "" { // the journal does not say which languages it runs
			targets = append(targets,
				Target{Name: w.Address, Address: w.Address, Ctx: c.Lifetime, Go: true, Python: true, Absent: true})
		}
	}
	return targets
}

// awaitDetection gives the scheduler time to notice a silent host, which can take longer than a failed dial.
func (s *Scheduler) awaitDetection(ctx context.Context, t Target) {
	ctx, cancel := context.WithTimeout(ctx, s.Options.ConnectTimeout)
	defer cancel()
	_ = s.awaitPeers(ctx, func(*session.Session) bool { return t.worker.Absent() || t.worker.Returns != t.returns })
}

// awaitReturn waits while a target's worker is absent. It returns the new target if the worker came
// back, and an error that wraps ErrAbsent if it was given up.
func (s *Scheduler) awaitReturn(ctx context.Context, t Target) (returned *Target, err error) {
	var givenUp bool
	err = s.awaitPeers(ctx, func(peers *session.Session) bool {
		givenUp = t.worker.GivenUp
		w := peers.Worker(t.Name)
		if w == nil || w.Registration.ServerID != t.worker.Registration.ServerID {
			return true
		}

		if !w.Absent() && (w != t.worker || w.Returns != t.returns) {
			returned = &s.toTargets([]*session.Worker{w}, t.nanny)[0]
		}
		return !w.Absent()
	})
	if err == nil && givenUp {
		return nil, t.AbsentError()
	}
	return returned, err
}

// awaitEach waits for each worker only once, or successive absences could prolong the wait forever.
func (s *Scheduler) awaitEach(ctx context.Context, addresses []string, pending func(address string) bool) error {
	return s.awaitPeers(ctx, func(*session.Session) bool {
		for len(addresses) > 0 && !pending(addresses[0]) {
			addresses = addresses[1:]
		}
		return len(addresses) == 0
	})
}

// awaitPeers calls done on the loop whenever workers have changed, until it returns true.
func (s *Scheduler) awaitPeers(ctx context.Context, done func(*session.Session) bool) error {
	for {
		var changed <-chan struct{}
		err := s.Loop.Read(ctx, func() {
			if !done(s.Loop.Session()) {
				changed = s.Loop.PeersChanged()
			}
		})
		if err != nil || changed == nil {
			return err
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
