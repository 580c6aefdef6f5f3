package process

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/gdask/gdask/sdk/helper/lifeline"
)

// ErrParentEnded is the cause of a context that was cancelled because the parent process exited.
var ErrParentEnded = errors.New("parent process exited")

// orphanTimeout is how long an orphaned process has to exit. It exceeds the time a
// worker's nanny waits for an unreachable scheduler, because a killed process leaves its
// directories behind.
const orphanTimeout = 4 * time.Second

// EndWithParent returns a context that is cancelled when the parent exits or closes its
// end of the lifeline. The calling process is killed if it does not exit soon afterward.
func EndWithParent(ctx context.Context, line *os.File) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		if lifeline.Wait(line) {
			time.AfterFunc(orphanTimeout, KillOwnGroup)
			cancel(ErrParentEnded)
		}
	}()

	return ctx, func() {
		_ = line.Close()
		<-watched
		cancel(nil)
	}
}
