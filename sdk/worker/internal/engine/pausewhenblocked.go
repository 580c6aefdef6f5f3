package engine

import (
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// setBlocked is called when tasks have begun to wait for one that holds Python's interpreter lock, and when that is over. Meanwhile
// the worker is paused for the scheduler, which is how those of Dask and gdask learn that it takes no tasks.
func (w *Worker) setBlocked(blocked bool) {
	if blocked {
		w.logs.Info("a task holds Python's interpreter lock; the tasks that have not begun go to other workers")
	} else {
		w.logs.Info("Python's interpreter lock is free again")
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
