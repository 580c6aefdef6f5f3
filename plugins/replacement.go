package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/plugins/nanny"
	"github.com/gdask/gdask/sdk/helper/supervise"
)

const (
	// replaceTimeout limits the whole replacement of a worker, which may have to copy a
	// disk full of results. The scheduler gives up much sooner if none of them move.
	replaceTimeout = time.Hour

	// replacedStopTimeout is how long the old process has to exit and the new one to join.
	replacedStopTimeout = time.Minute

	// replacedReason tells a worker that its results have been moved, so it need not retire.
	replacedReason = "worker-replaced"
)

// replace gives a worker that has leaked memory a new process without losing its results.
// They move to running workers if there are any. Otherwise, as when all workers leak at
// the same rate, the new process starts first and takes them. If that is impossible too,
// the results are lost, unless keepData is set, in which case the worker is kept.
func (c nannyControl) replace(ctx context.Context, keepData bool) error {
	select {
	case c.successors.replacing <- struct{}{}:
		defer func() { <-c.successors.replacing }()
	default:
		return nil // the replacement has already begun
	}

	return c.replaceProcess(ctx, func(ctx context.Context, worker string, isCurrent func() bool) (string, error) {
		return c.moveResults(ctx, worker, keepData, isCurrent)
	})
}

// SwitchEnvironment implements nanny.Switcher.
func (c nannyControl) SwitchEnvironment(ctx context.Context, binding string) error {
	finish, err := c.successors.awaitReplacement(ctx, nanny.Requester(ctx), c.Worker)
	if err != nil {
		return err
	}
	defer finish()

	c.successors.binding.Store(&binding)
	defer c.successors.binding.Store(nil)

	c.replacementLock = newReplacementLock() // switches need not wait for each other
	return c.replaceProcess(ctx, func(ctx context.Context, worker string, isCurrent func() bool) (string, error) {
		return c.moveAllResults(ctx, worker, binding, isCurrent)
	})
}

// replaceProcess restarts the worker after calling move, which returns the reason to stop it with.
func (c nannyControl) replaceProcess(
	ctx context.Context, move func(ctx context.Context, worker string, isCurrent func() bool) (string, error),
) error {
	old := c.Snapshot()

	// The caller's deadline allows time only for the exit, not for moving results.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), replaceTimeout)
	defer cancel()

	go func() { // exits with ctx
		select {
		case <-c.Done():
			cancel()
		case <-ctx.Done():
		}
	}()

	unlock, err := c.replacementLock.await(ctx, oomLockTimeout)
	if err != nil {
		return err
	}
	defer unlock()

	isCurrent := func() bool {
		current := c.Snapshot()
		return current.State == supervise.Ready && current.Pid == old.Pid
	}
	if !isCurrent() {
		return nil
	}

	reason, err := move(ctx, old.Address, isCurrent)
	if err != nil || !isCurrent() {
		return err
	}

	stopCtx, cancelStop := context.WithTimeout(ctx, replacedStopTimeout)
	defer cancelStop()
	return c.Restart(stopCtx, reason)
}

// moveResults moves a worker's results elsewhere, and returns the reason to stop it with.
func (c nannyControl) moveResults(
	ctx context.Context, worker string, keepData bool, isCurrent func() bool,
) (reason string, err error) {
	err = c.nanny.HandOver(ctx, worker, nanny.Move)
	if err == nil {
		return replacedReason, nil
	}
	if !errors.Is(err, nanny.ErrResultsRemain) {
		if keepData {
			return "", err
		}
		return nanny.MemoryReason, nil // the worker retires in the usual way
	}

	// The running workers cannot take all results, so start the new process early and try again.
	err = c.successors.prepare(ctx, isCurrent)
	if err != nil {
		err = fmt.Errorf("failed to start a second process to take over the results: %w", err)
		if keepData {
			cancelErr := c.nanny.HandOver(ctx, worker, nanny.Cancel)
			return "", errors.Join(err, cancelErr)
		}
	} else {
		err = c.nanny.HandOver(ctx, worker, nanny.Move)
		if err == nil {
			return replacedReason, nil
		}
	}

	rescueErr := c.nanny.HandOver(ctx, worker, nanny.Rescue)
	if rescueErr != nil && ctx.Err() == nil {
		c.nanny.Logger().Warn("replacing worker although some of its results will have to be recomputed",
			"worker", worker, "error", err)
	}

	return replacedReason, nil
}

