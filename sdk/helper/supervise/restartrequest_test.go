package supervise

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// timeout returns a context that expires after d of fake time.
func timeout(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestRestartRequest_ExemptFromLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		set := n.settings()
		set.Policy = Policy{MaxRestarts: 1}

		s := n.start(t, set)
		for i := range 5 {
			startTime := time.Now()
			if err := s.Restart(timeout(t, time.Minute), "as asked"); err != nil {
				t.Fatal(err)
			}

			checkState(t, s, Ready, i+2, i+1)
			if d := time.Since(startTime); d != 0 {
				t.Errorf("took %v: there is nothing to back off from, and nothing to poll", d)
			}

			f := <-n.launched
			if got := f.calls(); len(got) != 2 || !strings.Contains(got[0], "shutdown") || !strings.Contains(got[0], "as asked") {
				t.Errorf("the old process got the calls %q", got)
			}
		}

		if len(n.unexpectedExits()) > 0 {
			t.Errorf("reports of expected exits: %v", n.unexpectedExits())
		}

		stop(t, s)
		if err := s.Kill(t.Context(), "too late"); !errors.Is(err, ErrExited) {
			t.Errorf("a stopped one was killed: %v", err)
		}
	})
}

func TestKill_FrozenProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		n.setup = func(i int, f *fakeProcess) {
			if i == 1 {
				hang(f)
			}
		}

		s := n.start(t, n.settings())
		startTime := time.Now()
		if err := s.Kill(timeout(t, 5*time.Second), "restart"); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(startTime); d > 5*time.Second {
			t.Errorf("took %v of 5 s", d)
		}

		if err := s.AwaitReady(timeout(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
		checkState(t, s, Ready, 2, 1)
		stop(t, s)
	})
}

func TestKill_InterruptsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		set := n.settings()
		set.Policy = Policy{FirstDelay: time.Hour, MaxDelay: time.Hour}

		s := n.start(t, set)
		(<-n.launched).exitWith(3, "")
		synctest.Wait()
		checkState(t, s, Backoff, 1, 0)

		if err := s.Restart(timeout(t, time.Second), "now"); err != nil {
			t.Fatal(err)
		}
		checkState(t, s, Ready, 2, 1)
		stop(t, s)
	})
}

func TestRestartRequest_FailureFollowsPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		n.failStart = func(i int) error {
			if i > 1 {
				return errTest
			}
			return nil
		}

		s := n.start(t, n.settings())
		err := s.Restart(timeout(t, time.Hour), "as asked")
		if !errors.Is(err, ErrExited) || !errors.Is(err, errTest) {
			t.Errorf("got %v", err)
		}
		checkState(t, s, Failed, 1, 0)
	})
}

func TestExpectedExit_NotRestarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		s := n.start(t, n.settings())
		s.ExpectExit()
		(<-n.launched).exitWith(1, "")
		<-s.Done()

		checkState(t, s, Stopped, 1, 0)
		if s.Err() != nil || len(n.unexpectedExits()) > 0 {
			t.Errorf("ended with %v, reports %v", s.Err(), n.unexpectedExits())
		}
	})
}

// This matches the behavior of Dask's nanny.
func TestRestart_ExitZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		s := n.start(t, n.settings())
		(<-n.launched).exitWith(0, "")
		advance(time.Second)
		checkState(t, s, Ready, 2, 1)
		stop(t, s)
	})
}

func TestRestart_ExcusedExitsDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		settings := n.settings()
		settings.WasExcused = func() bool { return true }
		s := n.start(t, settings)

		for i := range 10 {
			(<-n.launched).exitWith(1, "")
			advance(time.Second)
			checkState(t, s, Ready, i+2, i+1)
		}
		stop(t, s)
	})
}
