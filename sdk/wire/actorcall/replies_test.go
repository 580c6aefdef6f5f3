package actorcall

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestReplies_NeverRunsTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Replies
		runs := 0
		call := func(number int) any {
			m, _ := wire.NewRequest("actor_execute", laneField, "a", numberField, number)
			return r.Once(m, func() any {
				runs++
				<-time.After(time.Hour)
				return number
			})
		}

		go call(1)
		synctest.Wait()
		for _, number := range []int{1, 1, 2} {
			if got := call(number); got != number {
				t.Errorf("call %d returned %v", number, got)
			}
		}

		_, lateFailed := call(1).(*wire.Failure)
		<-time.After(2 * replyLifetime)
		_, expiredFailed := call(2).(*wire.Failure)
		if !lateFailed || !expiredFailed || runs != 2 {
			t.Errorf("late call failed: %t, expired call failed: %t, runs: %d", lateFailed, expiredFailed, runs)
		}
	})
}
