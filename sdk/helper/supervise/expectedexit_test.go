package supervise

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// This also applies to a frozen process that has to be killed.
func TestExpectedExit_ReportedFirst(t *testing.T) {
	for name, c := range map[string]struct {
		hangs bool
		end   func(t *testing.T, s *Supervisor, f *fakeProcess)
		want  bool
	}{
		"stop":             {false, func(t *testing.T, s *Supervisor, _ *fakeProcess) { stop(t, s) }, true},
		"stop, hangs":      {true, func(t *testing.T, s *Supervisor, _ *fakeProcess) { stop(t, s) }, true},
		"kill":             {false, kill, true},
		"kill, hangs":      {true, kill, true},
		"restart, hangs":   {true, restart, true},
		"its last":         {false, func(_ *testing.T, s *Supervisor, _ *fakeProcess) { s.ExpectExit() }, true},
		"its work is done": {false, func(_ *testing.T, _ *Supervisor, f *fakeProcess) { f.finishWork(nil) }, true},
		"it gave up":       {false, func(_ *testing.T, _ *Supervisor, f *fakeProcess) { f.finishWork(errors.New("no")) }, false},
		"it crashed":       {false, func(_ *testing.T, _ *Supervisor, f *fakeProcess) { f.exitWith(-1, "killed") }, false},
		"it left":          {false, func(_ *testing.T, _ *Supervisor, f *fakeProcess) { f.exitWith(0, "") }, false},
		"frozen": {false, func(_ *testing.T, _ *Supervisor, f *fakeProcess) {
			f.stop()
			advance(time.Minute)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newFakeLauncher()
				n.setup = func(number int, f *fakeProcess) {
					if c.hangs && number == 1 {
						hang(f)
					}
				}

				set := n.settings()
				set.Policy = Policy{Mode: Never}

				var first *fakeProcess
				note := set.OnExpectedExit
				dead := false
				set.OnExpectedExit = func(e *ExitError) {
					dead = dead || (e.Pid == 1 && isClosed(first.Done()))
					note(e)
				}

				s := n.start(t, set)
				first = <-n.launched
				c.end(t, s, first)
				advance(time.Second)

				n.mu.Lock()
				requested := slices.Clone(n.expected)
				n.mu.Unlock()

				if (len(requested) > 0) != c.want || dead {
					t.Errorf("reported %+v, want a report: %v, before its end: %v", requested, c.want, !dead)
				}
				if e := requested; len(e) > 0 && (e[0].Pid != 1 || e[0].Address != "tcp://127.0.0.1:1" || !e[0].Expected) {
					t.Errorf("reported %+v", e[0])
				}
				_ = s.Stop(timeout(t, time.Minute), "the test is over") // fails in the cases with an unclean exit
			})
		})
	}
}

func kill(t *testing.T, s *Supervisor, _ *fakeProcess) {
	t.Helper()
	if err := s.Kill(timeout(t, 20*time.Second), "asked"); err != nil {
		t.Error(err)
	}
}

func restart(t *testing.T, s *Supervisor, _ *fakeProcess) {
	t.Helper()
	if err := s.Restart(timeout(t, 20*time.Second), "asked"); err != nil {
		t.Error(err)
	}
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// Slurm sends SIGTERM to every process in a job, including both the worker and its supervisor.
func TestExpectedExit_StoppedWithSupervisor(t *testing.T) {
	for _, signal := range []string{"", "terminated"} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeLauncher()
			s := n.start(t, n.settings())
			(<-n.launched).exitWith(0, signal)

			advance(signalledTime / 2)
			if err := s.Stop(timeout(t, time.Minute), "SIGTERM"); err != nil {
				t.Error(err)
			}
			if n.starts != 1 || len(n.unexpected) > 0 {
				t.Errorf("after the signal %q there were %d starts; reported is %+v", signal, n.starts, n.unexpected)
			}
		})
	}
}
