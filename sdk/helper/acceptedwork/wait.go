// Package acceptedwork lets the owner of a cluster wait for its fire-and-forget tasks and batches before it closes the cluster.
package acceptedwork

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// Op is the request that the scheduler answers with a [Report]. If its field "wait" is true, the scheduler first
// waits a moment for the work to finish.
const Op = "accepted_work"

const (
	// replyTimeout exceeds the time for which the scheduler can hold a request.
	replyTimeout = 20 * time.Second

	// countTimeout limits the request of an owner that does not wait.
	countTimeout = time.Second
)

// Report describes the accepted work that has not finished. It is zero if there is none.
type Report struct {
	Tasks   string // such as "3 fire-and-forget tasks"
	Problem string // why none of them can run; empty if waiting helps
}

// An Asker sends [Op] to a scheduler.
type Asker func(ctx context.Context, wait bool) (Report, error)

// Wait returns nil once the accepted work has finished, and writes to out if that takes a noticeable time. If the work cannot
// finish or ctx is done, the error says how many tasks that leaves. If ctx is already done, Wait only counts them.
//
// Python's clusters do the same in gdask/_clusters/closing.py.
func Wait(ctx context.Context, ask Asker, out io.Writer) error {
	var left Report
	for ctx.Err() == nil {
		r, err := ask.within(ctx, replyTimeout, true)
		switch {
		case err != nil && ctx.Err() != nil:
			continue
		case err != nil: // a scheduler that had stopped before was shut down on request, or its failure is reported elsewhere
			return left.dropped(fmt.Errorf("the scheduler stopped responding: %w", err))
		case r.Tasks == "":
			return nil
		case r.Problem != "":
			return r.dropped(errors.New(r.Problem))
		case left.Tasks == "":
			_, _ = fmt.Fprintf(out, "gdask: waiting for %s to finish; interrupt to stop waiting\n", r.Tasks)
		}
		left = r
	}

	if r, err := ask.within(context.WithoutCancel(ctx), countTimeout, false); err == nil {
		left = r
	}
	return left.dropped(context.Cause(ctx))
}

func (ask Asker) within(ctx context.Context, timeout time.Duration, wait bool) (Report, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return ask(ctx, wait)
}

// dropped returns the error for giving up the work, or nil if there is none.
func (r Report) dropped(cause error) error {
	if r.Tasks == "" {
		return nil
	}
	return fmt.Errorf("dropping %s: %w", r.Tasks, cause)
}
