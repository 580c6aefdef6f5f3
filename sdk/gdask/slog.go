package gdask

import (
	"context"
	"log/slog"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/worker"
)

// FromSlog adapts l for use wherever gdask takes a logger. As a cluster's Logger, it receives
// the logs of the scheduler and the workers, including what tasks log with [Slog].
//
// The component's name is in the attribute "logger". l's handler decides which levels are
// logged, but worker processes send only those that it enabled when FromSlog was called.
// Trace messages have the level slog.LevelDebug-4.
func FromSlog(l *slog.Logger) hclog.Logger { return logs.FromSlog(l) }

// Slog returns a logger that writes to the log of the worker that is running the task, with
// the task's key in the attribute "task" and the worker's name in "worker". ctx is the context
// passed to the task's function. Outside a task, Slog returns [slog.Default].
//
// Attributes are converted as by [slog.JSONHandler]. By default, a local cluster shows only
// warnings and errors; set its Logger with [FromSlog] to see more.
func Slog(ctx context.Context) *slog.Logger {
	scope := worker.FromContext(ctx)
	if scope == nil {
		return slog.Default()
	}
	return logs.ToSlog(scope.Logger()).With("task", scope.Key().String(), "worker", scope.Name())
}
