// Package retry computes the delays between attempts, using exponential backoff.
//
// Callers write their own loops, since they differ in which errors they retry and in when they give up.
package retry

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// Policy describes how the delay grows with consecutive failures. Attempts are numbered from 0.
type Policy struct {
	Initial time.Duration // delay after attempt 0
	Max     time.Duration // longest delay before jitter; 0 means no limit
	Factor  int           // growth of the delay per attempt; default 2

	// Jitter is the fraction by which a delay varies in either direction, so that peers that failed together do not
	// retry together.
	Jitter float64
}

// Delay returns the delay after a failed attempt, without jitter. It is pure, so state machines can call it.
func (p Policy) Delay(attempt int) time.Duration {
	limit := cmp.Or(p.Max, math.MaxInt64)
	factor := cmp.Or(p.Factor, 2)

	delay := p.Initial
	for range attempt {
		if delay > limit/time.Duration(factor) { // checked before multiplying, which could overflow
			return limit
		}
		delay *= time.Duration(factor)
	}
	return min(delay, limit)
}

// Jittered applies the policy's jitter to a delay, given a random number in [0, 1).
func (p Policy) Jittered(delay time.Duration, random float64) time.Duration {
	offset := p.Jitter * (2*random - 1)
	return delay + time.Duration(offset*float64(delay))
}

// Wait sleeps for the delay after a failed attempt, with jitter. If ctx is done first, it returns the context's cause.
func (p Policy) Wait(ctx context.Context, attempt int) error {
	delay := p.Jittered(p.Delay(attempt), rand.Float64())
	return wait.Sleep(ctx, delay)
}
