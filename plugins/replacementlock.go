package plugins

import (
	"context"
	"sync"
	"time"
)

// Workers are replaced one at a time, whatever the reason. Otherwise, workers whose
// lifetimes expire together, or whose tasks leak memory at the same rate, could not take
// over each other's results, or would all need a second process at the same time.
const (
	// maxLockHold limits how long others wait for one worker, from its stop request until its
	// replacement has joined.
	maxLockHold = 30 * time.Second

	// oomLockTimeout limits how long a worker that is out of memory waits for the lock.
	// It runs no tasks in the meantime.
	oomLockTimeout = 20 * time.Second
)

// replacementLock serializes worker replacement. Create it with newReplacementLock.
type replacementLock struct{ taken chan struct{} } // semaphore with capacity 1

func newReplacementLock() replacementLock { return replacementLock{make(chan struct{}, 1)} }

// await blocks until the caller has the lock or timeout has elapsed; zero means no
// limit. The lock is held until unlock is called, or for at most maxLockHold. await returns an error
// only if ctx is done.
func (l replacementLock) await(ctx context.Context, timeout time.Duration) (unlock func(), err error) {
	var expired <-chan time.Time
	if timeout > 0 {
		timer := time.NewTimer(timeout)
		defer timer.Stop()
		expired = timer.C
	}

	select {
	case l.taken <- struct{}{}:
	case <-expired:
		return func() {}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	release := sync.OnceFunc(func() { <-l.taken })
	timer := time.AfterFunc(maxLockHold, release)
	return func() {
		timer.Stop()
		release()
	}, nil
}
