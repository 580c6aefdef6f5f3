package loop

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/state"
)

// While uploads hold the recovery, the loss of the last worker changes no task.
func TestRecovery_NotifiesWhenLastWorkerIsGone(t *testing.T) {
	var saved record.State
	saved.Apply(record.Workers.Put("tcp://w", record.Worker{Name: "w"}))

	l, _ := runLoop(t, options.Options{})
	onLoop(t, l, func() {
		l.Apply(state.Recover{State: &saved, Epoch: 2, Batches: true, Hold: true})
		l.session.Flush()

		progressed := l.recovery.progressed.Next()
		l.Apply(state.WorkersGone{Names: []string{"w"}})
		l.session.Flush()

		if !l.Machine().Recovering() {
			t.Error("the recovery is not held")
		}

		select {
		case <-progressed:
		default:
			t.Error("requests keep waiting for the worker")
		}
	})
}
