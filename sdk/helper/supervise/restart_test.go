package supervise

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
)

func TestStart_NotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		n.failStart = func(int) error { return errTest }
		if s, err := Start(t.Context(), n.settings()); !errors.Is(err, errTest) || s != nil {
			t.Errorf("got %v, %v", s, err)
		}

		advance(time.Hour)
		if len(n.startTimes()) != 1 || len(n.unexpectedExits()) != 0 {
			t.Errorf("%d starts, reports %v", len(n.startTimes()), n.unexpectedExits())
		}
	})
}

func TestRestart_Backoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		s := n.start(t, n.settings())
		checkState(t, s, Ready, 1, 0)

		for i := range 5 {
			f := <-n.launched
			synctest.Wait()
			f.exitWith(7, "")
			synctest.Wait()
			checkState(t, s, Backoff, i+1, i)
			if got := f.calls(); len(got) != 1 || !strings.HasSuffix(got[0], "close") {
				t.Errorf("a dead process got the calls %q", got)
			}
		}

		<-n.launched
		synctest.Wait()
		checkState(t, s, Ready, 6, 5)

		at := n.startTimes()
		want := 200 * time.Millisecond
		for i := range 5 {
			checkNear(t, "pause", at[i+1].Sub(at[i]), want)
			want *= 2
		}

		for _, e := range n.unexpectedExits() {
			if !e.Restart || e.Code != 7 || e.Reason != process.ReasonExit || e.OOM {
				t.Errorf("reported %+v", e)
			}
		}

		stop(t, s)
		checkState(t, s, Stopped, 6, 5)
		if s.Err() != nil || len(n.unexpectedExits()) != 5 {
			t.Errorf("ended with %v after %d reports", s.Err(), len(n.unexpectedExits()))
		}
	})
}

func TestRestart_TooManyExits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		n.setup = func(_ int, f *fakeProcess) { f.exitWith(3, "") }
		set := n.settings()
		set.Policy = Policy{MaxRestarts: 2, Window: time.Hour}

		s := n.start(t, set)
		<-s.Done()
		checkState(t, s, Failed, 3, 2)

		var exit *ExitError
		err := s.Err()
		if !errors.As(err, &exit) || exit.Code != 3 || exit.Pid != 3 || exit.Restart {
			t.Errorf("the error holds %+v", exit)
		}

		for _, want := range []string{"giving up after more than 2 exits within 1h0m0s", `plugin "mycustom" (pid 3)`, "exit code 3"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%q is missing in %q", want, err)
			}
		}

		reports := n.unexpectedExits()
		if len(reports) != 3 || !reports[1].Restart || reports[2].Restart {
			t.Errorf("reported %v", reports)
		}
		if got := s.Stop(t.Context(), "late"); !errors.Is(got, err) {
			t.Errorf("a stop afterwards says %v", got)
		}
	})
}

// A process that dies on its own during startup counts only once.
func TestRestart_FailedStartsCountTwice(t *testing.T) {
	refused := &process.StartError{
		Name:   `plugin "mycustom"`,
		Reason: process.ReasonConfig,
		Err:    errTest,
		Pid:    9,
		Stderr: []string{"bad"},
	}

	died := &process.StartError{
		Name:   `plugin "mycustom"`,
		Reason: process.ReasonExit,
		Err:    errTest,
		Pid:    9,
		Exit:   &process.Exit{Code: 4, Stderr: []string{"fatal error: runtime: out of memory"}},
	}

	for _, tt := range []struct {
		name   string
		err    error
		starts int
		report ExitError
	}{
		{"refused", refused, 3, ExitError{Pid: 9, Reason: process.ReasonConfig, Code: -1}},
		{"died", died, 5, ExitError{Pid: 9, Reason: process.ReasonExit, Code: 4, OOM: true}},
		{"other", errTest, 3, ExitError{Reason: process.ReasonStart, Code: -1}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newFakeLauncher()
				n.setup = func(_ int, f *fakeProcess) { f.exitWith(1, "") }

				n.failStart = func(number int) error {
					if number == 1 {
						return nil
					}
					return tt.err
				}

				set := n.settings()
				set.Policy = Policy{MaxRestarts: 4, Window: time.Hour}
				s := n.start(t, set)

				<-s.Done()
				if got := len(n.startTimes()); got != tt.starts {
					t.Errorf("%d starts, want %d", got, tt.starts)
				}
				checkState(t, s, Failed, 1, 0)

				reports := n.unexpectedExits()
				last := reports[len(reports)-1]
				if last.Pid != tt.report.Pid || last.Reason != tt.report.Reason || last.Code != tt.report.Code ||
					last.OOM != tt.report.OOM {
					t.Errorf("reported %+v, want %+v", last, tt.report)
				}
				if !errors.Is(s.Err(), errTest) {
					t.Errorf("ended with %v", s.Err())
				}
			})
		})
	}
}

