package loop

import (
	"testing"
	"testing/synctest"
	"time"
)

// Reading the longest batch does not reset it, so multiple monitors can coexist. It
// expires after 30 to 60 seconds.
func TestTicks_RecentLongestTurn(t *testing.T) {
	var l loopStats
	now := time.Unix(1e9, 0)
	l.updateSaturation(now)
	l.recordTurn(time.Second, 1)

	for i, want := range []time.Duration{time.Second, time.Second, time.Second, time.Second, 0} {
		for range 2 {
			if got := l.Load().RecentMax; got != want {
				t.Errorf("after %d quarters of a minute: %v, want %v", i, got, want)
			}
		}
		now = now.Add(15 * time.Second)
		l.updateSaturation(now)
	}

	if got := l.Load().Longest; got != time.Second {
		t.Errorf("longest of all: %v", got)
	}
}

func TestLoad_ReportsBusyTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l loopStats
		l.updateSaturation(time.Now())
		l.recordTurn(100*time.Millisecond, 10)
		l.recordTurn(25*time.Millisecond, 1)
		<-time.After(250 * time.Millisecond) // fake time

		l.updateSaturation(time.Now())
		if got := l.Load(); got.Saturation != 0.5 || got.Longest != 100*time.Millisecond || got.Items != 11 {
			t.Errorf("%+v", got)
		}
	})
}
