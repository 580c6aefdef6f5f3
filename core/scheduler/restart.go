package scheduler

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/statefile"
)

// answersTimeout limits the time spent replying to pending callers that they should retry
// with the next scheduler.
const answersTimeout = time.Second

// Suspend stops the scheduler for a restart. The next scheduler to start at the same
// address resumes the session. In the meantime workers keep their results and clients
// keep their futures, as they do after a crash. The remaining state is saved to a file,
// which expires after the duration waiting because workers and clients will have given up
// by then.
//
// Close, in contrast, terminates the session. Only the first call to either method takes
// effect.
func (s *Scheduler) Suspend(ctx context.Context, waiting time.Duration) error {
	s.closeOnce.Do(func() { s.closeErr = s.suspend(ctx, waiting) })
	return s.Close(ctx)
}

func (s *Scheduler) suspend(ctx context.Context, waiting time.Duration) error {
	defer close(s.done)
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	address := s.Address()
	place := s.restartAddress()
	connected, _, err := s.Workers(ctx)
	if err != nil {
		s.log.Debug("failed to list workers", "error", err)
	}
	if started := s.enterClosing(); !started {
		return nil
	}
	err = s.info.Dashboard.Close(ctx)
	s.loop.SchedulerPlugins.BeforeClose(ctx)
	s.loop.SchedulerPlugins.Close(ctx)
	s.preloads.End(ctx, s.info)
	saved, suspendErr := s.loop.Suspend(ctx)
	if n := max(len(connected), len(saved.Tasks.Workers)); n > 0 { // some may not have reconnected since the last restart
		s.log.Warn("scheduler stopping; workers will keep their results and wait for a new scheduler at the same address. To "+
			"stop them too, run `gdask stop` while a scheduler is running, or stop `gdask worker`",
			"address", address, "workers", n, "waiting for up to", waiting.String())
	}
	s.cancel(loop.ErrClosed)
	answering, stop := context.WithTimeout(ctx, answersTimeout)
	s.requests.AwaitAnswers(answering)
	stop()
	s.closeConns()
	err = errors.Join(err, s.pool.Close(), s.waitForGoroutines(ctx), suspendErr)
	if suspendErr == nil {
		s.leaveState(&statefile.State{Address: place, Saved: time.Now(), Until: time.Now().Add(waiting), Loop: saved, Other: s.requests.Save()})
	}
	s.requests.Close()
	s.loop.Close()
	return errors.Join(err, s.loop.Wait(ctx))
}

// restartAddress returns the address under which state is saved for the next scheduler.
// It is the configured listen address, because the contact address may differ on another
// host or in another container. If the port is chosen automatically, it is the contact
// address.
func (s *Scheduler) restartAddress() string {
	if a := s.options.Listen[0]; !strings.HasSuffix(a, ":0") {
		return a
	}
	return s.Address()
}

// leaveState writes the state file for the next scheduler, unless the state is empty.
// Workers and clients can reconnect even without the file.
func (s *Scheduler) leaveState(state *statefile.State) {
	if state.IsEmpty() {
		return
	}
	directory, err := statefile.Directory(s.options.StateDirectory)
	if err == nil {
		err = statefile.Write(directory, state)
	}
	if err != nil {
		s.log.Error("failed to write state file; tasks, queues and datasets will not be restored", "error", err)
	}
}

// restore resumes the previous scheduler's session after a planned restart. It runs
// before any peer connects.
func (s *Scheduler) restore(ctx context.Context) {
	directory, err := statefile.Directory(s.options.StateDirectory)
	if err != nil {
		return // no directory, so no state file
	}
	statefile.RemoveOld(directory, time.Now())
	state, err := statefile.Take(directory, s.restartAddress(), time.Now())
	if state == nil && err == nil { // the previous scheduler may have picked its port automatically
		state, err = statefile.Take(directory, s.Address(), time.Now())
	}
	if err == nil && state != nil {
		if err = s.loop.Restore(ctx, state.Loop); err == nil {
			err = s.requests.Restore(ctx, state.Other)
		}
		s.log.Info("restored state from the previous scheduler", "stopped", time.Since(state.Saved).Round(time.Millisecond).String(),
			"tasks", len(state.Loop.Tasks.Tasks), "clients", len(state.Loop.Clients), "workers", len(state.Loop.Tasks.Workers))
	}
	if err != nil {
		s.log.Error("failed to restore state from the previous scheduler", "error", err)
	}
}
