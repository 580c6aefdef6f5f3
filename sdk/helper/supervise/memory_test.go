package supervise

import (
	"context"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
)

// exceedMemory returns a memory watcher that terminates the first process after one
// second. If insist is set, it requests a kill 100ms later.
func exceedMemory(insist bool) func(context.Context, int, func(bool)) {
	return func(ctx context.Context, pid int, terminate func(kill bool)) {
		if pid == 1 {
			<-time.After(time.Second)
			terminate(false)
			if insist {
				<-time.After(50 * time.Millisecond)
				terminate(false) // must not shorten the SIGTERM timeout
				<-time.After(50 * time.Millisecond)
				terminate(true)
			}
		}
		<-ctx.Done()
	}
}

func TestMemory_TerminatesThenKills(t *testing.T) {
	ignores := func(f *fakeProcess) { f.signal = ignoreSignals }
	tests := []struct {
		name   string
		insist bool
		setup  func(f *fakeProcess)
		want   []string
		signal string
	}{
		{"ends", true, func(*fakeProcess) {}, []string{"1s terminated", "1s close"}, ""},
		{"ends before it has to", true, func(f *fakeProcess) {
			f.signal = func(f *fakeProcess, _ os.Signal) { time.AfterFunc(70*time.Millisecond, func() { f.exitWith(0, "") }) }
		}, []string{"1s terminated", "1.07s close"}, ""},
		{"goes on growing", true, ignores, []string{"1s terminated", "1.1s close"}, "killed"},
		{"stays", false, ignores, []string{"1s terminated", "3s close"}, "killed"},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newFakeLauncher()
				n.setup = func(_ int, f *fakeProcess) { tt.setup(f) }
				set := n.settings()
				set.Memory = exceedMemory(tt.insist)
				s := n.start(t, set)

				advance(5 * time.Second)
				if got := (<-n.launched).calls(); !slices.Equal(got, tt.want) {
					t.Errorf("got %q, want %q", got, tt.want)
				}
				checkState(t, s, Ready, 2, 1)

				reports := n.unexpectedExits()
				if len(reports) != 1 || reports[0].Reason != process.ReasonOOM || !reports[0].OOM ||
					!reports[0].Restart || reports[0].Signal != tt.signal {
					t.Errorf("reported %+v", reports)
				}

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_ = s.Stop(ctx, "bye") // an unresponsive process has to be killed
			})
		})
	}
}

// The worker tells the scheduler that it is closing, which must not look like an expected exit.
func TestMemory_ReportedBeforeExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		var before []*ExitError
		n.setup = func(_ int, f *fakeProcess) {
			f.signal = func(f *fakeProcess, _ os.Signal) {
				n.mu.Lock()
				before = slices.Clone(n.memoryExceeded)
				n.mu.Unlock()
				f.exitWith(0, "")
			}
		}

		set := n.settings()
		set.Memory = exceedMemory(true)
		s := n.start(t, set)

		advance(5 * time.Second)
		if len(before) != 1 || !before[0].OOM || before[0].Pid != 1 || before[0].Address != "tcp://127.0.0.1:1" {
			t.Errorf("reported %+v", before)
		}
		stop(t, s)
	})
}

func TestMemory_ImmediateKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		set := n.settings()
		set.Memory = func(ctx context.Context, pid int, terminate func(kill bool)) {
			if pid == 1 {
				terminate(true)
			}
			<-ctx.Done()
		}

		s := n.start(t, set)
		advance(time.Second)
		if want, got := []string{"0s close"}, (<-n.launched).calls(); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		checkState(t, s, Ready, 2, 1)
		stop(t, s)
	})
}

// The watcher keeps reporting until its context is done, even after the process has exited.
func TestMemory_DropsStaleReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		set := n.settings()
		set.Memory = func(ctx context.Context, pid int, terminate func(kill bool)) {
			for pid == 1 && ctx.Err() == nil {
				terminate(false)
			}
			<-ctx.Done()
		}

		s := n.start(t, set)
		advance(time.Minute)

		checkState(t, s, Ready, 2, 1)
		if got := (<-n.launched).calls(); len(got) != 2 {
			t.Errorf("the first process got the calls %q", got)
		}
		if got := (<-n.launched).calls(); got != nil {
			t.Errorf("the second process got the calls %q", got)
		}
		stop(t, s)
	})
}

func TestStop_IgnoresMemoryReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		n.setup = func(_ int, f *fakeProcess) { f.shutdown, f.signal = waitForever, ignoreSignals }

		set := n.settings()
		set.Memory = func(ctx context.Context, _ int, terminate func(kill bool)) {
			<-time.After(2 * time.Second)
			for range 5 {
				terminate(true)
			}
		}

		s := n.start(t, set)
		advance(time.Second)

		stop(t, s)
		if len(n.unexpectedExits()) != 0 {
			t.Errorf("reported %v", n.unexpectedExits())
		}
	})
}

func TestMemory_DetectsOOM(t *testing.T) {
	kill := func(f *fakeProcess) { f.exitWith(-1, syscall.SIGKILL.String()) }
	for _, tt := range []struct {
		name  string
		setup func(f *fakeProcess)
		want  bool
	}{
		{"killed", kill, false},
		{"aborted", func(f *fakeProcess) { f.exitWith(-1, "aborted") }, false},
		{"the runtime said so", func(f *fakeProcess) {
			f.stderr = []string{"a", "fatal error: runtime: out of memory", "b"}
			f.exitWith(2, "")
		}, true},
		{"a log line said so", func(f *fakeProcess) {
			f.stderr = []string{"[INFO] out of memory"}
			f.exitWith(1, "")
		}, false},
		{"another fatal error", func(f *fakeProcess) {
			f.stderr = []string{"fatal error: all goroutines are asleep"}
			f.exitWith(2, "")
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newFakeLauncher()
				n.setup = func(_ int, f *fakeProcess) { tt.setup(f) }
				set := n.settings()
				set.Policy.Mode = Never
				s := n.start(t, set)

				<-s.Done()
				if e := n.unexpectedExits()[0]; e.OOM != tt.want {
					t.Errorf("reported %+v", e)
				}
			})
		})
	}
}
