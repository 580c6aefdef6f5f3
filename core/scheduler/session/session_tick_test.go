package session

import (
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
)

func TestIdleTimer_ResetsOnActivity(t *testing.T) {
	start := clock.Time(1e18)
	i := idleTimer{limit: 10 * time.Second}
	for _, step := range []struct {
		at          time.Duration
		transitions uint64
		busy        int
		over        bool
	}{
		{0, 0, 0, false},
		{9 * time.Second, 0, 0, false},
		{9500 * time.Millisecond, 3, 0, false}, // a task ran since the last check
		{19 * time.Second, 3, 0, false},
		{20 * time.Second, 3, 2, false}, // a long task
		{40 * time.Second, 3, 2, false},
		{49 * time.Second, 3, 0, false},
		{50 * time.Second, 3, 0, true},
	} {
		if got := i.expired(start.Add(step.at), step.transitions, step.busy); got != step.over {
			t.Errorf("after %v: over %v, want %v", step.at, got, step.over)
		}
	}

	never := idleTimer{}
	if never.expired(start, 0, 0) || never.expired(start.Add(time.Hour), 0, 0) {
		t.Error("ended without a limit")
	}
}
