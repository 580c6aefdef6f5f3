package loop

import (
	"context"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// Recover continues from what the previous scheduler left in j, and records all later changes there.
// See [session.Session.Recover].
func (l *Loop) Recover(j *journal.Journal, epoch wire.Epoch, saved session.Saved) []*uploads.Upload {
	l.journal = j
	needed := l.session.Recover(epoch, saved)

	// A session without work has often ended long ago, and calls to all workers must not wait for it.
	if !l.Machine().Recovering() {
		for _, w := range l.session.AbsentWorkers() {
			l.background.Go(func() {
				if l.isRefused(l.ctx, w.Address) {
					l.Push(state.ForgetAwaited{Address: w.Address})
				}
			})
		}
	}
	return needed
}

// recoveryWaiters wakes the requests that wait for the workers of the previous scheduler.
type recoveryWaiters struct {
	progressed wait.Notifier
	last       recoveryProgress // as of the last notification
	awaited    int              // number of workers, as of the last flush
}

type recoveryProgress struct {
	transitions   uint64
	awaitsWorkers bool
}

// notifyRecoveryProgress wakes the waiting requests if the recovery has advanced. It must not do so
// in every turn, because their checks are turns too.
func (l *Loop) notifyRecoveryProgress(out *state.Output) {
	if n := l.Machine().CountAwaited(); n != l.recovery.awaited {
		l.recovery.awaited = n
		l.peersChanged.Notify()
	}

	finished := out.Recovery != nil
	if !finished && !l.Machine().Recovering() {
		return
	}

	progress := recoveryProgress{transitions: l.Machine().Transitions(), awaitsWorkers: l.Machine().AwaitsWorkers()}
	if finished || progress != l.recovery.last || len(out.ClosedShuffles) > 0 {
		l.recovery.last = progress
		l.recovery.progressed.Notify()
	}
}

// AwaitRecovery waits for as long as pending returns true, but no longer than the recovery, which has
// a time limit. It calls pending on the loop whenever workers, tasks or shuffles have changed. It must
// not be called on the loop.
func (l *Loop) AwaitRecovery(ctx context.Context, pending func() bool) error {
	if l.session.Epoch().Number <= 1 {
		return nil
	}

	for {
		var progressed <-chan struct{}
		err := l.Read(ctx, func() {
			if l.Machine().Recovering() && pending() {
				progressed = l.recovery.progressed.Next()
			}
		})
		if err != nil || progressed == nil {
			return err
		}

		select {
		case <-progressed:
		case <-l.done:
			return ErrClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// AwaitRecovered waits while any of the keys may be held by a worker that has not
// reconnected since the scheduler restarted. Callers would otherwise take the result for
// lost. It must not be called on the loop.
func (l *Loop) AwaitRecovered(ctx context.Context, keys []wire.Key) error {
	return l.AwaitRecovery(ctx, func() bool { return l.session.AwaitsResults(keys) })
}
