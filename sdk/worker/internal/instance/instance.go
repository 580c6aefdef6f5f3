// Package instance exposes the parts of a worker class that packages hosting and workertest need.
package instance

import (
	"context"

	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// An Instance is a worker's executor, detached from any worker.
type Instance struct {
	Execute          func(ctx context.Context, r *exec.Run) (any, error) // if nil, [exec.Run.Invoke] is used
	OneCallPerThread bool
	Runtimes         []string // names of the runtimes in Table
	Table            exec.Runtimes
	Pause            func(paused bool)                              // nil if not implemented
	Metrics          func(ctx context.Context) []usermetrics.Metric // nil if not implemented
	Teardown         func() error
}
