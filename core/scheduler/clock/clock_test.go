package clock

import (
	"math"
	"testing"
	"time"
)

func second(n int) time.Time { return time.Unix(1e9+int64(n), 0) }

// pausedTwice returns a clock at second 100, which was paused from 10 to 30 and from 50 to 90.
func pausedTwice() *Clock {
	c := new(Clock)
	c.Advance(second(10))
	c.Skip(second(20))
	c.Skip(second(30))
	c.Advance(second(50))
	c.Skip(second(90))
	c.Advance(second(100))
	return c
}

func TestClock_LeavesOutPauses(t *testing.T) {
	c := pausedTwice()
	for wall, want := range map[int]int{0: 40, 10: 30, 25: 30, 30: 30, 40: 20, 70: 10, 95: 5, 100: 0} {
		if got := c.Since(second(wall)).Seconds(); got != float64(want) {
			t.Errorf("since second %d: got %v s, want %d", wall, got, want)
		}
	}
	if got := c.SincePause(); got != 10*time.Second {
		t.Errorf("got %v since the pause", got)
	}
}

func TestClock_WallUndoesAt(t *testing.T) {
	c := pausedTwice()
	for _, n := range []int{0, 9, 31, 49, 91, 100, 200} {
		if got := c.Wall(c.At(second(n))); !got.Equal(second(n)) {
			t.Errorf("second %d became %v", n, got.Sub(second(0)))
		}
	}
}

func TestClock_NeverRunsBackward(t *testing.T) {
	c := pausedTwice()
	before := c.Now()
	c.Advance(second(-3600))
	c.Advance(second(-3599))
	if got := c.Now().Sub(before); got != time.Second {
		t.Errorf("the clock moved by %v", got)
	}
}

func TestTime_AddSaturates(t *testing.T) {
	now := pausedTwice().Now()
	if !now.Add(math.MaxInt64).After(now) {
		t.Error("an endless timeout has already expired")
	}
}
