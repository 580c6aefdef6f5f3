package tcpsocket

import (
	"context"
	"net"
	"sync"
	"time"
)

const (
	redialInterval = time.Second
	redialTimeout  = 3 * time.Second // for each attempt after the first
)

type redialKey struct{}

// WithRedial returns a context for dialing that connects within a second of the end of an outage,
// instead of waiting for TCP's backoff.
func WithRedial(ctx context.Context) context.Context {
	return context.WithValue(ctx, redialKey{}, true)
}

// Dial calls dial. If ctx comes from [WithRedial], it adds a short attempt every second and returns the
// first connection. The original attempt continues meanwhile, since the link may just be slow.
func Dial(ctx context.Context, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	if ctx.Value(redialKey{}) == nil {
		return dial(ctx)
	}

	var attempts sync.WaitGroup
	defer attempts.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	connected := make(chan net.Conn)
	attempt := func(ctx context.Context) error {
		c, err := dial(ctx)
		if err != nil {
			return err
		}

		select {
		case connected <- c:
			return nil
		case <-ctx.Done():
			_ = c.Close()
			return ctx.Err()
		}
	}

	failed := make(chan error, 1)
	attempts.Go(func() { failed <- attempt(ctx) })

	for {
		select {
		case c := <-connected:
			return c, nil
		case err := <-failed:
			return nil, err
		case <-time.After(redialInterval):
			attempts.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, redialTimeout)
				defer cancel()
				_ = attempt(ctx) // the original attempt reports the error
			})
		}
	}
}