// moveAllResults is like moveResults, but returns the worker to service if any result cannot move.
func (c nannyControl) moveAllResults(ctx context.Context, worker, binding string, isCurrent func() bool) (string, error) {
	err := c.nanny.MoveForSwitch(ctx, worker, binding)
	if errors.Is(err, nanny.ErrResultsRemain) {
		err = c.successors.prepare(ctx, isCurrent)
		if err == nil {
			err = c.nanny.MoveForSwitch(ctx, worker, binding)
		}
	}
	if err == nil {
		return replacedReason, nil
	}

	// The successor retires in the usual way, and so returns the results that it has taken.
	cancelErr := c.nanny.HandOver(ctx, worker, nanny.Cancel)
	c.successors.discard(ctx, "its predecessor stays")
	return "", errors.Join(err, cancelErr)
}

// successors starts a worker's processes, possibly before the previous one has exited.
type successors struct {
	launch    func(ctx context.Context, binding string) (supervise.Instance, error)
	timeout   time.Duration // for a process that is started ahead
	replacing chan struct{} // holds a value during a replacement

	// binding is the Python environment of the processes that start during a switch.
	binding atomic.Pointer[string]

	// next holds the process that was started ahead, or nil. It is empty while a process
	// is starting, so that only one starts at a time.
	next chan supervise.Instance
}

func newSuccessors(
	timeout time.Duration, launch func(ctx context.Context, binding string) (supervise.Instance, error),
) *successors {
	s := &successors{launch: launch, timeout: timeout, replacing: make(chan struct{}, 1), next: make(chan supervise.Instance, 1)}
	s.next <- nil
	return s
}

// awaitReplacement begins the replacement of the worker at an address. A successor joins the cluster before
// its predecessor's replacement has ended, so it can ask for its own while that one is still in progress.
func (s *successors) awaitReplacement(ctx context.Context, worker string, current func() string) (finish func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()

	worker = cmp.Or(worker, current())
	select {
	case s.replacing <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	if current() != worker {
		<-s.replacing
		return nil, errors.New("the worker has already been replaced")
	}
	return func() { <-s.replacing }, nil
}

func (s *successors) start(ctx context.Context) (supervise.Instance, error) {
	if binding := s.binding.Load(); binding != nil {
		return s.launch(ctx, *binding)
	}
	return s.launch(ctx, "")
}

// take returns the process that was started ahead, or else starts one.
func (s *successors) take(ctx context.Context) (supervise.Instance, error) {
	select {
	case p := <-s.next:
		defer func() { s.next <- nil }()
		if p != nil {
			return p, nil
		}
		return s.start(ctx)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// prepare starts the process that take returns next, unless it is no longer needed.
func (s *successors) prepare(ctx context.Context, needed func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()

	select {
	case p := <-s.next:
		defer func() { s.next <- p }()

		if p != nil || !needed() {
			return nil
		}

		started, err := s.start(ctx)
		if err != nil {
			return err
		}
		p = started
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// discard stops the process that was started ahead, if any.
func (s *successors) discard(ctx context.Context, reason string) {
	select {
	case p := <-s.next:
		defer func() { s.next <- nil }()
		if p == nil {
			return
		}

		ctx, cancel := context.WithTimeout(ctx, replacedStopTimeout)
		defer cancel()
		supervise.StopProcess(ctx, p, reason)
		p.Close()
	case <-ctx.Done(): // close stops it
	}
}

// close stops a process that was started ahead but never taken. It must be called only
// after the supervisor has exited.
func (s *successors) close() {
	if p := <-s.next; p != nil {
		supervise.StopProcess(context.Background(), p, "worker is stopping")
		p.Close()
	}
}
