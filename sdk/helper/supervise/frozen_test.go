package supervise

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
)

func TestFrozen_Replaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		s := n.start(t, n.settings())
		f := <-n.launched
		advance(time.Hour)
		f.stop()
		advance(FrozenAfter - time.Second)
		checkState(t, s, Ready, 1, 0)

		advance(2 * time.Second)
		if want := []string{"1h0m31s close"}; !slices.Equal(f.calls(), want) {
			t.Errorf("got %q, want %q: it must be killed without being asked to end", f.calls(), want)
		}

		advance(time.Second)
		checkState(t, s, Ready, 2, 1)

		reports := n.unexpectedExits()
		if len(reports) != 1 || reports[0].Reason != process.ReasonFrozen || !reports[0].Restart {
			t.Fatalf("reported %+v", reports)
		}
		if want := "process 1 has been suspended for 30s"; !strings.Contains(reports[0].Error(), want) {
			t.Errorf("%q does not contain %q", reports[0], want)
		}
		stop(t, s)
	})
}

// A process that keeps resuming is not frozen, no matter how often it is suspended and
// even if every check finds it suspended.
func TestFrozen_IgnoresResumedProcess(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeLauncher()
			s := n.start(t, n.settings())
			f := <-n.launched
			for range 100 {
				f.stop()
				advance(FrozenAfter - time.Second)
				f.wake()
				advance(pause)
			}

			checkState(t, s, Ready, 1, 0)
			stop(t, s)
		})
	}
}

// The supervisor's clock jumps if it is suspended along with its process, for example by
// Ctrl-Z or a paused container.
func TestFrozen_ExcludesSupervisorSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeProcess(1)
		f.stop()

		checks := 0
		slow := func(int) (uint64, bool) {
			checks++
			if checks == 2 {
				<-time.After(time.Hour)
			}
			return 1, true
		}

		start := time.Now()
		err := system{suspendState: slow}.waitFrozen(t.Context(), f.Pid, f.Done(), 0)
		if want := time.Hour + FrozenAfter + time.Second; err == nil || time.Since(start) != want {
			t.Errorf("got %v after %v, want an error after %v", err, time.Since(start), want)
		}
	})
}

func TestWaitFrozen_ExitOrContextDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sys := system{suspendState: func(int) (uint64, bool) { return 1, true }}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		f := newFakeProcess(1)
		if err := sys.waitFrozen(ctx, f.Pid, f.Done(), 0); err != nil {
			t.Error(err)
		}

		time.AfterFunc(time.Second, func() { f.exitWith(0, "") })
		if err := sys.waitFrozen(t.Context(), f.Pid, f.Done(), 0); err != nil {
			t.Error(err)
		}
	})
}
