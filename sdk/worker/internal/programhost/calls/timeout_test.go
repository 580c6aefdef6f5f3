package calls

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/state"
)

// submitWithTimeout submits a task with a one-second timeout.
func (f *fixture) submitWithTimeout(key string) {
	msg := &wire.ComputeTask{Runtime: exec.RuntimeGo, Program: "other", Timeout: 1}
	f.Submit([]*exec.Run{f.NewRun(&state.Task{Key: wire.StrKey(key), Msg: msg})})
}

func (f *fixture) nextTimeout(t *testing.T) *state.Done {
	t.Helper()

	e := f.next(t)
	d, ok := e[0].(*state.Done)
	if !ok || len(e) != 1 || d.Failure == nil {
		t.Fatalf("%+v", e)
	}
	if errs := knownerrors.Decode(d.Failure.KnownErrors); !errors.Is(errors.Join(errs...), context.DeadlineExceeded) ||
		!strings.HasPrefix(d.Failure.Text, "timeout of 1 s exceeded") {
		t.Errorf("%+v, %v", d.Failure, errs)
	}
	return d
}

// executes covers classes with and without an Execute.
var executes = map[string]func(context.Context, *exec.Run) (any, error){
	"directly":   nil,
	"by Execute": func(ctx context.Context, r *exec.Run) (any, error) { return r.Invoke(ctx) },
}

func TestTimeout_SilentHost(t *testing.T) {
	for name, execute := range executes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, Settings{}, execute)
				release := make(chan struct{})
				f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
					if runs[0].Key == wire.StrKey("deaf") {
						<-release
					}
					report([]programhost.Result{success(&runs[0])})
					return nil
				}

				start := time.Now()
				f.submitWithTimeout("deaf")
				if d := f.nextTimeout(t); d.Overdue == nil || time.Since(start) > 2*time.Second {
					t.Errorf("after %v: %+v", time.Since(start), d)
				}

				f.submit("next")
				if e, ok := f.next(t)[0].(*state.ReleaseOverdue); !ok {
					t.Errorf("the slot is not given away, but %+v", e)
				}
				if d, ok := f.next(t)[0].(*state.Done); !ok || d.Key != wire.StrKey("next") {
					t.Errorf("%+v", d)
				}

				close(release)
				synctest.Wait()

				for len(f.events) > 0 {
					if e, ok := f.next(t)[0].(*state.EndOverdue); !ok {
						t.Errorf("the late result counts: %+v", e)
					}
				}
				if v := f.programHost.stored; len(v) != 2 || !v[1].freed() {
					t.Error("the late result is kept")
				}
			})
		})
	}
}

// Python processes run one function at a time and cannot always interrupt it.
func TestTimeout_KillsSingleRunProcess(t *testing.T) {
	for name, execute := range executes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, Settings{}, execute)
				f.programHost.killed = make(chan struct{})

				f.programHost.do = func([]programhost.Run, func([]programhost.Result)) error {
					<-f.programHost.killed
					return errors.New("signal: killed")
				}

				f.submitWithTimeout("deaf")
				f.nextTimeout(t)
				if e, ok := f.next(t)[0].(*state.EndOverdue); !ok {
					t.Errorf("%+v", e)
				}
			})
		})
	}
}

func TestTimeout_LateResultFails(t *testing.T) {
	for name, execute := range executes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, Settings{}, execute)
				f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
					r := success(&runs[0])
					r.Start = time.Now().UnixNano()
					<-time.After(1100 * time.Millisecond)
					r.Stop = time.Now().UnixNano()
					report([]programhost.Result{r})
					return nil
				}

				f.submitWithTimeout("late")
				if d := f.nextTimeout(t); d.Overdue != nil {
					t.Error("the function has returned")
				}
				if v := f.programHost.stored; len(v) != 1 || !v[0].freed() {
					t.Error("the late result is kept")
				}
			})
		})
	}
}

// It may import large libraries before it calls the function.
func TestTimeout_ExcludesImports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Settings{}, nil)
		f.programHost.starting = true

		f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
			<-time.After(10 * time.Second)
			r := success(&runs[0])
			r.Stop = r.Start + 1
			report([]programhost.Result{r})
			return nil
		}

		f.submitWithTimeout("first")
		if d, ok := f.next(t)[0].(*state.Done); !ok || d.Failure != nil {
			t.Errorf("%+v", d)
		}
	})
}

func TestTimeout_ExcludesHostStart(t *testing.T) {
	for name, execute := range executes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &fakeProgramHost{do: func(runs []programhost.Run, report func([]programhost.Result)) error {
					r := success(&runs[0])
					r.Stop = r.Start + 1
					report([]programhost.Result{r})
					return nil
				}}

				f := newFixture(t, Settings{Borrow: func(ctx context.Context, _ string, _ *parent.Value) (Connection, error) {
					return h, wait.Sleep(ctx, 10*time.Second)
				}}, execute)

				f.submitWithTimeout("first")
				if d, ok := f.next(t)[0].(*state.Done); !ok || d.Failure != nil {
					t.Errorf("%+v", d)
				}
			})
		})
	}
}
