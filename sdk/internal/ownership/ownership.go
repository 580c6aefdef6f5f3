// Package ownership passes values between a worker and the typed functions that it calls, without
// copying those that nothing else can see.
package ownership

import (
	"context"
	"sync"
)

// ReadOnlyAnnotation marks a call that does not modify its argument, which therefore is never copied.
const ReadOnlyAnnotation = "gdask_read_only"

var owners sync.Map // keys are function names

// Declare records that a function copies its arguments unless it gets them through [Grant].
func Declare(function string) { owners.Store(function, true) }

// IsDeclared reports whether [Declare] was called for a function.
func IsDeclared(function string) bool {
	_, ok := owners.Load(function)
	return ok
}

type granted struct{ context.Context } //nolint:containedctx // it is a context

// Grant returns the context for a call whose arguments were decoded for it alone.
func Grant(ctx context.Context) context.Context { return granted{ctx} }

// Take undoes [Grant], so that the grant does not extend to the calls that the function makes itself.
func Take(ctx context.Context) (_ context.Context, isGranted bool) {
	if g, ok := ctx.(granted); ok {
		return g.Context, true
	}
	return ctx, false
}

// StoresResultKey is the context key under which a worker answers true if other tasks may read the call's result.
// That excludes an actor, whose state must not be replaced with a copy.
type StoresResultKey struct{}
