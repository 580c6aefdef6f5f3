package scheduler

import (
	"context"
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/wire"
)

// BatchGroups returns the pool groups of all batches, and for each whether a batch needs it now.
func (s *Scheduler) BatchGroups(ctx context.Context) (groups map[string]bool, err error) {
	err = s.loop.Read(ctx, func() {
		if m := s.loop.Session().Batches(); m != nil {
			groups = m.Groups()
		}
	})
	return groups, err
}

// SetGroupProblem tells the batches of a pool group why it cannot start, or with "" that it has.
func (s *Scheduler) SetGroupProblem(group, problem string) {
	s.loop.Push(state.SetGroupProblem{Group: group, Problem: problem})
}

// AddListener makes a running scheduler also listen on an address with a specific IP and port,
// unless it already does.
func (s *Scheduler) AddListener(ctx context.Context, address string) error {
	if slices.Contains(s.Addresses(), address) {
		return nil
	}

	l, err := s.options.Transports.Listen(ctx, address)
	if err != nil {
		return err
	}
	if !s.acceptOn(l) {
		_ = l.Close()
		return loop.ErrClosed
	}

	s.logNetworkExposure()
	return nil
}

// acceptOn starts accepting connections on l. It returns false if the scheduler is closing.
func (s *Scheduler) acceptOn(l *comm.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.state != running {
		return false
	}

	s.listeners = append(s.listeners, l)
	s.wg.Go(func() { wire.Accept(s.ctx, l, s.log, s.serveConn) })
	return true
}
