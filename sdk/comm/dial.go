package comm

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// DefaultConnectTimeout is the timeout for Dial if its context has no deadline.
const DefaultConnectTimeout = 30 * time.Second

const (
	// firstAttemptShare limits the first attempt to this fraction of the timeout, so that
	// a lost packet or slow DNS server leaves time to retry.
	firstAttemptShare = 5

	// minRetryDelay prevents a busy loop when little time is left.
	minRetryDelay = time.Millisecond

	// fdRetryTimeout is how long to retry when out of file descriptors, in case some are closed.
	fdRetryTimeout = 3 * time.Second

	// maxRetryDelay caps the retry delay, so that a peer is reached soon after it starts.
	maxRetryDelay = time.Second
)

// dialBackoff is the upper bound of the random delay between attempts.
var dialBackoff = retry.Policy{Initial: 10 * time.Millisecond, Max: maxRetryDelay}

// Dial connects to "scheme://address", using the default scheme if there is none. It
// retries like Dask: the first attempt gets a fifth of the available time, followed by
// exponential backoff with full jitter, starting at 10ms. The delay is capped at one
// second. If ctx has no deadline, the timeout is [DefaultConnectTimeout].
//
// A malformed address or a *FatalError is returned immediately. Dial returns a *DialError
// if it times out, or after three seconds if the process is out of file descriptors.
func (s *Set) Dial(ctx context.Context, address string) (net.Conn, error) {
	t, rest, err := s.Lookup(address)
	if err != nil {
		return nil, err
	}
	if err := s.checkEncryption(t); err != nil {
		return nil, err
	}

	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, DefaultConnectTimeout)
		defer cancel()
	}

	d := dialer{start: time.Now(), address: Join(t.Scheme(), rest)}
	deadline, _ := ctx.Deadline()
	limit := time.Until(deadline) / firstAttemptShare
	for {
		conn, err := d.attempt(ctx, t, rest, limit)
		if err == nil {
			return conn, nil
		}
		if isFatal(err) {
			return nil, err
		}
		if isOutOfFiles(err) && time.Since(d.start) >= fdRetryTimeout {
			return nil, &DialError{Address: d.address, Attempts: d.attempts, Elapsed: time.Since(d.start), Err: err}
		}

		d.recordError(err)
		limit = time.Until(deadline)
		if !d.waitBackoff(ctx, limit) {
			return nil, d.timeoutError(ctx)
		}
	}
}

// dialer tracks the attempts of one Dial call.
type dialer struct {
	start    time.Time
	address  string
	attempts int
	last     error // most informative error so far
}

// recordError records why an attempt failed. The last attempt often just times out, so an
// earlier error such as a refused connection takes precedence.
func (d *dialer) recordError(err error) {
	if d.last == nil || (!errors.Is(err, context.DeadlineExceeded) && !isTimeout(err)) {
		d.last = err
	}
}

func (d *dialer) attempt(ctx context.Context, t Transport, rest string, limit time.Duration) (net.Conn, error) {
	d.attempts++
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	if _, isTCP := t.(*tcp); isTCP {
		if c := dialLocal(ctx, rest); c != nil {
			return c, nil
		}
	}
	return t.Dial(ctx, rest)
}

// waitBackoff waits before the next attempt. It returns false if ctx is done.
func (d *dialer) waitBackoff(ctx context.Context, left time.Duration) bool {
	bound := min(dialBackoff.Delay(d.attempts-1), left)
	if ctx.Err() != nil || bound <= 0 {
		return false
	}

	delay := max(rand.N(bound), minRetryDelay)
	return wait.Sleep(ctx, delay) == nil
}

// timeoutError returns the error for a Dial whose context is done. Cancellation by the
// caller is not reported as a timeout.
func (d *dialer) timeoutError(ctx context.Context) error {
	last := d.last
	if errors.Is(ctx.Err(), context.Canceled) {
		last = errors.Join(context.Cause(ctx), last)
	} else if !errors.Is(last, context.DeadlineExceeded) {
		last = &deadlineError{last}
	}
	return &DialError{Address: d.address, Attempts: d.attempts, Elapsed: time.Since(d.start), Err: last}
}

// deadlineError has the message of the last attempt's error, but also matches
// context.DeadlineExceeded.
type deadlineError struct{ error }

func (e *deadlineError) Unwrap() []error { return []error{e.error, context.DeadlineExceeded} }

// isOutOfFiles reports whether err means that the process or system has too many open files.
func isOutOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

func isFatal(err error) bool {
	var fatalErr *FatalError
	var addressErr *AddressError
	return errors.As(err, &fatalErr) || errors.As(err, &addressErr)
}
