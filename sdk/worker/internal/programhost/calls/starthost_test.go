package calls

import (
	"context"
	"errors"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/state"
)

func TestStartHost_PrecedesExecute(t *testing.T) {
	for runtime, needsOption := range map[string]bool{exec.RuntimeGo: true, exec.RuntimePython: false} {
		host := &fakeProgramHost{}
		borrow := func(context.Context, string, *parent.Value) (Connection, error) { return host, nil }

		started := 0
		f := newFixture(t, Settings{Borrow: borrow, StartsFirst: needsOption}, func(context.Context, *exec.Run) (any, error) {
			started = host.returned
			return nil, errors.New("done")
		})

		run := f.NewRun(&state.Task{Key: wire.StrKey("k"), Msg: &wire.ComputeTask{Runtime: exec.RuntimeGo, Program: "other"}})
		run.Message().Runtime = runtime // the fixture routes only Go tasks to its host
		f.Submit([]*exec.Run{run})
		f.next(t)

		if started != 1 {
			t.Errorf("%s: %d connections were borrowed and returned before Execute, want 1", runtime, started)
		}
	}
}

func TestStartHost_FailureIsLeftToExecute(t *testing.T) {
	errStart := errors.New("cannot start")

	for name, execute := range map[string]func(context.Context, *exec.Run) (any, error){
		"answers without the function": func(context.Context, *exec.Run) (any, error) { return "cached", nil },
		"retries": func(ctx context.Context, r *exec.Run) (any, error) {
			if _, err := r.Invoke(ctx); !errors.Is(err, errStart) {
				return nil, errors.New("the first call did not return the error of the start")
			}
			return r.Invoke(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			starts := 0
			borrow := func(context.Context, string, *parent.Value) (Connection, error) {
				starts++
				if starts == 1 {
					return nil, errStart
				}
				return &fakeProgramHost{}, nil
			}

			f := newFixture(t, Settings{Borrow: borrow, StartsFirst: true}, execute)
			f.submit("k")
			if d, ok := f.next(t)[0].(*state.Done); !ok || d.Failure != nil {
				t.Errorf("%+v", d)
			}
		})
	}
}

func TestStartHost_RejectedProgramNeverStarts(t *testing.T) {
	borrow := func(context.Context, string, *parent.Value) (Connection, error) {
		t.Error("the program was started for a task that its class rejects")
		return &fakeProgramHost{}, nil
	}

	f := newFixture(t, Settings{Borrow: borrow}, func(context.Context, *exec.Run) (any, error) { return nil, errors.New("rejected") })
	f.submit("k")
	f.next(t)
}
