// Command gdask-plugin-worker-retry is a worker class that runs functions again after errors which may pass.
package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

// retry is one worker.
type retry struct {
	Errors   []string      `json:"errors" default:"[\"connection refused\"]" doc:"texts in errors that may pass"`
	Attempts int           `json:"attempts" default:"3" doc:"how often a function runs at most"`
	Wait     time.Duration `json:"wait" default:"1s" doc:"time until the next attempt"`

	again atomic.Int64
}

func build(r *retry) (worker.Executor, error) {
	if r.Attempts < 1 {
		return nil, sdk.FieldErrorf("attempts", "%d is less than 1, the first attempt", r.Attempts)
	}
	return r, nil
}

// Execute runs one task.
func (r *retry) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	for attempt := 1; ; attempt++ {
		result, err := t.Run(ctx)
		if err == nil || attempt == r.Attempts || !r.mayPass(err) {
			return result, err
		}
		select {
		case <-time.After(r.Wait):
			r.again.Add(1)
		case <-ctx.Done():
			return result, err
		}
	}
}

func (r *retry) mayPass(err error) bool {
	if errors.Is(err, worker.ErrCalledLater) { // the function was not called, and Execute gets the task again
		return false
	}
	return slices.ContainsFunc(r.Errors, func(text string) bool { return strings.Contains(err.Error(), text) })
}

// Metrics are on the page /metrics of the worker and of the scheduler.
func (r *retry) Metrics(context.Context) []worker.Metric {
	return []worker.Metric{{Name: "retries_total", Help: "Functions that ran again.", Value: float64(r.again.Load())}}
}

var _ worker.Page = (*retry)(nil)

// Page is on the scheduler's dashboard, below the name of the class.
func (r *retry) Page(context.Context) (string, error) {
	return fmt.Sprintf("<p>Functions ran again %d times. Each has %d attempts.</p>", r.again.Load(), r.Attempts), nil
}

var class = worker.New("retry", build, worker.Version("0.1.0"))

func main() { sdk.Serve(class) }
