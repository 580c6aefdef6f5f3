package gdask

import (
	"context"
	"fmt"
	"runtime"

	"github.com/gdask/gdask/sdk/internal/client"
)

// A Variable is a value shared by all Go and Python clients and tasks that use the same
// name. It holds a future if T is a *Future. It persists until Delete is called, even
// after all clients have closed.
//
// To update a variable based on its current value, hold a [Lock] while reading and writing
// it.
type Variable[T any] struct {
	c *Client
	v *client.Variable
}

// NewVariable returns the variable with the given name. If name is empty, a unique name
// is generated.
func NewVariable[T any](c *Client, name string) *Variable[T] {
	return &Variable[T]{c: c, v: c.client.Variable(name)}
}

// Name returns the name of the variable.
func (v *Variable[T]) Name() string { return v.v.Name() }

// Set stores value in the variable. The caller must not modify value afterward.
func (v *Variable[T]) Set(ctx context.Context, value T) error {
	defer runtime.KeepAlive(value)

	e, err := encodeEntry(value)
	if err == nil {
		err = v.v.Set(ctx, e)
	}
	if err != nil {
		return fmt.Errorf("gdask: set variable %s: %w", v.Name(), err)
	}
	return nil
}

// SetFuture stores the result of f in the variable. Get waits for f to complete.
func (v *Variable[T]) SetFuture(ctx context.Context, f *Future[T]) error {
	if err := v.v.Set(ctx, client.Entry{Future: f.untypedFuture}); err != nil {
		return fmt.Errorf("gdask: set variable %s to %s: %w", v.Name(), f.Key(), err)
	}
	return nil
}

// Get returns the variable's value, blocking until it is set.
func (v *Variable[T]) Get(ctx context.Context) (T, error) {
	e, err := v.v.Get(ctx)
	if err != nil {
		var zero T
		return zero, fmt.Errorf("gdask: get variable %s: %w", v.Name(), err)
	}
	return decodeEntry[T](ctx, v.c, e, "value of variable "+v.Name())
}

// Delete deletes the variable for all clients.
func (v *Variable[T]) Delete() error { return v.v.Delete() }
