package supervise

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
)

func TestExitError_Message(t *testing.T) {
	lines := make([]string, 10)
	for i := range lines {
		lines[i] = fmt.Sprint("line ", i)
	}

	const head = `plugin "p" (pid 5) exited unexpectedly: `
	for _, tt := range []struct {
		e    ExitError
		want string
	}{
		{ExitError{Pid: 5, Code: 3, Reason: process.ReasonExit}, head + "exit code 3"},
		{ExitError{Pid: 5, Code: -1, Signal: "killed", Reason: process.ReasonSignal}, head + "signal: killed"},
		{
			ExitError{Pid: 5, Code: -1, Signal: "killed", Reason: process.ReasonSignal, OOM: true},
			head + "signal: killed, probably out of memory",
		},
		{ExitError{Pid: 5, Code: -1, Signal: "killed", Reason: process.ReasonOOM, OOM: true}, head + "memory limit exceeded"},
		{ExitError{Pid: 5, Code: -1, Signal: "killed", Reason: process.ReasonFrozen}, head + "process was frozen"},
		{ExitError{Pid: 5, Code: 2, Reason: process.ReasonPanic}, head + "panic"},
		{ExitError{Pid: 5, Code: -1, Reason: process.ReasonGaveUp, Err: errTest}, head + "process gave up: no such model"},
		{
			ExitError{Code: -1, Reason: process.ReasonStart, Err: errTest},
			`plugin "p" exited unexpectedly: failed to start: no such model`,
		},
		{
			ExitError{Pid: 5, Code: 1, Reason: process.ReasonExit, Stderr: lines},
			head + "exit code 1; last output:\n  " + strings.Join(lines[2:], "\n  "),
		},
	} {
		tt.e.Name = `plugin "p"`
		if got := tt.e.Error(); got != tt.want {
			t.Errorf("got %q\nwant %q", got, tt.want)
		}
		if tt.e.Err != nil && !errors.Is(&tt.e, tt.e.Err) {
			t.Errorf("%v does not unwrap to %v", &tt.e, tt.e.Err)
		}
	}
}

// The supervisor kills the process after its work fails, and must not report that as the
// cause. If the process dies on its own, the report includes its exit status.
func TestExitReport_WorkError(t *testing.T) {
	for _, dies := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeLauncher()
			n.setup = func(number int, f *fakeProcess) {
				if number > 1 {
					return
				}

				if dies {
					time.AfterFunc(400*time.Millisecond, func() { f.exitWith(2, "") })
				}
				f.finishWork(errTest)
			}

			set := n.settings()
			s := n.start(t, set)
			advance(2 * time.Second)
			e := n.unexpectedExits()[0]

			want := ExitError{Reason: process.ReasonGaveUp, Code: -1}
			notes := []string{"500ms close"}
			if dies {
				want = ExitError{Reason: process.ReasonPanic, Code: 2}
				notes = []string{"400ms close"}
			}
			if e.Reason != want.Reason || e.Code != want.Code || e.Signal != "" || e.OOM || !errors.Is(e, errTest) {
				t.Errorf("dies %v: reported %+v", dies, e)
			}
			if got := (<-n.launched).calls(); !slices.Equal(got, notes) {
				t.Errorf("dies %v: got %q, want %q", dies, got, notes)
			}
			checkState(t, s, Ready, 2, 1)
			stop(t, s)
		})
	}
}

func TestExitReport_AllFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeLauncher()
		n.setup = func(_ int, f *fakeProcess) { f.stderr = []string{"last"} }
		s := n.start(t, n.settings())
		(<-n.launched).exitWith(-1, "killed")
		advance(time.Second)

		e := n.unexpectedExits()[0]
		if e.Name != `plugin "mycustom"` || e.Address != "tcp://127.0.0.1:1" || e.Pid != 1 || e.Code != -1 ||
			e.Signal != "killed" ||
			e.Reason != process.ReasonSignal || !slices.Equal(e.Stderr, []string{"last"}) || e.Err != nil {
			t.Errorf("reported %+v", e)
		}
		stop(t, s)
	})
}
