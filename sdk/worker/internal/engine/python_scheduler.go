package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/wire"
)

// opScheduler is the Python process's request to pass a question about a task on to a gdask scheduler.
const opScheduler = "scheduler"

const (
	askTimeout        = 5 * time.Minute  // for a scheduler that is paused, down or cut off
	askAttemptTimeout = 30 * time.Second // for one attempt
)

var askBackoff = retry.Policy{Initial: 50 * time.Millisecond, Max: 2 * time.Second}

// askScheduler handles opScheduler. The questions can be repeated. Dask's scheduler knows none, which gives a nil answer.
func (w *Worker) askScheduler(ctx context.Context, body wire.Opaque) (wire.Opaque, error) {
	if !w.isGDaskScheduler() {
		return wire.Opaque{}, nil
	}

	op, _ := body.Field("op")
	key, _ := body.Field("key")
	checksum, _ := body.Field("checksum")
	request, err := wire.NewRequest(op.Text(), "key", &key, "checksum", checksum.Text())
	if err != nil {
		return wire.Opaque{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	for attempt := 0; ; attempt++ {
		attemptCtx, cancelAttempt := context.WithTimeout(ctx, askAttemptTimeout)
		answer, err := w.pool.CallRaw(attemptCtx, w.Scheduler(), request)
		cancelAttempt()

		if _, isAnswer := errors.AsType[*wire.RemoteError](err); err == nil || (isAnswer && !errors.Is(err, knownerrors.ErrNotHandled)) {
			return answer, err
		}
		if askBackoff.Wait(ctx, attempt) != nil {
			return wire.Opaque{}, fmt.Errorf("the scheduler has not answered %s within %v: %w", op.Text(), askTimeout, err)
		}
	}
}
