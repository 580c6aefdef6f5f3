package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

// Dask's scheduler handles each message by calling a Python function with the fields as
// arguments. A missing or unknown field causes it to remove the worker.

// errDaskScheduler is returned when a worker without Python connects to a Dask scheduler.
// Dask has no notion of runtimes and would send it Python tasks, all of which would fail.
var errDaskScheduler = errors.New("the scheduler is a Dask scheduler, which supports only Python tasks, and this " +
	"worker cannot run them; start workers with `gdask worker --worker-class=python` or `dask worker`, or use `gdask " +
	"scheduler` instead")

// checkScheduler returns an error if the worker cannot run any of the scheduler's tasks.
func (w *Worker) checkScheduler(ctx context.Context, peer wire.Peer) error {
	if peer.GDask {
		return nil
	}
	if !w.python.isEnabled() {
		return &comm.FatalError{Err: errDaskScheduler}
	}

	err := w.python.start(ctx)
	if w.python.failure() != nil {
		err = fmt.Errorf("the scheduler is a Dask scheduler, which supports only Python tasks: %w", err)
		return &comm.FatalError{Err: err}
	}
	return err
}

// schedulerTakesRuntimeUpdates reports whether the worker has registered with a scheduler
// that accepts the worker_runtime request.
func (w *Worker) schedulerTakesRuntimeUpdates() bool {
	c := w.session.conn.Load()
	return c != nil && c.TakesRuntimeUpdates()
}

// isGDaskScheduler reports whether the most recent scheduler is a gdask scheduler.
func (w *Worker) isGDaskScheduler() bool {
	c := w.session.conn.Load()
	return c == nil || c.Peer().GDask
}

// sendsResults reports whether the most recent scheduler relays small results to clients, and whether it
// is in this process.
func (w *Worker) sendsResults() (sends, byReference bool) {
	c := w.session.conn.Load()
	if c == nil {
		return false, false
	}
	return c.Peer().GDask, c.ByReference()
}

// adaptForDask rewrites messages into the form that Dask's scheduler requires.
func adaptForDask(messages []wire.Msg) {
	for i, m := range messages {
		switch m := m.(type) {
		case *wire.TaskFinished:
			// The task may have finished before the worker joined this scheduler.
			m.StimulusID = cmp.Or(m.StimulusID, "task-finished")
			m.Value = nil
			if m.StartStops == nil {
				m.StartStops = []wire.StartStop{}
			}
		case *wire.TaskErred:
			messages[i] = taskErredForDask(m)
		case *wire.Reschedule:
			messages[i] = &wire.Reschedule{Key: m.Key, StimulusID: cmp.Or(m.StimulusID, "reschedule")}
		case *wire.StealResponse:
			if m.State == "" { // Dask expects None for an unknown task
				messages[i] = reencode(m, "steal-response", "key", m.Key, "state", nil, "stimulus_id", m.StimulusID)
			}
		}
	}
}

// taskErredForDask returns m with every field present, even if empty. It also synthesizes
// an exception for Go errors, because Dask clients require one.
func taskErredForDask(m *wire.TaskErred) wire.Msg {
	exception := m.Exception
	if exception.IsNil() {
		exception = wire.BytesOpaque(pickle.Error("RuntimeError", m.ExceptionText))
	}

	phases := make([]any, len(m.StartStops))
	for i := range m.StartStops {
		phases[i] = &m.StartStops[i]
	}

	return reencode(m, "task-erred",
		"key", m.Key,
		"run_id", m.RunID,
		"exception", exception,
		"traceback", m.Traceback,
		"exception_text", m.ExceptionText,
		"traceback_text", m.TracebackText,
		"thread", m.Thread,
		"startstops", phases,
		"status", "error",
		"stimulus_id", cmp.Or(m.StimulusID, "task-erred"),
	)
}

// reencode returns a message with the given op and fields, or m if they cannot be encoded.
func reencode(m wire.Msg, op string, fields ...any) wire.Msg {
	replacement, err := wire.NewRequest(op, fields...)
	if err != nil {
		return m
	}
	return replacement
}
