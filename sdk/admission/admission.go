// Package admission is the API for admission plugins, which decide what a scheduler accepts.
//
// A plugin implements [Plugin], and its main function serves the class that [New] returns:
//
//	func (q *quota) Admit(_ context.Context, r *admission.Request) error {
//		if r.Kind == admission.RunOnScheduler {
//			return admission.Reject("code may not run on the scheduler")
//		}
//		for _, g := range r.Groups {
//			g.Priority = min(g.Priority, q.MaxPriority)
//		}
//		return nil
//	}
//
// # Selecting plugins in a program
//
// Go's cluster.Local and cluster.Subprocess take names in LocalOptions.Admission, and settings in
// Plugins.Admission. With cluster.Local, a program can also put its own [Plugin] in
// Scheduler.Admission. Python's SSHCluster and dask-jobqueue take scheduler_options={"admission":
// ["quota"]}, or read the admission key on the scheduler's machine.
package admission

import (
	"context"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// Plugin decides about requests. It must be safe for concurrent use. One client's graphs arrive in order.
type Plugin interface {
	// Admit returns nil to accept a request, after changing the [Settings] of its groups if it wants to, or the
	// result of [Reject]. Any other error, a panic and a timeout are failures of the plugin. A request can
	// arrive twice, for example if the plugin or the scheduler dies before the decision has taken effect.
	Admit(ctx context.Context, r *Request) error
}

// Func adapts a function to [Plugin].
type Func func(ctx context.Context, r *Request) error

// Admit calls f.
func (f Func) Admit(ctx context.Context, r *Request) error { return f(ctx, r) }

// Error is a rejection, as the user gets it.
//
// Unavailable is set if the plugin failed, in which case the user can try again. Python raises
// gdask.AdmissionError, or a plain RuntimeError if gdask is not imported. With Dask's own client,
// joblib.Parallel only shows a warning and waits forever.
//
// A program may never read a future, so each distinct rejection also appears once in a Go client's
// log, or as a Python warning. The history records a repeated rejection once a minute.
//
// A rejected future has no task, so it cannot be retried or shared. Submit the call again instead.
// In Go and with Dask's own client, release the rejected future first.
type Error = wire.AdmissionError

// Reject returns the error with which a plugin rejects a request. The user sees the reason, so it should say what to do.
func Reject(format string, args ...any) error { return &Error{Reason: fmt.Sprintf(format, args...)} }

// DefaultTimeout is how long a scheduler waits for a plugin's decision.
const DefaultTimeout = 10 * time.Second

// A Stage is a plugin as a scheduler uses it. Each stage sees the changes of the earlier ones.
type Stage struct {
	Name    string
	Plugin  Plugin
	Timeout time.Duration // for each request; zero means DefaultTimeout

	// AcceptOnFailure lets requests pass this stage unchanged if the plugin fails. By default, they are rejected.
	AcceptOnFailure bool
}
