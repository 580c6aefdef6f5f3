package hosting

import (
	"context"

	"github.com/gdask/gdask/sdk/worker/internal/engine"
	"github.com/gdask/gdask/sdk/worker/internal/localdir"
)

// BindingEnv is the entry in StartOptions.Environment with which a nanny binds a new worker's Python
// process to an environment. Tasks do not see it.
const BindingEnv = engine.BindingEnv

// Restarter is implemented by a worker.Handle whose worker can be restarted.
type Restarter interface {
	// Restart replaces the worker's process and waits for the new one to register with
	// the scheduler.
	Restart(ctx context.Context, reason string) error
}

// PurgeLeftovers removes local directories that killed workers left under parent, a
// StartOptions.LocalDirectory. Every worker does this at startup. gdask also does it on
// exit, in case no other worker ever starts there.
func PurgeLeftovers(parent string) { localdir.PurgeLeftovers(parent) }

// MakeLocalDirectory creates a private directory under parent, as workers do at startup.
// If the process exits without calling remove, [PurgeLeftovers] deletes the directory
// later.
func MakeLocalDirectory(parent string) (path string, remove func() error, err error) {
	d, err := localdir.Open(parent)
	if err != nil {
		return "", nil, err
	}
	return d.Path(), d.Close, nil
}
