package child

import (
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// secede notifies the worker that a function has released its slot. The runs queued
// behind it are returned, because the connection stays busy until the function returns.
func (w *workConnection) secede(key wire.Key) {
	w.mu.Lock()
	if i := w.findLocked(key); i >= 0 {
		w.returnUnstartedLocked()
		w.runs[i].seceded = true
		w.runs[i].secessions++
		w.results = append(w.results, programhost.Result{Run: w.runs[i].id, Outcome: programhost.Seceded})
	}
	w.mu.Unlock()

	w.send()
}

// rejoin asks the worker for a slot.
func (w *workConnection) rejoin(key wire.Key) {
	w.mu.Lock()
	defer w.mu.Unlock()

	i := w.findLocked(key)
	if i < 0 {
		return
	}

	id := w.runs[i].id
	run := w.runs[i].run
	secessions := w.runs[i].secessions
	w.programHost.wg.Go(func() {
		_, err := w.programHost.request(w.programHost.ctx, programhost.OpRejoin, id, wire.Opaque{})

		w.mu.Lock()
		defer w.mu.Unlock()

		if i := w.findLocked(key); i >= 0 && w.runs[i].run == run && w.runs[i].secessions == secessions {
			if err != nil {
				w.programHost.worker.logger.Warn("failed to reacquire slot; task is continuing without one",
					"key", key.Short(), "error", err)
			}

			w.runs[i].seceded = false
			run.FinishRejoin(err)
		}
	})
}
