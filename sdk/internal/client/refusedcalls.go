package client

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// initialReportDelay is how long a program has to retrieve a rejected call's error before it
	// is reported.
	initialReportDelay = time.Second

	// maxReportInterval caps the interval between reports for the same function.
	maxReportInterval = 10 * time.Minute
)

// reportBackoff is the delay before each report about a function.
var reportBackoff = retry.Policy{Initial: initialReportDelay, Max: maxReportInterval}

// refusedCalls reports calls that the client rejected without sending, because their
// futures might never be checked. Errors that the program retrieves promptly are not
// reported.
type refusedCalls struct {
	report func(function string, calls int, reason error) // [Settings].CallsRefused

	mu         sync.Mutex
	byFunction map[string]*refusals
}

// refusals tracks the calls to one function that were rejected since the last report.
type refusals struct {
	calls    int
	reason   error // error of the first call
	observed *atomic.Bool
	timer    *time.Timer
	reports  int // reports made so far
}

// refusedError is stored in the key state of a rejected call. Callers see only the
// reason; see markObserved.
type refusedError struct {
	reason   error
	observed *atomic.Bool // whether the program has seen an error from this batch of calls
}

func (e *refusedError) Error() string { return e.reason.Error() }
func (e *refusedError) Unwrap() error { return e.reason }

// markObserved returns the error to give to the caller, and records that the program has
// seen it.
func markObserved(err error) error {
	if refused, ok := err.(*refusedError); ok { //nolint:errorlint // it is never wrapped
		refused.observed.Store(true)
		return refused.reason
	}
	return err
}

// add records a rejected call and returns the error to store in its key state.
func (r *refusedCalls) add(function string, reason error) error {
	if r.report == nil {
		return reason
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	f := r.byFunction[function]
	if f == nil {
		f = &refusals{}
		if r.byFunction == nil {
			r.byFunction = map[string]*refusals{}
		}
		r.byFunction[function] = f
	}

	if f.calls == 0 {
		f.reason = reason
		f.observed = new(atomic.Bool)
		f.timer = time.AfterFunc(reportBackoff.Delay(f.reports), func() { r.reportFunction(function) })
	}

	f.calls++
	return &refusedError{reason: reason, observed: f.observed}
}

// reportFunction reports a function's rejected calls, unless the program has seen their error.
func (r *refusedCalls) reportFunction(function string) {
	r.mu.Lock()
	f := r.byFunction[function]
	calls := f.calls
	reason := f.reason
	known := f.observed

	f.calls = 0
	f.reason = nil
	f.observed = nil
	if f.timer != nil {
		f.timer.Stop()
	}

	shouldReport := calls > 0 && !known.Load()
	if shouldReport {
		f.reports++
	}
	r.mu.Unlock()

	if shouldReport {
		r.report(function, calls, reason)
	}
}

// reportAll reports the rejected calls of every function.
func (r *refusedCalls) reportAll() {
	r.mu.Lock()
	functions := make([]string, 0, len(r.byFunction))
	for name := range r.byFunction {
		functions = append(functions, name)
	}
	r.mu.Unlock()

	for _, name := range functions {
		r.reportFunction(name)
	}
}

// RejectCalls returns one failed future per key, for calls that cannot be submitted
// because of err. Unless the program retrieves the error promptly, it is passed to
// [Settings].CallsRefused.
func (c *Client) RejectCalls(function string, err error, keys ...wire.Key) []Future {
	err = c.refused.add(function, err)
	futures := make([]Future, len(keys))
	for i, k := range keys {
		futures[i].c = c
		futures[i].state = failedState(k, err)
	}
	return futures
}

// ReportRefusedCalls immediately calls [Settings].CallsRefused for all rejected calls
// whose errors the program has not seen.
func (c *Client) ReportRefusedCalls() { c.refused.reportAll() }
