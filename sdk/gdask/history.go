package gdask

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/status"
)

// History returns what the cluster has done in the last time: runs of each kind of task by minute and by worker, workers that came
// and went, and who has changed what. With 0 it returns all since the start of the scheduler.
func (a Admin) History(ctx context.Context, last time.Duration) (*status.History, error) {
	h := new(status.History)
	return h, a.c.callForJSON(ctx, "history", h, "last", last.Seconds())
}

// Errors returns the failures of tasks, grouped by their cause, also those after which a task ran again or its program has ended. Unless
// last is 0, it returns only groups with a failure in that time.
func (a Admin) Errors(ctx context.Context, last time.Duration) (*status.Errors, error) {
	e := new(status.Errors)
	return e, a.c.callForJSON(ctx, "errors", e, "last", last.Seconds())
}
