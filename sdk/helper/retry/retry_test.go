package retry

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelay_GrowsToLimit(t *testing.T) {
	for policy, delays := range map[Policy][]time.Duration{
		{Initial: 10, Max: 50}:              {10, 20, 40, 50, 50},
		{Initial: 10, Max: 41, Jitter: 0.5}: {10, 20, 40, 41},
		{Initial: 10, Max: 5}:               {5, 5},
		{Initial: 50, Factor: 4}:            {50, 200, 800},
	} {
		for attempt, want := range delays {
			if got := policy.Delay(attempt); got != want {
				t.Errorf("%+v: Delay(%d) = %v, want %v", policy, attempt, got, want)
			}
		}
	}
}

func TestDelay_DoesNotOverflow(t *testing.T) {
	policy := Policy{Initial: time.Second}
	if got := policy.Delay(math.MaxInt); got != math.MaxInt64 {
		t.Errorf("got %v, want the longest duration", got)
	}
}

func TestWait_AppliesJitter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		policy := Policy{Initial: time.Second, Jitter: 0.5}
		shortest := time.Hour
		longest := time.Duration(0)

		for range 100 {
			start := time.Now()
			if err := policy.Wait(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			shortest = min(shortest, time.Since(start))
			longest = max(longest, time.Since(start))
		}

		if shortest.Truncate(time.Second) != time.Second || longest.Truncate(time.Second) != 2*time.Second {
			t.Errorf("waited %v to %v, want up to 1s on either side of 2s", shortest, longest)
		}
	})
}

func TestWait_ReturnsCause(t *testing.T) {
	cause := errors.New("closed")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)

	policy := Policy{Initial: time.Hour}
	if err := policy.Wait(ctx, 0); !errors.Is(err, cause) {
		t.Errorf("got %v, want %v", err, cause)
	}
}
