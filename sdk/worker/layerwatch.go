package worker

import (
	"context"
	"fmt"
	"sync"

	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/worker/internal/layer"
	"github.com/gdask/gdask/sdk/worker/options"
)

// pingsPerLimit is the number of pings within Layer.FrozenAfter.
const pingsPerLimit = 6

// startWatching stops the worker if the layer hangs, until stopWatching is called.
func (c *layerClient) startWatching(ctx context.Context, l Layer, failure *layerFailure) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))

	var watching sync.WaitGroup
	watching.Go(func() {
		if err := c.waitFrozen(ctx, l); err != nil {
			failure.fail(err) //nolint:contextcheck // first, so that the tasks that are waiting do not fail
			c.conn.Close(err)
		}
	})

	c.stopWatching = func() {
		cancel()
		watching.Wait()
	}
}

// waitFrozen returns an error if the layer hangs, or nil if ctx is done or the connection closes first.
func (c *layerClient) waitFrozen(ctx context.Context, l Layer) error {
	// A layer that does not know the request replies with an error, which is as good. The
	// silence of one that ignores it means nothing, so the first ping has no time limit.
	c.ping(ctx)

	for wait.Sleep(ctx, l.FrozenAfter/pingsPerLimit) == nil && c.conn.Err() == nil {
		received := c.conn.Received()
		idleCtx, cancel := supervise.WithIdleTimeout(ctx, l.FrozenAfter, func() int { return l.Pid })
		c.ping(idleCtx)
		cause := context.Cause(idleCtx)
		cancel()

		timedOut := cause != nil && ctx.Err() == nil
		if timedOut && !c.isWorking() && c.conn.Received() == received {
			return fmt.Errorf("%s: it does not respond, and %v", options.FrozenLayer(c.name), cause) //nolint:errorlint // no task has timed out
		}
	}
	return nil
}

// ping returns when the layer has replied, ctx is done or the connection is closed.
func (c *layerClient) ping(ctx context.Context) {
	_, _ = c.conn.Call(ctx, &layer.Message{Op: layer.OpPing})
}

// isWorking reports whether the layer is running a task's function or preparing a command. Both may take
// hours, during which a layer with one thread cannot respond.
func (c *layerClient) isWorking() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, call := range c.calls {
		if !call.mayRun {
			return true
		}
	}
	return c.wrapping.Load() > 0
}
