package requests

import (
	"context"
	"time"

	"github.com/gdask/gdask/core/scheduler/requests/data"
	"github.com/gdask/gdask/core/scheduler/requests/usercode"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// Saved is the request handlers' state, saved for the next scheduler.
type Saved struct {
	Data             data.Saved
	Workers          workers.Saved
	SchedulerPlugins []usercode.SavedPlugin
}

// AwaitAnswers waits until all pending responses have been sent or ctx is done. The
// scheduler must already be rejecting new requests.
func (s *Server) AwaitAnswers(ctx context.Context) {
	for s.answering.Load() > 0 && wait.Sleep(ctx, 5*time.Millisecond) == nil {
	}
}

// Save returns the request handlers' state.
func (s *Server) Save() Saved {
	return Saved{Data: s.Data.Save(), Workers: s.Workers.Save(), SchedulerPlugins: s.code.Save()}
}

// Restore loads the state saved by the previous scheduler. The loop's tasks must be
// restored first.
func (s *Server) Restore(ctx context.Context, saved Saved) error {
	s.Workers.Restore(saved.Workers)
	s.code.Restore(ctx, saved.SchedulerPlugins)
	return s.Data.Restore(ctx, s.scheduler.Loop, saved.Data)
}
