package service

import (
	"context"
	"os"

	"github.com/gdask/gdask/sdk/helper/lifeline"
	"github.com/gdask/gdask/sdk/helper/process"
)

// CancelOnParentExit returns a context that is cancelled when the parent process exits, if the
// parent requested this with [process.LifelineEnv], as the Python package does.
func CancelOnParentExit(ctx context.Context) (_ context.Context, stop func(), err error) {
	line, err := lifeline.Open(os.Getenv(process.LifelineEnv))
	if err != nil || line == nil {
		return ctx, func() {}, err
	}

	// Child processes must not watch the same pipe. Unsetenv cannot fail for a valid name.
	_ = os.Unsetenv(process.LifelineEnv)
	restorePipes := lifeline.IgnoreBrokenPipes()
	ctx, stopWatching := process.EndWithParent(ctx, line)
	return ctx, func() {
		stopWatching()
		restorePipes()
	}, nil
}
