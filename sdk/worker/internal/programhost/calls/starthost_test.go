package calls

import (
	"context"
	"errors"
	"testing"

	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/state"
)

func TestStartHost_PrecedesExecute(t *testing.T) {
	host := &fakeProgramHost{}
	borrow := func(context.Context, string, *parent.Value) (Connection, error) { return host, nil }

	f := newFixture(t, Settings{Borrow: borrow}, func(ctx context.Context, r *exec.Run) (any, error) {
		if host.returned != 1 {
			t.Errorf("%d connections were borrowed and returned before Execute, want 1", host.returned)
		}
		return r.Invoke(ctx)
	})

	f.submit("k")
	if d, ok := f.next(t)[0].(*state.Done); !ok || d.Failure != nil {
		t.Errorf("%+v", d)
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

			f := newFixture(t, Settings{Borrow: borrow}, execute)
			f.submit("k")
			if d, ok := f.next(t)[0].(*state.Done); !ok || d.Failure != nil {
				t.Errorf("%+v", d)
			}
		})
	}
}
