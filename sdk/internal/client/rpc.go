package client

import (
	"context"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// callForValue is like Call, but decodes the response into maps, slices and scalars.
func (c *Client) callForValue(ctx context.Context, op string, fields ...any) (any, error) {
	o, err := c.Call(ctx, op, fields...)
	if err != nil {
		return nil, err
	}

	v, _, err := readValue(o.Raw)
	if err != nil {
		return nil, fmt.Errorf("client: invalid scheduler response to %s: %w", op, err)
	}
	return v, nil
}

// readValue is like msgp.ReadIntfBytes, but formats the keys of nested maps that are not strings. The metrics of Dask's
// workers have tuples as keys.
func readValue(b []byte) (v any, rest []byte, err error) {
	if msgp.NextType(b) != msgp.MapType {
		return msgp.ReadIntfBytes(b)
	}

	size, b, err := msgp.ReadMapHeaderBytes(b)
	m := map[string]any{}
	for ; size > 0 && err == nil; size-- {
		var key any
		if key, b, err = msgp.ReadIntfBytes(b); err != nil {
			break
		}
		if text, isBinary := key.([]byte); isBinary {
			key = string(text)
		}
		m[fmt.Sprint(key)], b, err = readValue(b)
	}
	return m, b, err
}

// Call sends a request to the scheduler and returns the encoded response. The fields are alternating names and
// values. The operation's rule decides how it is ordered and repeated. If Call fails because a connection broke,
// the request may or may not have been handled.
func (c *Client) Call(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	return c.call(ctx, operations[op], op, fields)
}

// CallRepeatable is like Call, for a request that is harmless to handle twice although others of its operation are not.
func (c *Client) CallRepeatable(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	r := operations[op]
	r.repeat = repeatAlways
	return c.call(ctx, r, op, fields)
}

func (c *Client) call(ctx context.Context, r rule, op string, fields []any) (wire.Opaque, error) {
	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return wire.Opaque{}, err
	}

	c.recordSharedTasks(op)
	send := c.senderFor(r)
	o, err := c.deliver(ctx, r, func() (wire.Opaque, error) {
		// An idle connection may have broken unnoticed, which would fail a request that the scheduler never saw.
		// Queues and actors cannot afford a connection per request, and do not take this path.
		if r.repeat != repeatAlways {
			c.pool.Forget(c.dialled)
		}
		return send(ctx, c.dialled, m)
	})

	var reportsErr error
	if r.reports { // a request that failed may have changed futures too
		reportsErr = c.awaitStream(ctx, reportsSoFar)
	}

	if err != nil {
		return o, fmt.Errorf("%s request to the scheduler failed: %w", op, err)
	}
	if reportsErr != nil {
		return o, fmt.Errorf("client: the scheduler accepted %s, but its reports did not arrive: %w", op, reportsErr)
	}
	return encodeReference(o)
}

// A sender makes one attempt at a request.
type sender func(ctx context.Context, address string, m wire.Msg) (wire.Opaque, error)

// senderFor keeps the pool from repeating a request on its own, unless r allows that.
func (c *Client) senderFor(r rule) sender {
	if r.repeat == repeatAlways {
		return c.pool.CallRaw
	}
	return c.pool.CallOnce
}

// sharesTasks is the set of operations that can make tasks outlive this client.
var sharesTasks = map[string]bool{"publish_put": true, "queue_put": true, "variable_set": true}

func (c *Client) recordSharedTasks(op string) {
	if sharesTasks[op] {
		c.mu.Lock()
		c.hasDetachedTasks = true
		c.mu.Unlock()
	}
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
	case *task.Call: // task.DecodeCall accepts the reference, whose arguments may have no encoding
		return o, nil
	case msgp.Marshaler:
		o, err = wire.BodyOpaque(v)
	default:
		o.Raw, err = msgp.AppendIntf(nil, v)
	}
	return o, err
}
