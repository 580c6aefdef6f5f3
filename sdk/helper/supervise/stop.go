package supervise

import (
	"context"
	"os"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
)

// Timeouts for the steps of stopping a process.
const (
	defaultStopTimeout = 10 * time.Second       // for Shutdown, if ctx has no deadline
	exitTimeout        = time.Second            // idle time allowed between the Shutdown response and exit
	termTimeout        = 2 * time.Second        // idle time allowed between SIGTERM and SIGKILL
	failedExitTimeout  = 500 * time.Millisecond // for a process to exit after its work failed
)

// Process is the interface needed to watch and stop a process.
type Process interface {
	// Pid returns the process ID, which is also the process group ID.
	Pid() int

	// Done returns a channel that is closed once the process has exited and been reaped.
	Done() <-chan struct{}

	// Shutdown asks the process to stop its work and exit within the grace period. It
	// returns when the process responds or ctx is done.
	Shutdown(ctx context.Context, grace time.Duration, reason string) error

	// Signal sends a signal to the whole process group.
	Signal(sig os.Signal)
}

// StopProcess tries to stop a process gracefully before ctx is done. It first calls
// Shutdown and waits for up to three quarters of the available time, or until the process
// has responded and then been idle for a second. If the process is still running,
// StopProcess sends SIGTERM to its group and waits until an eighth of the time is left or
// the process has been idle for two seconds.
//
// This gives a busy process time to finish. A process suspended by SIGSTOP is resumed
// first so that it can shut down. The caller must kill anything that is still running
// afterward.
func StopProcess(ctx context.Context, p Process, reason string) {
	hostSystem.stopProcess(ctx, p, reason)
}

func (s system) stopProcess(ctx context.Context, p Process, reason string) {
	grace, total := splitTimeout(ctx)
	stopCtx, cancel := context.WithTimeout(ctx, total)
	defer cancel()

	shutdownCtx, cancel := context.WithTimeout(stopCtx, grace)
	defer cancel()

	wake(p)
	err := p.Shutdown(shutdownCtx, grace, reason)
	exited := err == nil && s.awaitExit(shutdownCtx, p, exitTimeout)
	if exited || ctx.Err() != nil {
		return
	}

	p.Signal(syscall.SIGTERM)
	wake(p) // it may have been suspended again
	s.awaitExit(stopCtx, p, termTimeout)
}

// splitTimeout returns the time allowed for Shutdown and the total time before SIGKILL.
func splitTimeout(ctx context.Context) (grace, total time.Duration) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return defaultStopTimeout, defaultStopTimeout + termTimeout
	}
	left := max(0, time.Until(deadline))
	return left * 3 / 4, left * 7 / 8
}

// awaitExit reports whether the process exits before ctx is done and before it has been
// idle for the given duration.
func (s system) awaitExit(ctx context.Context, p Process, idle time.Duration) bool {
	ctx, cancel := s.withIdleTimeout(ctx, idle, p.Pid, nil)
	defer cancel()

	select {
	case <-p.Done():
		return true
	case <-ctx.Done():
		return false
	}
}

// AwaitExit reports whether the process exits before timeout elapses or ctx is done.
func AwaitExit(ctx context.Context, p Process, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	select {
	case <-p.Done():
		return true
	case <-ctx.Done():
		return false
	}
}

// stopProcess stops the process in the way appropriate for reason, and returns once it has
// exited. It reports whether the process had to be killed.
func (s *Supervisor) stopProcess(p Instance, reason exitReason) (killed bool) {
	switch {
	case reason.killNow:
	case reason.stopped, reason.restart != nil:
		s.announceExit(p.Address(), p.Pid())
		s.settings.system.stopProcess(reason.request.ctx, p, reason.request.reason)
	case reason.cause == process.ReasonOOM:
		s.terminateForMemory(p)
	case reason.clean:
		s.announceExit(p.Address(), p.Pid())
		s.settings.system.stopProcess(context.Background(), p, "work finished")
	default:
		AwaitExit(context.Background(), p, failedExitTimeout) // its exit status may reveal the cause
	}

	select {
	case <-p.Done():
		return false
	default:
	}

	p.Kill()
	<-p.Done()
	return true
}

// announceExit reports an expected exit in advance, so that the scheduler does not blame
// tasks for it even if the process is frozen and has to be killed.
func (s *Supervisor) announceExit(address string, pid int) {
	if s.settings.OnExpectedExit != nil {
		s.settings.OnExpectedExit(&ExitError{
			Name:     s.settings.Name,
			Address:  address,
			Pid:      pid,
			Reason:   process.ReasonShutdown,
			Expected: true,
		})
	}
}

// terminateForMemory sends SIGTERM to a process that exceeded its memory limit, and waits until
// it exits, the memory watcher requests a kill, or the timeout expires. It reports the
// exit first, because the worker tells the scheduler that it is closing, which would
// otherwise look like an expected exit.
func (s *Supervisor) terminateForMemory(p Instance) {
	if s.settings.OnMemoryExceeded != nil {
		s.settings.OnMemoryExceeded(&ExitError{
			Name:    s.settings.Name,
			Address: p.Address(),
			Pid:     p.Pid(),
			Reason:  process.ReasonOOM,
			Code:    -1,
			Signal:  syscall.SIGTERM.String(),
			OOM:     true,
		})
	}

	p.Signal(syscall.SIGTERM)
	timeout := time.NewTimer(termTimeout)
	defer timeout.Stop()

	for {
		select {
		case <-p.Done():
			return
		case kill := <-s.memoryExceeded:
			if kill {
				return
			}
		case <-timeout.C:
			return
		}
	}
}
