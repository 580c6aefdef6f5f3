package supervise

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestStop_EscalatesOnlyIfNeeded(t *testing.T) {
	const reason = "shutdown within 7.5s: scaled down"
	tests := []struct {
		name  string
		setup func(f *fakeProcess)
		want  []string
	}{
		{"agrees and ends", func(*fakeProcess) {}, []string{"0s " + reason, "0s close"}},
		{"agrees and stays", func(f *fakeProcess) { f.shutdown = func(context.Context) error { return nil } },
			[]string{"0s " + reason, "1s terminated", "1s close"}},
		{"refuses", func(f *fakeProcess) { f.shutdown = func(context.Context) error { return errTest } },
			[]string{"0s " + reason, "0s terminated", "0s close"}},
		{"does not answer", func(f *fakeProcess) { f.shutdown = waitForever },
			[]string{"0s " + reason, "7.5s terminated", "7.5s close"}},
		{"too busy for both", hang, []string{"0s " + reason, "7.5s terminated", "8.75s close"}},
		{"stopped by the system", (*fakeProcess).stop, []string{"0s goes on", "0s " + reason, "0s close"}},
		{"stopped while it ends", func(f *fakeProcess) {
			f.shutdown = func(ctx context.Context) error {
				f.stop()
				return waitForever(ctx)
			}
		}, []string{"0s " + reason, "7.5s terminated", "7.5s goes on", "8.75s close"}},
		{"dead already", func(f *fakeProcess) {
			f.shutdown = func(context.Context) error {
				f.exitWith(1, "")
				return errTest
			}
		},
			[]string{"0s " + reason, "0s terminated", "0s close"}},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newFakeLauncher()
				n.setup = func(_ int, f *fakeProcess) { tt.setup(f) }
				s := n.start(t, n.settings())
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()

				if err := s.Stop(ctx, "scaled down"); err != nil {
					t.Error(err)
				}
				if got := (<-n.launched).calls(); !slices.Equal(got, tt.want) {
					t.Errorf("got %q, want %q", got, tt.want)
				}

				checkState(t, s, Stopped, 1, 0)
				if len(n.unexpectedExits()) != 0 {
					t.Errorf("an expected exit was reported: %v", n.unexpectedExits())
				}
			})
		})
	}
}

func TestStop_WithoutDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		n.setup = func(_ int, f *fakeProcess) { hang(f) }

		s := n.start(t, n.settings())
		if err := s.Stop(t.Context(), "bye"); err != nil {
			t.Error(err)
		}

		want := []string{"0s shutdown within 10s: bye", "10s terminated", "12s close"}
		if got := (<-n.launched).calls(); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// The process is killed when the context expires or is cancelled.
func TestStop_KillsHungProcess(t *testing.T) {
	for _, cut := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeLauncher()
			n.setup = func(_ int, f *fakeProcess) { hang(f) }
			s := n.start(t, n.settings())
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()

			limit := 2 * time.Second
			if cut {
				limit = 100 * time.Millisecond
				time.AfterFunc(limit, cancel)
			}

			start := time.Now()
			if err := s.Stop(ctx, "bye"); err != nil {
				t.Error(err)
			}
			if took := time.Since(start); took > limit {
				t.Errorf("cut %v: took %v, want %v at most", cut, took, limit)
			}
			checkState(t, s, Stopped, 1, 0)
		})
	}
}

// unreapable is a process that survives being killed, like one blocked on a failed disk.
type unreapable struct {
	*fakeProcess
	release chan struct{}
}

func (u unreapable) Close() { <-u.release }

func TestStop_UnkillableProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := unreapable{newFakeProcess(1), make(chan struct{})}
		hang(u.fakeProcess)
		set := newFakeLauncher().settings()
		set.Launch = func(context.Context) (Instance, error) { return u, nil }

		s, err := Start(t.Context(), set)
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		start := time.Now()
		err = s.Stop(ctx, "bye")
		if took := time.Since(start); took != time.Second+reapTimeout {
			t.Errorf("took %v", took)
		}
		if !errors.Is(err, context.DeadlineExceeded) ||
			!strings.Contains(err.Error(), "process 1 did not exit after being killed") {
			t.Errorf("got %v", err)
		}

		close(u.release)
		<-s.Done()
	})
}

func TestStop_Concurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		s := n.start(t, n.settings())
		f := <-n.launched
		f.shutdown = func(context.Context) error {
			advance(time.Second)
			f.exitWith(0, "")
			return nil
		}

		got := make(chan error, 3)
		for range cap(got) {
			go func() { got <- s.Stop(t.Context(), "bye") }()
		}

		for range cap(got) {
			if err := <-got; err != nil {
				t.Error(err)
			}
		}
		if err := s.Stop(t.Context(), "again"); err != nil {
			t.Error(err)
		}
		if want := []string{"0s shutdown within 10s: bye", "1s close"}; !slices.Equal(f.calls(), want) {
			t.Errorf("got %q, want %q", f.calls(), want)
		}
	})
}

func TestStop_InterruptsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		set := n.settings()
		set.Policy.FirstDelay = time.Minute
		set.Policy.MaxDelay = time.Minute

		s := n.start(t, set)
		(<-n.launched).exitWith(1, "")
		synctest.Wait()
		checkState(t, s, Backoff, 1, 0)

		start := time.Now()
		stop(t, s)
		if took := time.Since(start); took != 0 {
			t.Errorf("took %v", took)
		}

		checkState(t, s, Stopped, 1, 0)
		if len(n.startTimes()) != 1 || s.Err() != nil {
			t.Errorf("%d starts, %v", len(n.startTimes()), s.Err())
		}
	})
}

// If the process starts anyway, it is stopped normally.
func TestStop_CancelsRestart(t *testing.T) {
	for _, late := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeLauncher()
			set := n.settings()
			second := newFakeProcess(2)
			set.Launch = func(ctx context.Context) (Instance, error) {
				if len(n.startTimes()) == 0 {
					return n.launch(ctx)
				}

				<-ctx.Done()
				if late {
					return second, nil
				}
				return nil, ctx.Err()
			}

			s := n.start(t, set)
			(<-n.launched).exitWith(1, "")
			advance(time.Second)
			checkState(t, s, Starting, 1, 0)

			stop(t, s)
			checkState(t, s, Stopped, 1, 0)

			polite := []string{"1.5s shutdown within 44.625s: the test is over", "1.5s close"}
			if got := second.calls(); (late && !slices.Equal(got, polite)) || (!late && got != nil) {
				t.Errorf("late %v: the second process got the calls %q", late, got)
			}
			if len(n.unexpectedExits()) != 1 || s.Err() != nil {
				t.Errorf("late %v: %d reports, %v", late, len(n.unexpectedExits()), s.Err())
			}
		})
	}
}
