package parent

import "time"

// Delays before restarting a failed program. The delay doubles with each failure.
const (
	firstDelay   = 100 * time.Millisecond
	maxDelay     = 200 * time.Millisecond // cap after a crash, since the program's other tasks are waiting
	maxStartWait = 10 * time.Second       // cap after a failed start, during which tasks fail immediately
	healthyAfter = time.Minute            // uptime that resets the delay
)

// backoff tracks when a program may be restarted.
type backoff struct {
	failures int       // failures since the last healthy program host
	next     time.Time // earliest time of the next start

	// startErr is the error from the last failed start. Unless it may be transient,
	// callers receive it immediately until the next start is allowed.
	startErr error
}

// exited records an unexpected program host exit.
func (b *backoff) exited(now time.Time, uptime time.Duration, startErr error) {
	if uptime >= healthyAfter {
		b.failures = 0
	}

	b.startErr = startErr

	delay := firstDelay << min(b.failures, 10)
	switch {
	case startErr != nil:
		delay = min(delay, maxStartWait)
	case b.failures == 0:
		delay = 0
	default:
		delay = min(delay, maxDelay)
	}

	b.next = now.Add(delay)
	b.failures++
}

// started records a successful start.
func (b *backoff) started() { b.startErr = nil }
