package gdask

import (
	"context"
	"fmt"
	"reflect"
	"runtime"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/task"
)

// anyTypedFuture is implemented by every *Future[R]. Its newFuture method returns a new
// future of the same type.
type anyTypedFuture interface {
	newFuture(c *Client, f *client.Future) any
}

func (*Future[R]) newFuture(c *Client, f *client.Future) any {
	out := &Future[R]{c: c, untypedFuture: f}
	runtime.AddCleanup(out, (*client.Future).Release, f)
	return out
}

// encodeEntry encodes a value or a future for storage in a queue or variable.
func encodeEntry[T any](v T) (client.Entry, error) {
	if f, ok := any(v).(AnyFuture); ok {
		if rv := reflect.ValueOf(v); rv.Kind() == reflect.Pointer && rv.IsNil() {
			return client.Entry{}, fmt.Errorf("cannot store a nil %T", v)
		}
		return client.Entry{Future: f.untyped()}, nil
	}

	if err := task.CheckValueAs(v, reflect.TypeFor[T]()); err != nil {
		return client.Entry{}, err
	}

	o, err := task.EncodeLarge(v)
	return client.Entry{Value: o.CloneFrames()}, err // a scheduler in this process keeps the frames
}

// decodeEntry decodes an entry as a T. If the entry is a future and T is not a future
// type, it waits for the result.
func decodeEntry[T any](ctx context.Context, c *Client, e client.Entry, what string) (T, error) {
	var zero T
	typed, wantsFuture := any(zero).(anyTypedFuture)
	switch {
	case e.Future == nil && wantsFuture:
		return zero, fmt.Errorf("gdask: %s is a value, not a future; use the value's type for T", what)
	case e.Future == nil:
		return decodeBound[T](c, e.Value.CloneFrames(), func() string { return what })
	case wantsFuture:
		f, _ := typed.newFuture(c, e.Future).(T)
		return f, nil
	}

	defer e.Future.Release()

	o, err := e.Future.Result(ctx)
	if err != nil {
		return zero, fmt.Errorf("gdask: %s: %w", what, err)
	}
	return decode[T](c, e.Future.Key(), o)
}
