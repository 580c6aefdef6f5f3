package scheduler

import (
	"context"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/wire"
)

// SetReloader lets clients reload the configuration of the scheduler's cluster.
func (s *Scheduler) SetReloader(r options.Reloader) {
	if own, ok := r.(loop.Reloader); ok {
		own.UseLoop(s.loop)
	}
	s.info.SetReloader(r)
}

// SetAdmission replaces the admission stages in one step. Their plugins must be running. The previous ones may be
// stopped immediately, since a request that they fail to decide goes to the new ones.
func (s *Scheduler) SetAdmission(stages []admission.Stage) { s.loop.SetAdmission(stages) }

// DrainWorker waits until a worker has finished its tasks and others have its results, so that the caller can stop it.
// After an error, the worker is back in service. With force, actors and results that cannot move are no error.
func (s *Scheduler) DrainWorker(ctx context.Context, name string, force bool) error {
	return workers.Drain(s.info.NewCall(ctx), name, force) //nolint:contextcheck // the call carries ctx
}

// SetTrial says which of a pool's workers run a version that a reload has yet to accept. It does not block.
func (s *Scheduler) SetTrial(pool string, members trial.Members) {
	s.loop.Push(state.SetTrial{Pool: pool, Members: members})
}

// Evidence returns what the scheduler has seen of those workers.
func (s *Scheduler) Evidence(ctx context.Context, pool string) (e trial.Evidence, err error) {
	err = s.loop.Do(ctx, func() { e = s.loop.Machine().Evidence(pool) })
	return e, err
}

// ClassModules returns each worker's [wire.WorkerClassModules] by its name, for the workers that have reported any.
func (s *Scheduler) ClassModules(ctx context.Context) (map[string]string, error) {
	reports := map[string]string{}
	err := s.loop.Do(ctx, func() {
		for w := range s.loop.Session().Workers() {
			if report, ok := w.Registration.Extra.Field(wire.WorkerClassModules); ok {
				reports[w.Name] = report.Text()
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return reports, nil
}
