package supervise

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
)

// restartRequest asks the supervisor to stop the process and start a new one. Requested
// restarts do not count against the policy's limit.
type restartRequest struct {
	stop   stopRequest
	exited chan struct{} // closed once the old process has exited
}

// ErrExited is returned for requests made after the supervisor's last process has exited.
var ErrExited = knownerrors.ErrProcessExited

// errStopped indicates that a start was aborted by Stop.
var errStopped = errors.New("stopped")

// Kill stops the process, gracefully at first and forcibly when ctx is done, and returns
// once it has exited. A new process is started immediately. If a process is currently
// starting, Kill waits for the start to finish first.
func (s *Supervisor) Kill(ctx context.Context, reason string) error {
	request := &restartRequest{stop: stopRequest{ctx: ctx, reason: reason}, exited: make(chan struct{})}
	select {
	case s.restarts <- request:
	case <-s.done:
		return fmt.Errorf("%s: kill: %w", s.settings.Name, ErrExited)
	case <-ctx.Done():
		return fmt.Errorf("%s: kill: process is in state %s: %w", s.settings.Name, s.Snapshot().State, context.Cause(ctx))
	}

	if !waitClosed(ctx, request.exited) {
		return s.reapError(ctx)
	}
	return nil
}

// Restart is like Kill, but also waits for the new process to become ready.
func (s *Supervisor) Restart(ctx context.Context, reason string) error {
	if err := s.Kill(ctx, reason); err != nil {
		return err
	}
	return s.AwaitReady(ctx)
}

// AwaitReady blocks until the current process is ready.
func (s *Supervisor) AwaitReady(ctx context.Context) error {
	for {
		changed := s.changes.Next()
		snapshot := s.Snapshot()
		if snapshot.State == Ready {
			return nil
		}

		select {
		case <-changed:
		case <-s.done:
			return fmt.Errorf("%s: restart: %w", s.settings.Name, errors.Join(ErrExited, s.err))
		case <-ctx.Done():
			return fmt.Errorf("%s: restart: process is in state %s: %w",
				s.settings.Name, snapshot.State, context.Cause(ctx))
		}
	}
}

