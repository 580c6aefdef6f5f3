package retry

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/gdask/gdask/sdk/worker/workertest"
)

// failing returns a function that fails the given number of times before it succeeds, and
// a counter of its calls.
func failing(times int64, text string) (f func() (string, error), calls *atomic.Int64) {
	calls = new(atomic.Int64)
	return func() (string, error) {
		if calls.Add(1) <= times {
			return "", errors.New(text)
		}
		return "done", nil
	}, calls
}

func TestRetry_TransientErrors(t *testing.T) {
	for _, c := range []struct {
		name, error           string
		fails, calls, retries int64
		succeeds              bool
	}{
		{"once", "dial tcp: connection refused", 1, 2, 1, true},
		{"as Python spells it", "ConnectionRefusedError(111, 'Connection refused')", 1, 2, 1, true},
		{"too often", "dial tcp: connection refused", 9, 3, 2, false},
		{"another error", "no such table", 1, 1, 0, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, err := workertest.Start(t.Context(), Class, workertest.Options{Config: `{"wait": 0}`, Output: t.Output()})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = w.Close() }()

			function, calls := failing(c.fails, c.error)
			_, err = w.Call(t.Context(), function)

			metrics, metricsErr := w.Metrics(t.Context())
			if (err == nil) != c.succeeds || calls.Load() != c.calls || metricsErr != nil ||
				metrics[0].Value != float64(c.retries) {
				t.Errorf("after %d calls the error is %v; metrics are %v, %v", calls.Load(), err, metrics, metricsErr)
			}
		})
	}
}
