package service

import (
	"context"
	"os"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/lifeline"
	"github.com/gdask/gdask/sdk/helper/process"
)

// CancelOnParentExit returns a context that is cancelled when the parent process exits, if the
// parent requested this with [process.LifelineEnv], as the Python package does.
func CancelOnParentExit(ctx context.Context) (_ context.Context, stop func(), err error) {
	return watchParent(ctx, process.EndWithParent)
}

// CancelOnParentExitWithin is like [CancelOnParentExit], for a process that needs more than a few
// seconds to clean up. The process is killed if it has not exited after the timeout.
func CancelOnParentExitWithin(ctx context.Context, timeout time.Duration) (_ context.Context, stop func(), err error) {
	return watchParent(ctx, func(ctx context.Context, line *os.File) (context.Context, func()) {
		ctx, cancel := context.WithCancelCause(ctx)
		var wg sync.WaitGroup
		wg.Go(func() {
			if lifeline.Wait(line) {
				time.AfterFunc(timeout, process.KillOwnGroup)
				cancel(process.ErrParentEnded)
			}
		})

		return ctx, func() {
			_ = line.Close()
			wg.Wait()
			cancel(nil)
		}
	})
}

func watchParent(
	ctx context.Context, watch func(context.Context, *os.File) (context.Context, func()),
) (_ context.Context, stop func(), err error) {
	line, err := lifeline.Open(os.Getenv(process.LifelineEnv))
	if err != nil || line == nil {
		return ctx, func() {}, err
	}

	// Child processes must not watch the same pipe. Unsetenv cannot fail for a valid name.
	_ = os.Unsetenv(process.LifelineEnv)
	restorePipes := lifeline.IgnoreBrokenPipes()
	ctx, stopWatching := watch(ctx, line)
	return ctx, func() {
		stopWatching()
		restorePipes()
	}, nil
}