func TestRestart_UptimeResetsDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		s := n.start(t, n.settings())
		for range 3 {
			(<-n.launched).exitWith(1, "")
		}

		f := <-n.launched
		advance(61 * time.Second)
		before := time.Now()
		f.exitWith(1, "")
		<-n.launched
		checkNear(t, "pause after a healthy minute", time.Since(before), 200*time.Millisecond)
		stop(t, s)
	})
}

func TestRestart_CleanExitOnlyWithAlways(t *testing.T) {
	for _, tt := range []struct {
		mode     string
		restarts int
		state    State
	}{
		{OnFailure, 0, Stopped}, {Never, 0, Stopped}, {Always, 1, Ready},
	} {
		t.Run(tt.mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newFakeLauncher()
				set := n.settings()
				set.Policy.Mode = tt.mode

				s := n.start(t, set)
				f := <-n.launched
				f.finishWork(nil)
				advance(time.Second)

				checkState(t, s, tt.state, 1+tt.restarts, tt.restarts)
				if got := f.calls(); len(got) != 2 || !strings.Contains(got[0], "work finished") {
					t.Errorf("the process got the calls %q", got)
				}
				if got := len(n.unexpectedExits()); got != tt.restarts {
					t.Errorf("%d reports, want %d", got, tt.restarts)
				}

				stop(t, s)
				if s.Err() != nil {
					t.Error(s.Err())
				}
			})
		})
	}
}

func TestRestart_EarlyExitZeroIsFailure(t *testing.T) {
	for _, work := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeLauncher()
			n.setup = func(_ int, f *fakeProcess) {
				if work {
					f.finishWork(nil)
				}
				f.exitWith(0, "")
			}

			set := n.settings()
			set.Policy = Policy{MaxRestarts: 1}
			s := n.start(t, set)

			<-s.Done()
			if (s.Err() == nil) != work {
				t.Errorf("work ended: %v, error: %v", work, s.Err())
			}
		})
	}
}

func TestRestart_PolicyNever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		n.setup = func(_ int, f *fakeProcess) { f.exitWith(-1, "killed") }
		set := n.settings()
		set.Policy.Mode = Never

		s := n.start(t, set)
		<-s.Done()
		checkState(t, s, Failed, 1, 0)

		var exit *ExitError
		if !errors.As(s.Err(), &exit) || exit.Restart || strings.Contains(s.Err().Error(), "giving up") {
			t.Errorf("ended with %v", s.Err())
		}
		if len(n.unexpectedExits()) != 1 || len(n.startTimes()) != 1 {
			t.Errorf("%d reports, %d starts", len(n.unexpectedExits()), len(n.startTimes()))
		}
	})
}

func TestStart_ContextBoundsOnlyStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		ctx, cancel := context.WithCancel(t.Context())
		s, err := Start(ctx, n.settings())
		if err != nil {
			t.Fatal(err)
		}

		cancel()
		advance(time.Hour)
		checkState(t, s, Ready, 1, 0)

		(<-n.launched).exitWith(1, "")
		advance(time.Second)
		checkState(t, s, Ready, 2, 1)
		stop(t, s)
	})
}

func TestRestart_PermanentError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		n.setup = func(_ int, f *fakeProcess) { f.exitWith(1, "") }

		n.failStart = func(number int) error {
			if number == 1 {
				return nil
			}
			return &PermanentError{errTest}
		}

		set := n.settings()
		set.Policy = Policy{Mode: Always, MaxRestarts: 100}
		s := n.start(t, set)
		<-s.Done()

		checkState(t, s, Failed, 1, 0)
		if err := s.Err(); !errors.Is(err, errTest) || err.Error() != errTest.Error() {
			t.Errorf("ended with %v, want %v alone", err, errTest)
		}
		if reports := n.unexpectedExits(); len(n.startTimes()) != 2 || len(reports) != 2 || reports[1].Restart {
			t.Errorf("%d starts, reported %v; want 2 and that no other follows", len(n.startTimes()), reports)
		}
	})
}

func TestRestart_ReportsBeforeCleanupAndStartsAfter(t *testing.T) {
	for name, end := range map[string]func(*fakeProcess){
		"crashed": func(f *fakeProcess) { f.exitWith(7, "") },
		"killed":  func(f *fakeProcess) { f.finishWork(errTest) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cleanedUp := make(chan struct{})
				n := newFakeLauncher()
				n.setup = func(_ int, f *fakeProcess) { f.cleanedUp = cleanedUp }
				s := n.start(t, n.settings())

				end(<-n.launched)
				advance(time.Minute)
				if reports, starts := n.unexpectedExits(), n.startTimes(); len(reports) != 1 || len(starts) != 1 {
					t.Errorf("during cleanup: reports %v and %d starts, want one of each", reports, len(starts))
				}

				close(cleanedUp)
				advance(time.Minute)
				checkState(t, s, Ready, 2, 1)
				stop(t, s)
			})
		})
	}
}
