package state

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/wire"
)

// A task that backs off before a retry stays in the waiting state, where it keeps its inputs
// and occupies no worker. The wait is not journaled, so a restart of the scheduler ends it.

// maxRetryDelay is where the doubling stops, unless the first delay is longer.
const maxRetryDelay = 10 * time.Minute

// delayedRetry is one wait. It holds the key, since the task may be forgotten meanwhile.
type delayedRetry struct {
	key wire.Key
	due clock.Time
}

func (t *task) isBackingOff() bool { return t.rare != nil && t.rare.backoff != nil }

// retriesAfter reports whether t runs again after the failure c.
func (t *task) retriesAfter(c *failure.Cause) bool {
	return t.rareFields().retries > 0 && !knownerrors.IsPermanent(c.KnownErrors)
}

// startBackoff delays the retry of a task that has just failed, if the task asks for that.
func (m *Machine) startBackoff(t *task) {
	var seconds wire.Number
	annotation, _ := t.rare.annotations.Field(wire.RetryDelayAnnotation)
	if _, err := seconds.UnmarshalMsg(annotation.Raw); err != nil || !(seconds > 0) {
		return
	}

	first := time.Duration(min(float64(seconds), maxSeconds) * float64(time.Second))
	policy := retry.Policy{Initial: first, Max: max(first, maxRetryDelay)}
	t.rare.backoff = &delayedRetry{key: t.key, due: m.event.now.Add(policy.Delay(t.rare.retried))}
	m.backoffs.Push(t.rare.backoff)
}

// endBackoffs is called on every tick. It places the tasks that have waited long enough.
func (m *Machine) endBackoffs() {
	for m.backoffs.Len() > 0 && !m.event.now.Before(m.backoffs.First().due) {
		wait := m.backoffs.Pop()
		t := m.tasks.Get(wait.key)
		if t == nil || t.rare == nil || t.rare.backoff != wait { // the key may have been submitted again
			continue
		}

		t.rare.backoff = nil
		if t.state == Waiting && t.waitingOn == 0 {
			m.transitions.recommend(t, Processing)
			m.runTransitions()
		}
	}
}
