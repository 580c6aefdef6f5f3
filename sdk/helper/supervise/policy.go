package supervise

import (
	"cmp"
	"time"

	"github.com/gdask/gdask/sdk/helper/retry"
)

// Restart policy modes.
const (
	Never     = "never"      // never restart the process
	OnFailure = "on-failure" // restart unless its work finished without error
	Always    = "always"     // restart after any exit
)

// Policy controls when a process is restarted. Zero values select the defaults.
type Policy struct {
	Mode         string        // Never, OnFailure or Always; default OnFailure
	MaxRestarts  int           // restarts allowed within Window; default 5
	Window       time.Duration // default 60s
	FirstDelay   time.Duration // delay before the first restart, doubled each time; default 200ms
	MaxDelay     time.Duration // default 30s
	HealthyAfter time.Duration // uptime after which the delay is reset; default 60s
}

func (p Policy) withDefaults() Policy {
	return Policy{
		Mode:         cmp.Or(p.Mode, OnFailure),
		MaxRestarts:  cmp.Or(max(0, p.MaxRestarts), 5),
		Window:       cmp.Or(max(0, p.Window), time.Minute),
		FirstDelay:   cmp.Or(max(0, p.FirstDelay), 200*time.Millisecond),
		MaxDelay:     cmp.Or(max(0, p.MaxDelay), 30*time.Second),
		HealthyAfter: cmp.Or(max(0, p.HealthyAfter), time.Minute),
	}
}

// history holds the past exits that restart decisions are based on.
type history struct {
	exits        []time.Time // exits within the window; a failed start appears twice
	failures     int         // exits since the last healthy process
	failedStarts int         // consecutive failed starts, regardless of the window
}

// exitRecord records one exit or failed start.
type exitRecord struct {
	now         time.Time
	uptime      time.Duration // 0 for a failed start
	clean       bool          // work finished without error
	beforeReady bool          // failed start, which counts twice
}

// decide records an exit and returns whether to restart the process, and after what delay.
func (h *history) decide(p Policy, e exitRecord) (restart bool, delay time.Duration) {
	if p.Mode == Never || (p.Mode == OnFailure && e.clean) {
		return false, 0
	}

	if e.uptime >= p.HealthyAfter {
		h.failures = 0
	}

	h.failures++
	h.exits = append(h.exits, e.now)

	if e.beforeReady {
		h.failedStarts++
		h.exits = append(h.exits, e.now)
	} else {
		h.failedStarts = 0
	}

	for len(h.exits) > 0 && e.now.Sub(h.exits[0]) > p.Window {
		h.exits = h.exits[1:]
	}

	if len(h.exits) > p.MaxRestarts || 2*h.failedStarts > p.MaxRestarts {
		return false, 0
	}

	return true, p.backoff().Delay(h.failures - 1)
}

// backoff returns the delays before restarts. Jitter keeps processes that exited together from restarting together.
func (p Policy) backoff() retry.Policy {
	return retry.Policy{Initial: p.FirstDelay, Max: p.MaxDelay, Jitter: 0.2}
}
