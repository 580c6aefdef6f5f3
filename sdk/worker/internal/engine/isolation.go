package engine

import (
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// reportAlone appends a message for each started task that the scheduler asked to run
// alone. If the worker then runs out of memory, it may not be able to say what it was
// running, and the scheduler must not blame a task that was still waiting for its turn.
func (w *Worker) reportAlone(send []wire.Msg, started []*state.Task) []wire.Msg {
	limit := w.settings.MemoryLimit
	for _, t := range started {
		if limit <= 0 || t.Msg.Memory < limit {
			continue
		}

		m, err := wire.NewRequest("gdask-started-alone", "run_id", t.Msg.RunID)
		if err == nil { // a number can always be encoded
			send = append(send, m)
		}
	}
	return send
}
