// Package retry is a worker class that retries Go and Python tasks after transient errors.
package retry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// Class is the worker class "retry".
var Class = worker.New("retry", build, worker.Version("0.1.0"))

// retry holds the configuration and state of one worker.
type retry struct {
	Errors   []string      `json:"errors" default:"[\"connection refused\"]" doc:"substrings that identify transient errors, in any case"`
	Attempts int           `json:"attempts" default:"3" doc:"maximum number of attempts per task"`
	Wait     time.Duration `json:"wait" default:"1s" doc:"delay between attempts"`

	retries atomic.Int64
}

func build(r *retry) (worker.Executor, error) {
	if r.Attempts < 1 {
		return nil, sdk.FieldErrorf("attempts", "must be at least 1, got %d", r.Attempts)
	}
	return r, nil
}

// Execute runs a task, retrying it after transient errors. The task can read which attempt it is.
func (r *retry) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	for attempt := 1; ; attempt++ {
		result, err := t.RunWith(ctx, map[string]string{"attempt": strconv.Itoa(attempt)})
		if err == nil || attempt == r.Attempts || !r.isTransient(err) {
			return result, err
		}

		select {
		case <-time.After(r.Wait):
			r.retries.Add(1)
		case <-ctx.Done():
			return result, err
		}
	}
}

func (r *retry) isTransient(err error) bool {
	if errors.Is(err, task.ErrReschedule) { // not a failure: the task runs again later
		return false
	}

	// Python capitalizes the messages of system errors, and Go does not.
	message := strings.ToLower(err.Error())
	return slices.ContainsFunc(r.Errors, func(text string) bool {
		return strings.Contains(message, strings.ToLower(text))
	})
}

// Metrics returns the retry count, which is served at the worker's and the scheduler's
// /metrics endpoints.
func (r *retry) Metrics(context.Context) []worker.Metric {
	return []worker.Metric{{Name: "retries_total", Help: "Total number of task retries.", Value: float64(r.retries.Load())}}
}

var _ worker.Page = (*retry)(nil)

// Page returns the HTML that the scheduler's dashboard shows under the class name.
func (r *retry) Page(context.Context) (string, error) {
	return fmt.Sprintf("<p>Retried %d times, with up to %d attempts per task.</p>", r.retries.Load(), r.Attempts), nil
}
