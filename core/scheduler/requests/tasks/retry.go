package tasks

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// retry reruns tasks. The response lists only the keys that are not done, because Dask
// clients wait for a new result for every key in it.
func retry(c *request.Call, keys []wire.Key) (any, error) {
	// gdask.Client names no client, because it sends report-key after the response.
	client := c.Text("client")
	mayMissOutcomes := c.FromDask() && client != ""

	if err := checkAdmitted(c, keys); err != nil {
		return nil, err
	}

	err := c.Commit(func(l *loop.Loop) {
		l.Apply(state.RetryKeys{Keys: keys})
		keys = slices.DeleteFunc(keys, func(k wire.Key) bool {
			current, known := l.Machine().State(k)
			return !known || current == state.Memory || current == state.Erred
		})
		if mayMissOutcomes {
			l.Session().AfterSync(func() { resendOutcomes(l, client, keys) })
		}
	})
	return message.NewResponse(keys), err
}

// checkAdmitted returns an error if an admission plugin has rejected one of the keys, which then has no task to retry.
func checkAdmitted(c *request.Call, keys []wire.Key) (rejection error) {
	if !c.Loop.Admitter().IsActive() {
		return nil
	}

	err := c.Read(func(l *loop.Loop) {
		for _, k := range keys {
			if _, cause := l.Machine().NotAdmitted(k); cause != nil {
				rejection = fmt.Errorf("cannot retry %v, which was not admitted (%s); release its future and submit it again", k, cause.Error())
				return
			}
		}
	})
	return cmp.Or(err, rejection)
}

// resendOutcomes repeats the outcomes of retried tasks. The response to retry and the outcomes
// use different connections, and a Dask client discards an outcome that it reads first.
// It does not acknowledge the response, so the second attempt is for a busy client.
func resendOutcomes(l *loop.Loop, client string, keys []wire.Key) {
	report := func() {
		for _, k := range keys {
			if _, known := l.Machine().State(k); known {
				l.Apply(state.ReportKey{Client: client, Key: k})
			}
		}
	}
	for _, delay := range []time.Duration{500 * time.Millisecond, 15 * time.Second} {
		time.AfterFunc(delay, func() { l.Post(report) }) // does nothing once the loop is closed
	}
}
