package exec

import (
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/internal/lease"
	"github.com/gdask/gdask/sdk/task"
)

type quietWorker struct{ hook.Worker }

func (quietWorker) Logger() hclog.Logger { return hclog.NewNullLogger() }

func TestRun_RescheduledAfterLosingLock(t *testing.T) {
	for cause, want := range map[error]error{lease.ErrLost: task.ErrReschedule, errors.New("released"): nil} {
		execute := func(ctx context.Context, _ *Run) (any, error) {
			hold := new(lease.Lease).Hold()
			ctx.Value(lease.TaskKey{}).(lease.Task).AddHold(hold)
			hold.End(cause)

			if errors.Is(ctx.Err(), lease.ErrLost) != (want != nil) {
				t.Errorf("%v: the context's error is %v", cause, ctx.Err())
			}
			return 1, nil
		}

		r := &Run{executor: &Executor{settings: Settings{Worker: quietWorker{}, Execute: execute}}}
		r.ctx.run = r
		if _, err := r.callExecute(); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", cause, err, want)
		}
	}
}
