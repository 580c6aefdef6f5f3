package engine

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

func TestLongOutput_SchedulerReplies(t *testing.T) {
	for name, c := range map[string]struct {
		first  any // the reply to the first request
		status string
		stored bool
	}{
		"lost connection": {context.Canceled, "", true},
		"closing":         {wire.FailureOf(knownerrors.ErrNotHandled), "", true},
		"refusal":         {wire.FailureOf(errors.New("the disk is full")), "output not stored", false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, _, ss := startBatchWorker(t, Settings{}, printing(strings.Repeat("x", 4*wire.KeptOutput), nil, nil))
				s.Configure(func() { s.Replies = map[string]any{wire.SpillOp: c.first} })
				ss.Send(batchTask(1))

				synctest.Wait()
				s.Configure(func() { s.Replies[wire.SpillOp] = "OK" })

				if o := nextOutcome(ss); o.Status != c.status || (o.Spill != 0) != c.stored || o.Interrupted {
					t.Errorf("status %q, output ID %d, interrupted %v", o.Status, o.Spill, o.Interrupted)
				}
			})
		})
	}
}
