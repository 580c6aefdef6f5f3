package exec

import (
	"context"
	"errors"
	"time"

	"github.com/gdask/gdask/sdk/worker/state"
)

// A SlotHolder is a RemoteCall whose run has its slot in another process.
type SlotHolder interface {
	Secede()
	Rejoin(ctx context.Context) error
}

// Secede releases the task's slot while the task keeps running, for example to wait for
// tasks it submitted. It does nothing if the task has already seceded, or for actor
// calls, which hold no slot.
func (r *Run) Secede() {
	r.NotifySeceded()

	if holder, ok := r.remote.(SlotHolder); ok {
		holder.Secede()
		return
	}

	if r.callChain != nil || r.seceded.Swap(true) {
		return
	}
	elapsed := time.Since(time.Unix(0, r.startedAt.Load())).Seconds()
	r.post(&state.Secede{Key: r.key, Seconds: elapsed})
	r.executor.addSlot()
}

// HasSeceded reports whether the task has released its slot and not reacquired one.
func (r *Run) HasSeceded() bool { return r.seceded.Load() }

// Rejoin waits to reacquire a slot after Secede. If ctx or the task's context is done
// first, Rejoin returns its error and the task continues without a slot.
func (r *Run) Rejoin(ctx context.Context) error {
	// The slot comes first, as it does when a task starts. Otherwise two tasks could each hold
	// one of a slot and a class's resource, and wait for the other.
	if err := r.reacquireSlot(ctx); err != nil {
		return err
	}
	return r.NotifyRejoined()
}

func (r *Run) reacquireSlot(ctx context.Context) error {
	if holder, ok := r.remote.(SlotHolder); ok {
		return holder.Rejoin(ctx)
	}

	if !r.seceded.Load() {
		return nil
	}

	granted := make(chan struct{})
	r.post(func() { r.slotGranted = granted })
	r.post(&state.Rejoin{Key: r.key})

	select {
	case <-granted:
		r.seceded.Store(false)
		r.executor.removeSlot()
		return r.rejoinErr
	case <-ctx.Done():
	case <-r.ctx.Done():
	}

	r.post(&state.Secede{Key: r.key}) // release the slot if it is granted too late
	return errors.Join(ctx.Err(), r.ctx.Err())
}

// GrantSlot unblocks Rejoin. The caller must have exclusive access to the state machine.
func (r *Run) GrantSlot() { r.FinishRejoin(nil) }

// FinishRejoin is like GrantSlot, but makes Rejoin return err. Program hosts use it for the
// error of a worker class's Rejoined hook.
func (r *Run) FinishRejoin(err error) {
	if r.slotGranted != nil {
		r.rejoinErr = err
		close(r.slotGranted)
		r.slotGranted = nil
	}
}
