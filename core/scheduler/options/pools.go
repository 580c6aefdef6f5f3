package options

import (
	"context"

	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// Pools is a cluster's set of managed worker pools. Clients scale them through the scheduler.
type Pools interface {
	// Name returns the name of the cluster.
	Name() string

	// Pools returns the state of all pools.
	Pools() []scaling.Pool

	// Scale sets the pool's target size and returns immediately. It disables adaptive scaling.
	Scale(pool string, target scaling.Target) error

	// Adapt enables adaptive scaling, or disables it if o is nil.
	Adapt(pool string, o *scaling.Adaptive) error

	// JobLogs returns the last lines of output from a worker's job, oldest first. It
	// works even if the worker never joined the scheduler.
	JobLogs(ctx context.Context, worker string, lines int) ([]string, error)

	// ClusterLogs returns the cluster's own log lines, oldest first.
	ClusterLogs() []string

	// WorkersRetired reports that a client retired the named workers, which must not be
	// replaced. It returns immediately.
	WorkersRetired(names []string)
}

// Reloader applies changes of the configuration to the scheduler's cluster.
type Reloader interface {
	// StartReload validates the configuration and returns the plan, which it carries out in the background.
	// It calls record with the entry for the history, if there is one.
	StartReload(ctx context.Context, o status.ReloadOptions, record func(text string)) (*status.Reload, error)

	// AwaitReload returns a reload's state when it has finished, or after about a second.
	AwaitReload(ctx context.Context, id string) (*status.Reload, error)

	// Configuration compares the files with what runs.
	Configuration(ctx context.Context) *status.Configuration
}
