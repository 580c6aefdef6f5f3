package client

import (
	"context"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// callForValue is like Call, but decodes the response into maps, slices and scalars.
func (c *Client) callForValue(ctx context.Context, op string, fields ...any) (any, error) {
	o, err := c.Call(ctx, op, fields...)
	if err != nil {
		return nil, err
	}

	v, _, err := msgp.ReadIntfBytes(o.Raw)
	if err != nil {
		return nil, fmt.Errorf("client: invalid scheduler response to %s: %w", op, err)
	}
	return v, nil
}

// Call sends a request to the scheduler and returns the encoded response. The fields are
// alternating names and values.
func (c *Client) Call(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	if nonIdempotentOps[op] {
		return c.CallOnce(ctx, op, fields...)
	}
	return c.callUsing(ctx, false, c.pool.CallRaw, op, fields...)
}

// CallInOrder is like Call, for a request that changes futures. It follows all earlier submissions
// and releases, and the futures reflect it when it returns.
func (c *Client) CallInOrder(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	if err := c.syncStream(ctx); err != nil {
		return wire.Opaque{}, fmt.Errorf("client: %s request to the scheduler failed: %w", op, err)
	}

	o, err := c.Call(ctx, op, fields...)
	if catchUpErr := c.CatchUp(ctx); err == nil && catchUpErr != nil {
		err = fmt.Errorf("client: the scheduler accepted %s, but its reports did not arrive: %w", op, catchUpErr)
	}
	return o, err
}

// CallOnce is like Call, for requests that must not be handled twice. If the connection
// breaks before the response arrives, it returns an error, and the request may or may not
// have been handled. The exception is a planned scheduler restart, after which the
// request is sent to the new scheduler.
func (c *Client) CallOnce(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	return c.callUsing(ctx, true, c.pool.CallOnce, op, fields...)
}

// nonIdempotentOps is the set of operations for which Call uses CallOnce.
var nonIdempotentOps = map[string]bool{"queue_put": true, "queue_create": true, "run_function": true}

// stopsWorkers is the set of operations that would stop more workers if a scheduler handled them twice.
var stopsWorkers = map[string]bool{"restart": true, "restart_workers": true, "retire_workers": true}

// sharesTasks is the set of operations that can make tasks outlive this client.
var sharesTasks = map[string]bool{"publish_put": true, "queue_put": true, "variable_set": true}

func (c *Client) recordSharedTasks(op string) {
	if sharesTasks[op] {
		c.mu.Lock()
		c.hasDetachedTasks = true
		c.mu.Unlock()
	}
}

func (c *Client) callUsing(
	ctx context.Context, once bool, call func(context.Context, string, wire.Msg) (wire.Opaque, error),
	op string, fields ...any,
) (wire.Opaque, error) {
	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return wire.Opaque{}, err
	}

	if err := c.awaitEarlierCalls(ctx); err != nil {
		return wire.Opaque{}, fmt.Errorf("client: %s request to the scheduler failed: %w", op, err)
	}

	c.recordSharedTasks(op)
	send := func() (wire.Opaque, error) { return call(ctx, c.dialled, m) }
	o, err := c.repeat(ctx, once, send)

	// A fault can break a request's connection, yet spare the session's.
	repeatable := !once && !stopsWorkers[op]
	for drops := 0; repeatable && drops < maxDrops && isLost(err) && ctx.Err() == nil && c.Err() == nil; drops++ {
		c.pool.Forget(c.dialled)
		o, err = c.repeat(ctx, once, send)
	}
	if err != nil {
		return o, fmt.Errorf("client: %s request to the scheduler failed: %w", op, err)
	}
	return encodeReference(o)
}

// encodeReference encodes a response that was passed in-process as a Go value.
func encodeReference(o wire.Opaque) (wire.Opaque, error) {
	if o.Ref == nil || o.Raw != nil {
		return o, nil
	}

	var err error
	switch v := o.Ref.(type) {
	case wire.Opaque:
		return v, nil
	case msgp.Marshaler:
		o, err = wire.BodyOpaque(v)
	default:
		o.Raw, err = msgp.AppendIntf(nil, v)
	}
	return o, err
}
