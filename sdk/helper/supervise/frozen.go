package supervise

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// FrozenAfter is how long a process must stay suspended to be considered frozen.
const FrozenAfter = 30 * time.Second

// checksUntilFrozen is the number of consecutive checks that must find a process
// suspended. Elapsed time alone is not enough, since this process may have been suspended
// along with it.
const checksUntilFrozen = 30

// WaitFrozen returns an error if p freezes, or nil if p exits or ctx is done first. A
// process is frozen once it has been suspended, as by SIGSTOP, for the given duration
// (default [FrozenAfter]). Unresponsiveness is not enough, since a healthy process can
// spend a long time computing, sleeping or waiting for a CPU.
func WaitFrozen(ctx context.Context, p Process, after time.Duration) error {
	return hostSystem.waitFrozen(ctx, p.Pid, p.Done(), after)
}

// silentError describes a process that is making no progress. It matches
// [context.DeadlineExceeded].
type silentError struct{ seen string }

func stoppedError(pid int, after time.Duration) error {
	return &silentError{fmt.Sprintf("process %d has been suspended for %v, possibly by SIGSTOP", pid, after)}
}

func (e *silentError) Error() string { return e.seen }

func (e *silentError) Is(target error) bool { return target == context.DeadlineExceeded }

// system abstracts the operating system's process information so that tests can fake it.
type system struct {
	// suspendState reports whether a process is suspended. number is different for each suspension.
	suspendState func(pid int) (number uint64, stopped bool)

	// readUsage returns a process's resource usage, or the zero value if it is unknown.
	readUsage func(pid int) usage
}

var hostSystem = system{suspendState: suspendState, readUsage: readUsage}

func (s system) waitFrozen(ctx context.Context, pid func() int, exited <-chan struct{}, after time.Duration) error {
	after = cmp.Or(after, FrozenAfter)
	timer := time.NewTimer(after / checksUntilFrozen)
	defer timer.Stop()

	checks := 0
	last := uint64(0)
	for {
		select {
		case <-timer.C:
		case <-exited:
			return nil
		case <-ctx.Done():
			return nil
		}

		number, stopped := s.suspendState(pid())
		switch {
		case !stopped:
			checks = 0
		case checks > 0 && number != last: // it has run since the last check
			checks = 1
		default:
			checks++
		}

		last = number
		if checks > checksUntilFrozen { // timing starts at the first check
			return stoppedError(pid(), after)
		}
		timer.Reset(after / checksUntilFrozen)
	}
}