// AwaitUnready blocks until the supervisor no longer reports the process with this PID as ready, so that AwaitReady
// waits for its successor. A caller that lost its connection to the process may have noticed the exit first.
//
// A connection can also fail while the process keeps running, so AwaitUnready returns nil after the timeout too. It
// returns an error only if ctx is done.
func (s *Supervisor) AwaitUnready(ctx context.Context, pid int, timeout time.Duration) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()

	for {
		changed := s.changes.Next()
		snapshot := s.Snapshot()
		if snapshot.State != Ready || snapshot.Pid != pid {
			return nil
		}

		select {
		case <-changed:
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// ExpectExit tells the supervisor that the process is about to exit on its own, with or
// without an error, and should not be restarted.
func (s *Supervisor) ExpectExit() {
	s.exitExpected.Store(true)
	snapshot := s.Snapshot()
	s.announceExit(snapshot.Address, snapshot.Pid)
}

// wasReplaced reports whether another supervisor of a shared process has requested its restart.
func wasReplaced(p Instance) bool {
	shared, ok := p.(interface{ WasReplaced() bool })
	return ok && shared.WasReplaced()
}

// restartOnRequest starts a new process after Kill or Restart. It returns nil if no
// process is running afterward.
func (s *Supervisor) restartOnRequest(request *restartRequest, past *history, old Instance) Instance {
	s.setState(Starting, old) // before Kill returns, so that AwaitReady waits for the new process
	close(request.exited)

	p, err := s.relaunch(old)
	switch {
	case err == nil:
		return p
	case errors.Is(err, errStopped):
		s.setState(Stopped, old)
		return nil
	}

	return s.restartAfterExit(past, s.decideFailedStart(past, err), old)
}

// restartDecision is what the policy makes of an unexpected exit.
type restartDecision struct {
	last  exitRecord
	exit  *ExitError    // its Restart field is the decision
	delay time.Duration // before the restart
}

// decideAndReport applies the restart policy to an unexpected exit, and reports the exit.
func (s *Supervisor) decideAndReport(past *history, last exitRecord, exit *ExitError) restartDecision {
	if s.settings.WasExcused != nil && s.settings.WasExcused() {
		*past = history{}
	}

	restart, delay := past.decide(s.settings.Policy, last)
	_, permanent := errors.AsType[*PermanentError](exit.Err)
	exit.Restart = restart && !permanent

	if !last.clean || exit.Restart {
		s.reportExit(exit)
	}
	return restartDecision{last: last, exit: exit, delay: delay}
}

// decideFailedStart is like decideAndReport for a failed start, which counts as another exit.
func (s *Supervisor) decideFailedStart(past *history, err error) restartDecision {
	last := exitRecord{now: time.Now(), beforeReady: !diedWhileStarting(err)}
	return s.decideAndReport(past, last, failedStart(s.settings.Name, err))
}

// restartAfterExit carries out a decision. It returns the new process, or nil if none is
// running afterward.
func (s *Supervisor) restartAfterExit(past *history, decision restartDecision, old Instance) Instance {
	for {
		if !decision.exit.Restart {
			s.setFinalState(past, decision.last, decision.exit, old)
			return nil
		}

		s.setState(Backoff, old)
		if !s.backOff(decision.delay) {
			s.setState(Stopped, old)
			return nil
		}

		p, err := s.relaunch(old)
		switch {
		case err == nil:
			return p
		case errors.Is(err, errStopped):
			s.setState(Stopped, old)
			return nil
		}

		decision = s.decideFailedStart(past, err)
	}
}

// reportExit logs an unexpected exit and calls OnExit.
func (s *Supervisor) reportExit(exit *ExitError) {
	s.settings.Logger.Warn("process exited unexpectedly",
		"process", exit.Name, "address", exit.Address, "pid", exit.Pid, "reason", exit.Reason,
		"code", exit.Code, "signal", exit.Signal, "oom", exit.OOM, "restart", exit.Restart)
	if s.settings.OnExit != nil {
		s.settings.OnExit(exit)
	}
}

// setFinalState sets the final state and error.
func (s *Supervisor) setFinalState(past *history, last exitRecord, exit *ExitError, old Instance) {
	if last.clean {
		s.setState(Stopped, old)
		return
	}

	policy := s.settings.Policy
	s.err = exit

	permanent, ok := errors.AsType[*PermanentError](exit.Err)
	switch {
	case ok:
		s.err = permanent
	case policy.Mode == Never:
	case 2*past.failedStarts > policy.MaxRestarts:
		s.err = fmt.Errorf("giving up after %d consecutive failed starts: %w", past.failedStarts, exit)
	default:
		s.err = fmt.Errorf("giving up after more than %d exits within %v: %w", policy.MaxRestarts, policy.Window, exit)
	}

	s.setState(Failed, old)
}

// backOff waits before a restart. It returns false if Stop was called. Kill and Restart
// cut the delay short, since they request a restart anyway.
func (s *Supervisor) backOff(delay time.Duration) bool {
	delay = s.settings.Policy.backoff().Jittered(delay, rand.Float64())
	t := time.NewTimer(delay)
	defer t.Stop()

	select {
	case <-t.C:
		return true
	case request := <-s.restarts:
		close(request.exited)
		return true
	case <-s.stops:
		return false
	}
}

// abandonedStartTimeout is how long a start may continue after Stop is called. A process
// that becomes ready in time can be shut down gracefully.
const abandonedStartTimeout = 500 * time.Millisecond

// relaunch starts the next process. It returns errStopped if Stop is called during the start.
func (s *Supervisor) relaunch(old Instance) (Instance, error) {
	s.setState(Starting, old)
	s.discardMemoryReports()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	type result struct {
		p   Instance
		err error
	}

	launched := make(chan result, 1)
	go func() {
		p, err := s.settings.Launch(ctx)
		launched <- result{p: p, err: err}
	}()

	select {
	case r := <-launched:
		if r.err == nil {
			s.publishRestart(r.p)
		}
		return r.p, r.err
	case request := <-s.stops:
		timer := time.AfterFunc(abandonedStartTimeout, cancel)
		defer timer.Stop()
		stopWatching := context.AfterFunc(request.ctx, cancel)
		defer stopWatching()

		if r := <-launched; r.err == nil { // it is ready and may hold data
			s.stopProcess(r.p, exitReason{stopped: true, request: request})
			r.p.Close()
		}
		return nil, errStopped
	}
}

func (s *Supervisor) publishRestart(p Instance) {
	restarts := s.Snapshot().Restarts + 1
	s.publish(Snapshot{State: Ready, Pid: p.Pid(), Address: p.Address(), Restarts: restarts})
}
