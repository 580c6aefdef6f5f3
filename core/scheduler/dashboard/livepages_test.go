package dashboard

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
)

func TestLivePages_ShareThrottledSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, l := newDashboard(t)
		made := func(seconds int, each func()) int {
			snapshots := map[*sharedSnapshot]bool{}
			for range seconds {
				<-time.After(time.Second)

				for range 10 { // simulate 10 open pages
					each()
					s, err := d.live.latest(t.Context())
					if err != nil {
						t.Fatal(err)
					}
					snapshots[s] = true
				}
			}
			return len(snapshots)
		}

		if n := made(30, func() {}); n != 3 {
			t.Errorf("%d snapshots in 30 s of an idle cluster", n)
		}
		if n := made(30, func() { l.Push(state.UpdateGraph{Client: "c"}) }); n != 30 {
			t.Errorf("%d snapshots in 30 s of work", n)
		}
	})
}
