package exec

import (
	"context"

	"github.com/gdask/gdask/sdk/wire"
)

// assignedKey is the context key for the values that a worker class assigns to a call.
type assignedKey struct{}

// WithAssigned returns a context that passes values to the function called by
// [Run.Invoke], even if it runs in a program host.
func WithAssigned(ctx context.Context, values map[string]string) context.Context {
	return context.WithValue(ctx, assignedKey{}, values)
}

// AssignedFrom returns the values stored in ctx by WithAssigned, or nil.
func AssignedFrom(ctx context.Context) map[string]string {
	values, _ := ctx.Value(assignedKey{}).(map[string]string)
	return values
}

// ThreadCount returns the number of threads that the task asked for.
func (r *Run) ThreadCount() int { return max(1, int(r.msg.ResourceRestrictions[wire.ThreadsResource])) }

// Resource returns the amount of a resource that the task asked for.
func (r *Run) Resource(name string) float64 { return r.msg.ResourceRestrictions[name] }
