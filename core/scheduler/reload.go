package scheduler

import (
	"context"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/sdk/admission"
)

// SetReloader lets clients reload the configuration of the scheduler's cluster.
func (s *Scheduler) SetReloader(r options.Reloader) { s.info.SetReloader(r) }

// SetAdmission replaces the admission stages in one step. Their plugins must be running. The previous ones may be
// stopped immediately, since a request that they fail to decide goes to the new ones.
func (s *Scheduler) SetAdmission(stages []admission.Stage) { s.loop.SetAdmission(stages) }

// DrainWorker waits until a worker has finished its tasks and others have its results, so that the caller can stop it.
// After an error, the worker is back in service. With force, actors and results that cannot move are no error.
func (s *Scheduler) DrainWorker(ctx context.Context, name string, force bool) error {
	return workers.Drain(s.info.NewCall(ctx), name, force) //nolint:contextcheck // the call carries ctx
}
