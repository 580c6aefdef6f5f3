//go:build unix

package command

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	// maxSignalSkew limits the wait for a shutdown of which there is already evidence.
	maxSignalSkew = 2 * time.Second

	// Without evidence, a result is held for a small part of the command's duration.
	holdDivisor = 50
	maxHold     = 250 * time.Millisecond

	shutdownPollInterval = 2 * time.Millisecond
)

// shutdown decides whether the end of the worker's job interrupted a command.
//
// Slurm and systemd signal a job's processes one by one, and Slurm's proctrack/linuxproc starts with
// the deepest, so a command can exit before any other process has its SIGTERM. But Slurm first sends
// SIGCONT to all of them, and systemd starts with the oldest. Holding the result covers other senders.
type shutdown struct {
	sentinel sentinel
	stopping atomic.Bool
	steps    sync.Map // sessions that were running srun when the worker began to stop
}

// BeginShutdown records that the worker is stopping. Commands that no signal reaches can still succeed.
func (r *Runner) BeginShutdown() {
	// Slurm signals job steps even where it spares the worker's children, as with proctrack/cgroup.
	for _, pid := range procfs.Self.Descendants() {
		stat, err := procfs.Process(pid).Stat()
		if err == nil && stat.Name == "srun" {
			r.shutdown.steps.Store(stat.Session, true)
		}
	}

	r.shutdown.stopping.Store(true)
}

// interrupted reports whether a shutdown signal reached a command that has exited with the given code.
// If the worker does not stop within grace, only the sentinel was killed, as by pkill.
func (s *shutdown) interrupted(ctx context.Context, p *running, exitCode int, grace time.Duration) bool {
	exitedAt := time.Now()
	hold := min(exitedAt.Sub(p.startedAt)/holdDivisor, maxHold)

	limit := grace
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2) // waiting must not make the task time out
	}

	for {
		deaths, signalled := s.sentinel.check()
		reached := deaths > p.sentinelDeaths

		if s.stopping.Load() {
			_, ranStep := s.steps.Load(p.pid)
			if reached || ranStep || exitCode != 0 {
				return true
			}
		}

		delay := hold
		if reached {
			delay = grace
		} else if signalled || exitCode == 128+int(unix.SIGTERM) {
			delay = maxSignalSkew
		}

		if ctx.Err() != nil {
			return reached
		}
		if time.Since(exitedAt)+shutdownPollInterval > min(delay, limit) {
			return reached && limit < min(grace, maxSignalSkew) // too little time to tell
		}
		_ = wait.Sleep(ctx, shutdownPollInterval)
	}
}
