package gdask

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/internal/runtimespec"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// decode decodes the future's result.
func (f *Future[R]) decode(o wire.Opaque) (R, error) {
	if !f.untypedFuture.IsRuntimeTask() {
		return decode[R](f.c, f.untypedFuture.Key(), o)
	}

	r, err := runtimespec.DecodeResult[R](o)
	if err != nil {
		return r, fmt.Errorf("gdask: result of %s: %w", f.Key(), err)
	}
	return r, nil
}

// decode decodes a task's result and binds any futures and actors in it to c.
func decode[R any](c *Client, k wire.Key, o wire.Opaque) (R, error) {
	return decodeBound[R](c, o, func() string { return "result of " + k.Short() })
}

// decodeBound is like decodeAs, but also binds any futures and actors in the value to c.
// A value passed by reference within this process is copied first, because another client
// may be using the original.
func decodeBound[T any](c *Client, o wire.Opaque, what func() string) (T, error) {
	if c == nil || !holdsBindable(reflect.TypeFor[T]()) {
		return decodeAs[T](o, what)
	}

	var err error
	if o.Ref != nil {
		if o, err = task.EncodeLarge(o.Ref); err != nil {
			var zero T
			return zero, err
		}
	}

	v, err := decodeAs[T](o, what)
	if err != nil {
		return v, err
	}

	Bind(c, &v)
	return v, nil
}

// decodeAs decodes o as a T. The what function describes the value for error messages.
func decodeAs[T any](o wire.Opaque, what func() string) (T, error) {
	var zero T
	if v, ok := o.Ref.(T); ok {
		return v, nil
	}

	v, err := task.DecodeValue(o, reflect.TypeFor[T]())
	if err != nil {
		return zero, fmt.Errorf("gdask: %s: %w", what(), err)
	}

	t, ok := v.(T)
	if !ok && v != nil {
		return zero, fmt.Errorf("gdask: %s is a %T, want %s", what(), v, reflect.TypeFor[T]())
	}
	return t, nil
}

// callForBody sends a request to the scheduler and decodes the response as a message.
func (c *Client) callForBody(ctx context.Context, into wire.Body, op string, fields ...any) error {
	reply, err := c.client.Call(ctx, op, fields...)
	if err != nil {
		return err
	}
	if err := wire.DecodeBody(reply, into); err != nil {
		return fmt.Errorf("gdask: invalid scheduler response to %s: %w", op, err)
	}
	return nil
}

// callForJSON sends a request to the scheduler and decodes the response as JSON.
func (c *Client) callForJSON(ctx context.Context, op string, into any, fields ...any) error {
	reply, err := c.client.Call(ctx, op, fields...)
	if err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(reply.Text()), into); err != nil {
		return fmt.Errorf("gdask: invalid scheduler response to %s: %w", op, err)
	}
	return nil
}

// callForMap sends a request to the scheduler and calls f for each entry of the map it
// returns. Keys are addresses, names or task keys; values are raw msgpack.
func (c *Client) callForMap(ctx context.Context, op string, fields []any, f func(key wire.Key, value []byte)) error {
	reply, err := c.client.Call(ctx, op, fields...)
	if err != nil {
		return err
	}
	if err := eachEntry(reply.Raw, f); err != nil {
		return fmt.Errorf("gdask: invalid scheduler response to %s: %w", op, err)
	}
	return nil
}

// callWorkers broadcasts a read-only request to all workers and calls f for each response.
// Unresponsive workers are skipped.
func (c *Client) callWorkers(ctx context.Context, op string, fields []any, f func(worker string, reply []byte)) error {
	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return err
	}

	replies, err := c.client.CallRepeatable(ctx, "broadcast", "msg", m.Map, "on_error", "ignore")
	if err != nil {
		return err
	}

	err = eachEntry(replies.Raw, func(worker wire.Key, reply []byte) { f(worker.String(), reply) })
	if err != nil {
		return fmt.Errorf("gdask: invalid scheduler response to broadcast: %w", err)
	}
	return nil
}

// optionalField returns the request field for list, or no field if list is nil.
func optionalField[T any](name string, list []T) []any {
	if list == nil {
		return nil
	}
	return []any{name, list}
}

// eachEntry calls f for each entry of a msgpack map. It treats nil as an empty map.
func eachEntry(raw []byte, f func(key wire.Key, value []byte)) error {
	if msgp.IsNil(raw) {
		return nil
	}

	n, b, err := msgp.ReadMapHeaderBytes(raw)
	if err != nil {
		return err
	}

	for range n {
		var k wire.Key
		if k, b, err = wire.ParseKey(b); err != nil {
			return err
		}

		rest, err := msgp.Skip(b)
		if err != nil {
			return err
		}

		f(k, b[:len(b)-len(rest)])
		b = rest
	}

	return nil
}

// items returns the elements of a msgpack array, or nil for any other value.
func items(raw []byte) (list [][]byte) {
	if msgp.NextType(raw) != msgp.ArrayType {
		return nil
	}

	n, b, err := msgp.ReadArrayHeaderBytes(raw)
	if err != nil {
		return nil
	}

	for range n {
		rest, err := msgp.Skip(b)
		if err != nil {
			break
		}
		list = append(list, b[:len(b)-len(rest)])
		b = rest
	}
	return list
}

// textOf decodes a msgpack string. It returns "" for any other value.
func textOf(raw []byte) string { return wire.Opaque{Raw: raw}.Text() }

// textsOf decodes a msgpack array of strings.
func textsOf(raw []byte) []string {
	list := items(raw)
	texts := make([]string, len(list))
	for i, item := range list {
		texts[i] = textOf(item)
	}
	return texts
}

// numberOf decodes a msgpack number. It returns 0 for any other value.
func numberOf(raw []byte) float64 {
	var n wire.Number
	if _, err := n.UnmarshalMsg(raw); err != nil {
		return 0
	}
	return float64(n)
}

// timeOf decodes a Unix timestamp in seconds. It returns the zero time for 0.
func timeOf(raw []byte) time.Time {
	seconds := numberOf(raw)
	inRange := math.Abs(seconds) < 1e11 // false for NaN
	if !inRange || seconds == 0 {
		return time.Time{}
	}

	whole, fraction := math.Modf(seconds)
	return time.Unix(int64(whole), int64(fraction*1e9))
}
