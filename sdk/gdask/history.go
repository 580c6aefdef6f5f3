package gdask

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/status"
)

// History returns the cluster's activity over the given period: task runs per task
// prefix, by minute and by worker; workers that joined and left; and changes to the
// cluster, with who made them. If last is 0, it covers the scheduler's entire uptime.
func (a Admin) History(ctx context.Context, last time.Duration) (*status.History, error) {
	h := new(status.History)
	err := a.c.callForJSON(ctx, "history", h, "last", last.Seconds())
	return h, err
}

// Errors returns task failures grouped by cause, even if the task was later retried or
// its program has exited. If last is nonzero, only groups with a failure in that period
// are returned.
func (a Admin) Errors(ctx context.Context, last time.Duration) (*status.Errors, error) {
	e := new(status.Errors)
	err := a.c.callForJSON(ctx, "errors", e, "last", last.Seconds())
	return e, err
}
