package gdask

import (
	"context"
	"errors"
	"fmt"
	"runtime"

	"github.com/gdask/gdask/sdk/internal/client"
)

var errDifferentClients = errors.New("gdask: futures belong to different clients; make a separate call for each client")

// untypedFutures returns the underlying untyped futures and the client that they all belong to.
func untypedFutures[F AnyFuture](fs []F) (*client.Client, []*client.Future, error) {
	var c *client.Client
	out := make([]*client.Future, len(fs))
	for i, f := range fs {
		out[i] = f.untyped()
		if i == 0 {
			c = out[i].Client()
		} else if out[i].Client() != c {
			return nil, nil, errDifferentClients
		}
	}
	return c, out, nil
}

// Wait blocks until every future is done: finished, failed or cancelled. It returns an
// error if ctx is done, a future was cancelled, or the connection to the scheduler is
// lost. Wait does not report task failures; use [Future.Exception] for those.
func Wait[F AnyFuture](ctx context.Context, fs ...F) error {
	c, untyped, err := untypedFutures(fs)
	if err != nil || len(untyped) == 0 {
		return err
	}

	defer runtime.KeepAlive(fs)

	if err := c.Wait(ctx, untyped, false); err != nil {
		return fmt.Errorf("gdask: wait for %d futures: %w", len(fs), err)
	}
	return c.CancelledOrLost(untyped)
}

// Release releases each of the futures; see [Future.Release].
func Release[F AnyFuture](fs ...F) {
	for _, f := range fs {
		f.Release()
	}
}

// FireAndForget makes the cluster run the futures' tasks to completion even if the
// futures are released first, in which case the results are discarded. A [Task] keeps the deadline
// of the context that it was submitted with; to avoid that, use [context.WithoutCancel].
//
// A program's own cluster waits for these tasks when it is closed, or when the function passed to
// [Main] returns nil. After an interrupt or a panic, or if no worker can run them, it drops them,
// and Close returns an error. [Admin.Shutdown] does not wait.
func FireAndForget[F AnyFuture](fs ...F) {
	defer runtime.KeepAlive(fs)

	for _, f := range fs {
		f.untyped().Client().FireAndForget(f.untyped())
	}
}
