package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

// saveOutcomesTimeout limits how long a stopping worker waits for the scheduler to save its outcomes.
const saveOutcomesTimeout = 2 * time.Second

// liveOutput handles wire.LiveOutputOp.
func (w *Worker) liveOutput(request wire.Opaque) (any, error) {
	field, _ := request.Field("key")
	key, _, err := wire.ParseKey(field.Raw)
	if err != nil {
		return nil, fmt.Errorf("worker: %s: invalid key: %w", wire.LiveOutputOp, err)
	}
	var offsets [2]int64
	for i, name := range []string{"stdout", "stderr"} {
		if field, ok := request.Field(name); ok {
			if offsets[i], _, err = msgp.ReadInt64Bytes(field.Raw); err != nil {
				return nil, fmt.Errorf("worker: %s: invalid %s offset: %w", wire.LiveOutputOp, name, err)
			}
		}
	}
	var r *exec.Run
	w.inbox.Do(func(s *taskState) { r = runOf(s, key) })
	var live wire.LiveOutput
	if r != nil {
		live = r.LiveOutput(offsets[0], offsets[1])
	}
	return wire.BodyOpaque(&live)
}

// awaitSavedOutcomes keeps a stopping worker connected until its batch tasks have ended and
// the scheduler has saved their outcomes. A task whose outcome is lost would run again.
func (w *Worker) awaitSavedOutcomes(tasksEnded <-chan struct{}) {
	ctx, cancel := context.WithTimeout(context.Background(), saveOutcomesTimeout)
	defer cancel()
	for w.session.stream.Load() != nil {
		pending, ended := false, false
		select {
		case <-tasksEnded:
			ended = true
		default:
		}
		w.inbox.Do(func(s *taskState) {
			pending = len(s.machine.UnsavedOutcomes()) > 0
			s.machine.Each(func(t *state.Task) {
				if r, ok := t.Run.(*exec.Run); ok && !ended && r.Item() != nil {
					pending = true
				}
			})
		})
		if !pending || wait.Sleep(ctx, 5*time.Millisecond) != nil {
			return
		}
	}
}
