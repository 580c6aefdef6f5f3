package loop

import (
	"context"
	"errors"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
)

// runContext is a context that is cancelled when a shuffle run is over.
type runContext struct {
	context.Context
	cancel context.CancelCauseFunc
}

// ErrShuffleInactive is returned for requests that refer to a shuffle run that is no longer active.
var ErrShuffleInactive = errors.New("shuffle run is no longer active; " +
	"its tasks will be restarted if their results are still needed")

// ShuffleContext returns a context that is cancelled when the shuffle run is over. The
// run must be active.
func (l *Loop) ShuffleContext(runID int64) context.Context {
	run, known := l.shuffleRuns[runID]
	if !known {
		run.Context, run.cancel = context.WithCancelCause(l.ctx)
		l.shuffleRuns[runID] = run
	}
	return run
}

// shufflesChanged wakes the requests waiting on runs that are over and, like Dask,
// records failures as events.
func (l *Loop) shufflesChanged(out *state.Output) {
	for _, run := range out.ClosedShuffles {
		if r, known := l.shuffleRuns[run]; known {
			delete(l.shuffleRuns, run)
			r.cancel(ErrShuffleInactive)
		}
	}

	for _, f := range out.FailedShuffles {
		l.log.Warn("shuffle task failed", "shuffle", f.ID, "stimulus", f.Stimulus)
		l.RecordFields("p2p", message.OrderedMap{{"action", "p2p-failed"}, {"shuffle", f.ID}, {"stimulus", f.Stimulus}})
	}
}
