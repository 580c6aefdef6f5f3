package loop

import (
	"context"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// CloseWorker marks a worker's departure as intentional. If tell is set, the worker is
// asked to close. If remove is set, the scheduler forgets it immediately.
func (l *Loop) CloseWorker(w *session.Worker, tell, remove bool) {
	if w.Removed() {
		return
	}

	if tell && workerConnOf(w).out.stream == nil { // still registering; without the message it would just reconnect
		workerConnOf(w).joined = func() { l.CloseWorker(w, tell, remove) }
		return
	}

	if tell || (remove && w.Duty() == state.Draining) { // otherwise it would take its drain for interrupted, and return
		l.dismiss(w)
	}

	l.closedWorkers = append(l.closedWorkers, w.Address)
	l.closedWorkers = l.closedWorkers[max(len(l.closedWorkers)-maxDismissed, 0):]

	w.ExpectedExit = true
	if tell {
		l.session.SendToWorker(w, &wire.CloseWorker{Reason: "scheduler-retire"})
	}
	l.session.Flush()
	if !remove {
		return
	}

	st := workerConnOf(w).out.stream
	switch {
	case !w.GDask && st != nil: // Dask workers do not exit cleanly if the scheduler closes the connection
		l.session.DetachWorker(w, "retired")
		l.keepUntilExit(w.Address, st)
	case tell: // keep the connection open until the message is written
		l.session.DetachWorker(w, "retired")
		l.background.Go(func() { l.closeFlushed(st) })
	default:
		l.session.RemoveWorker(w, "retired")
	}
}

// HasClosed reports whether this scheduler has retired or closed the latest worker at address, or is closing all workers.
func (l *Loop) HasClosed(address string) bool {
	return l.closing || slices.Contains(l.closedWorkers, address)
}

// forgetClosed keeps a new worker from being taken for a closed one that had the same address.
func (l *Loop) forgetClosed(address string) {
	l.closedWorkers = slices.DeleteFunc(l.closedWorkers, func(a string) bool { return a == address })
}

func (l *Loop) keepUntilExit(address string, st *wire.Stream) {
	l.retired[address] = st

	l.background.Go(func() {
		l.closeAfterWorker(st)
		l.Post(func() {
			if l.retired[address] == st {
				delete(l.retired, address)
			}
		})
	})
}

// IsRetired reports whether a Dask worker was asked to exit but is still running. Such a
// worker keeps sending heartbeats and would otherwise warn that the scheduler does not
// know it.
func (l *Loop) IsRetired(address string) bool { return l.retired[address] != nil }

// closeFlushed closes a stream once its messages have been written.
func (l *Loop) closeFlushed(st *wire.Stream) {
	ctx, cancel := context.WithTimeout(l.ctx, flushTimeout)
	defer cancel()
	_ = st.Close(ctx, true)
}

// closeAfterWorker closes an exiting worker's stream once the worker has closed its end
// or exitTimeout has passed.
func (l *Loop) closeAfterWorker(st *wire.Stream) {
	late := time.NewTimer(exitTimeout)
	defer late.Stop()

	select {
	case <-st.Done():
	case <-late.C:
	case <-l.ctx.Done():
	}
	st.Abort()
}

// exitTimeout is how long a retired worker may take to exit.
const exitTimeout = time.Minute
