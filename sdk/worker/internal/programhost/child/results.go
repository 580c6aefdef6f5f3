package child

import (
	"time"

	"github.com/gdask/gdask/sdk/internal/stdstreams"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
	"github.com/gdask/gdask/sdk/worker/state"
)

// post handles the events that the executor would send to a worker's state machine.
func (w *workConnection) post(event state.Event) {
	switch e := event.(type) {
	case func():
		w.mu.Lock()
		defer w.mu.Unlock()
		e()
	case *state.Done:
		w.finish(e)
	case *state.Secede:
		w.secede(e.Key)
	case *state.Rejoin:
		w.rejoin(e.Key)
	}
}

// findLocked returns the index of the unfinished run for key, or -1.
func (w *workConnection) findLocked(key wire.Key) int {
	for i := w.first; i < len(w.runs); i++ {
		if r := w.runs[i].run; r != nil && r.Key() == key {
			return i
		}
	}
	return -1
}

// finish records a run's result. Results are sent together once all runs in the message
// have finished, unless those runs are slow.
func (w *workConnection) finish(d *state.Done) {
	w.mu.Lock()
	if i := w.findLocked(d.Key); i >= 0 {
		result := w.programHost.resultOf(w.runs[i].id, d)
		w.recordResultLocked(i, result)
	}

	ready := w.unfinished == 0 || w.early
	w.mu.Unlock()

	if ready {
		w.send()
	}
}

// resultOf builds the result message for a finished run, and stores the value if it stays
// in this process.
func (h *programHost) resultOf(id uint64, d *state.Done) programhost.Result {
	r := programhost.Result{Start: nanoseconds(d.Start), Stop: nanoseconds(d.Stop)}
	switch {
	case d.Reschedule:
		r.Outcome = programhost.Reschedule
		return r
	case d.Failure != nil:
		r.Outcome = programhost.Failed
		r.Failure = &programhost.Failure{
			Text:      d.Failure.Text,
			Traceback: d.Failure.TracebackText,
			Exception: d.Failure.Exception,
			Errors:    d.Failure.KnownErrors,
		}
		return r
	}

	r.Type = d.Type
	r.Nbytes = d.Nbytes

	if v, ok := encodePlain(d.Data); ok {
		r.Value = v
		return r
	}

	r.Kept = true
	r.Value = copySmall(d.Data, d.Nbytes)
	h.values.add(id, d.Data)

	if a, ok := d.Data.(*actors.Actor); ok {
		h.actors.Add(a, true)
	}

	return r
}

func nanoseconds(unixSeconds float64) int64 { return int64(unixSeconds * 1e9) }

// recordResultLocked records the result of run i.
func (w *workConnection) recordResultLocked(i int, r programhost.Result) {
	r.Run = w.runs[i].id
	w.runs[i].run = nil
	w.results = append(w.results, r)

	for w.first < len(w.runs) && w.runs[w.first].run == nil {
		w.first++
	}

	w.unfinished--
	if w.unfinished == 0 {
		w.timer.Stop()
	}
}

// printTimeout is how long results are held back while their functions' output is
// forwarded. The worker reads that output before passing the results on.
const printTimeout = 2 * time.Second

// send sends the results that are ready.
func (w *workConnection) send() {
	w.mu.Lock()
	results := w.results
	w.results = w.spare
	w.spare = nil
	c := w.conn
	w.mu.Unlock()

	if len(results) == 0 {
		return
	}

	stdstreams.AwaitHandled(printTimeout)
	if err := c.SendValue(&programhost.ToWorker{Results: results}); err != nil {
		_ = c.Close() // otherwise the worker would wait for the response forever
	}

	clear(results)

	w.mu.Lock()
	w.spare = results[:0]
	w.mu.Unlock()
}

// flushEarly is called when the runs in a message are taking too long.
func (w *workConnection) flushEarly() {
	w.mu.Lock()
	due := w.unfinished > 0 && !time.Now().Before(w.flushAt)
	if due { // otherwise the timer belongs to an earlier message
		w.returnUnstartedLocked()
	}
	w.mu.Unlock()

	w.send()
}

// returnUnstartedLocked returns unstarted runs to the worker, keeping the next one if none is in
// progress.
func (w *workConnection) returnUnstartedLocked() {
	w.early = true

	busy := false
	for i := w.first; i < len(w.runs); i++ {
		r := &w.runs[i]
		if r.run == nil || r.seceded {
			continue
		}
		if !busy {
			busy = true
			continue
		}
		if r.run.Revoke() {
			w.recordResultLocked(i, programhost.Result{Outcome: programhost.NotBegun})
		}
	}
}
