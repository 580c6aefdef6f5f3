//go:build unix

package calls

import (
	osexec "os/exec"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

func TestTimeout_ExcludesSuspension(t *testing.T) {
	f := newFixture(t, Settings{}, nil)
	f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		r := success(&runs[0])
		r.Start = time.Now().UnixNano()
		err := osexec.CommandContext(t.Context(), "sh", "-c", "kill -STOP $PPID; sleep 3; kill -CONT $PPID").Run()
		r.Stop = time.Now().UnixNano()
		report([]programhost.Result{r})
		return err
	}

	msg := &wire.ComputeTask{Runtime: exec.RuntimeGo, Program: "other", Timeout: 2.5}
	f.Submit([]*exec.Run{f.NewRun(&state.Task{Key: wire.StrKey("suspended"), Msg: msg})})

	events := f.next(t)
	if done, ok := events[0].(*state.Done); !ok || done.Failure != nil {
		t.Errorf("got %+v", events[0])
	}
}
