package loop

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
)

func TestTurn_EndsBetweenPushesWhenLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := runLoop(t, options.Options{})

		var turns []int64
		slow := item{fn: func() {
			turns = append(turns, l.Load().Batches)
			<-time.After(2 * maxTurn) // fake time
		}}

		var first int64
		onLoop(t, l, func() {
			first = l.Load().Batches + 1
			l.inbox.push(slow, slow)
			l.inbox.push(slow)
		})
		onLoop(t, l, func() {})

		if want := []int64{first, first, first + 1}; !slices.Equal(turns, want) {
			t.Errorf("the items ran in the turns %v, want %v", turns, want)
		}
	})
}
