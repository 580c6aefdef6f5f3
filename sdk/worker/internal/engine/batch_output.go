package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

const (
	longOutputTimeout  = 30 * time.Second
	finalOutputTimeout = 2 * time.Second // for a cancelled run, which must not wait for a restart
)

var longOutputBackoff = retry.Policy{Initial: 50 * time.Millisecond, Max: 2 * time.Second, Jitter: 0.2}

// sendLongOutput implements exec.Settings.SendLongOutput. It waits for a scheduler that restarts.
// A worker that gives up on its scheduler cancels its runs, which ends the wait.
func (w *Worker) sendLongOutput(ctx context.Context, chunk *wire.SpillChunk) error {
	encoded, err := wire.BodyOpaque(chunk)
	if err != nil {
		return err
	}

	request, err := wire.NewRequest(wire.SpillOp, "chunk", encoded)
	if err != nil {
		return err
	}

	send := func(ctx context.Context, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		_, err := w.pool.CallRaw(ctx, w.settings.Scheduler, request)
		return err
	}

	for attempt := 0; ctx.Err() == nil; attempt++ {
		err := send(ctx, longOutputTimeout)
		_, refused := errors.AsType[*wire.RemoteError](err)
		_, tooLarge := errors.AsType[*wire.TooLargeError](err)

		// Retry only if the scheduler could not be reached or did not handle the request.
		if err == nil || tooLarge || (refused && !errors.Is(err, knownerrors.ErrNotHandled)) {
			return err
		}

		if attempt == 0 && ctx.Err() == nil {
			w.logs.Warn("a task is paused until the scheduler takes its output",
				"batch", chunk.Task.Batch, "index", chunk.Task.Index, "error", err)
		}
		_ = longOutputBackoff.Wait(ctx, attempt) // the loop checks ctx
	}

	// What a cancelled command prints while it exits is stored too.
	return send(context.WithoutCancel(ctx), finalOutputTimeout)
}

// liveOutput handles wire.LiveOutputOp.
func (w *Worker) liveOutput(request wire.Opaque) (any, error) {
	field, _ := request.Field("key")
	key, _, err := wire.ParseKey(field.Raw)
	if err != nil {
		return nil, fmt.Errorf("worker: %s: invalid key: %w", wire.LiveOutputOp, err)
	}

	var offsets [2]int64
	for i, name := range []string{"stdout", "stderr"} {
		field, ok := request.Field(name)
		if !ok {
			continue
		}

		offsets[i], _, err = msgp.ReadInt64Bytes(field.Raw)
		if err != nil {
			return nil, fmt.Errorf("worker: %s: invalid %s offset: %w", wire.LiveOutputOp, name, err)
		}
	}

	var r *exec.Run
	w.inbox.Do(func(s *taskState) { r = runOf(s, key) })

	var live wire.LiveOutput
	if r != nil {
		live = r.LiveOutput(offsets[0], offsets[1])
	}
	return wire.BodyOpaque(&live)
}
