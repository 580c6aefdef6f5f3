package supervise

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
)

// exitReason describes why a process exited or must be stopped.
type exitReason struct {
	stopped bool            // Stop was called, so do not restart
	restart *restartRequest // set if Kill or Restart was called
	request stopRequest     // set if Stop, Kill or Restart was called
	clean   bool            // the work finished without error
	cause   process.Reason  // empty if the cause follows from the exit status
	err     error           // error reported by the process itself
	killNow bool            // kill without attempting a graceful shutdown
	killed  bool            // the process had to be killed
}

// watch blocks until the process exits or must be stopped.
func (s *Supervisor) watch(p Instance) exitReason {
	ctx, cancel := context.WithCancel(context.Background())
	frozen := make(chan error, 1)
	var check sync.WaitGroup
	defer check.Wait()
	defer cancel()

	check.Go(func() {
		if err := s.settings.system.waitFrozen(ctx, p.Pid, p.Done(), s.settings.FrozenAfter); err != nil {
			frozen <- err
		}
	})

	select {
	case request := <-s.stops:
		return exitReason{stopped: true, request: request}
	case restart := <-s.restarts:
		return exitReason{restart: restart, request: restart.stop}
	case <-p.Done():
		return s.exited(p)
	case <-p.WorkDone():
		return workExitReason(p)
	case kill := <-s.memoryExceeded:
		return exitReason{cause: process.ReasonOOM, killNow: kill}
	case err := <-frozen:
		return exitReason{cause: process.ReasonFrozen, killNow: true, err: err}
	}
}

// signalledTime is how long to wait for a Stop call after a process exits, in case the
// same signal was sent to this process.
const signalledTime = 250 * time.Millisecond

// exited classifies an exit that the supervisor did not initiate. Batch systems and
// service managers send SIGTERM to every process in a job, so Stop may be about to be
// called.
func (s *Supervisor) exited(p Instance) exitReason {
	exit := p.Exit()
	if clean := exitedCleanly(p); clean || (exit.Code != 0 && exit.Signal != syscall.SIGTERM.String()) {
		return exitReason{clean: clean}
	}

	timer := time.NewTimer(signalledTime)
	defer timer.Stop()

	select {
	case request := <-s.stops:
		return exitReason{stopped: true, request: request}
	case <-timer.C:
		return exitReason{}
	}
}

// exitedCleanly reports whether a process finished its work without error and exited with
// code 0.
func exitedCleanly(p Instance) bool {
	select {
	case <-p.WorkDone():
		return p.WorkErr() == nil && p.Exit().Code == 0
	default:
		return false
	}
}

// workExitReason distinguishes work that was asked to stop from work that failed. After a
// failure the process may be exiting too, so the cause is left to its exit status.
func workExitReason(p Instance) exitReason {
	if err := p.WorkErr(); err != nil {
		return exitReason{err: err}
	}
	return exitReason{clean: true, cause: process.ReasonShutdown}
}

// watchMemory monitors the process's memory until stop is called. Call stop only after
// the process has exited, since its memory can keep growing while it shuts down.
func (s *Supervisor) watchMemory(p Instance) (stop func()) {
	if s.settings.Memory == nil {
		return func() {}
	}

	ctx, cancel := context.WithCancel(context.Background())
	terminate := func(kill bool) {
		select {
		case s.memoryExceeded <- kill:
		case <-ctx.Done():
		}
	}

	var watcher sync.WaitGroup
	watcher.Go(func() { s.settings.Memory(ctx, p.Pid(), terminate) })

	return func() {
		cancel()
		watcher.Wait()
	}
}

// discardMemoryReports discards pending reports about the previous process.
func (s *Supervisor) discardMemoryReports() {
	for {
		select {
		case <-s.memoryExceeded:
		default:
			return
		}
	}
}
