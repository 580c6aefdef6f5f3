package hook

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/task"
)

var errGoexit = errors.New("runtime.Goexit was called; return an error instead")

// Guard calls f, which is user code, and converts a panic into an error. If ctx is done
// before f returns, Guard returns an error and leaves f running. The what argument
// identifies the code in errors.
func Guard(ctx context.Context, what string, f func(ctx context.Context) error) error {
	done := make(chan error, 1)
	go func() {
		err := errGoexit // remains if f neither returns nor panics
		defer func() {
			if r := recover(); r != nil {
				err = task.NewPanicError(r)
			}
			done <- err
		}()
		err = f(ctx)
	}()

	select {
	case err := <-done:
		return withName(what, err)
	case <-ctx.Done():
	}

	// Prefer f's result if it returned at the same time.
	select {
	case err := <-done:
		return withName(what, err)
	default:
		return fmt.Errorf("%s did not return in time: %w", what, context.Cause(ctx))
	}
}

func withName(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}
