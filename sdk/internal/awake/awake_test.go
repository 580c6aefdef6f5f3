package awake

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestClock_LateReadingsStillCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := Start()
		for want := maxGap; want <= 3*maxGap; want += maxGap {
			<-time.After(time.Minute)
			if got := clock.Elapsed(); got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		}
	})
}

func TestTimer_FiresOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const duration = time.Hour + time.Millisecond
		start := time.Now()
		fired := make(chan struct{})
		timer := AfterFunc(duration, func() { close(fired) })

		<-fired
		if got := time.Since(start); got != duration || timer.Suspended() != 0 {
			t.Errorf("fired after %v, of which %v were suspended", got, timer.Suspended())
		}
	})
}
