package parent

import (
	"time"

	"github.com/gdask/gdask/sdk/helper/retry"
)

// healthyAfter is the uptime that resets the delay before a restart.
const healthyAfter = time.Minute

// crashBackoff is the delay after a crash. It is short, since the program's other tasks are waiting.
var crashBackoff = retry.Policy{Initial: 100 * time.Millisecond, Max: 200 * time.Millisecond}

// startBackoff is the delay after a failed start, during which tasks fail immediately.
var startBackoff = retry.Policy{Initial: 100 * time.Millisecond, Max: 10 * time.Second}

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

	var delay time.Duration
	switch {
	case startErr != nil:
		delay = startBackoff.Delay(b.failures)
	case b.failures > 0:
		delay = crashBackoff.Delay(b.failures)
	}

	b.next = now.Add(delay)
	b.failures++
}

// started records a successful start.
func (b *backoff) started() { b.startErr = nil }
