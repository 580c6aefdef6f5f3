package engine

import (
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// setBlocked is called when tasks start or stop waiting behind a task that holds the GIL.
// While blocked, the worker reports itself as paused, which stops both Dask and gdask
// schedulers from sending it tasks.
func (w *Worker) setBlocked(blocked bool) {
	if blocked {
		w.logs.Info("a task is holding the Python GIL; moving queued tasks to other workers")
	} else {
		w.logs.Info("Python GIL released")
	}

	w.inbox.Do(func(s *taskState) {
		w.status.mu.Lock()
		w.status.blocked = blocked
		w.status.mu.Unlock()

		w.sendStatus()
		w.apply(s, state.Blocked(blocked))
		if blocked {
			w.revoke(s, executingKeys(s.machine)...)
		}
	})
}

func executingKeys(m *state.Machine) (keys []wire.Key) {
	m.Each(func(t *state.Task) {
		if t.State == state.Executing {
			keys = append(keys, t.Key)
		}
	})
	return keys
}
