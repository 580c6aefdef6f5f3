package gdask

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/gdask/gdask/sdk/internal/ownership"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// A caller's context is sent in annotations rather than arguments, so that it does not change
// the key of a pure call, and so that worker classes see only the argument that the program gave.
const (
	deadlineAnnotation   = "gdask_deadline" // in RFC 3339 format
	traceStateAnnotation = "gdask_tracestate"
)

// contextAnnotations returns what a task must know about its caller, or nil if there is nothing.
func contextAnnotations(ctx context.Context, mayBeShared, readOnly bool) map[string]any {
	deadline, hasDeadline := ctx.Deadline()
	isTraced := trace.SpanContextFromContext(ctx).IsValid()
	if !hasDeadline && !isTraced && !readOnly {
		return nil
	}

	annotations := map[string]any{}
	if hasDeadline && !mayBeShared {
		annotations[deadlineAnnotation] = deadline.UTC().Format(time.RFC3339Nano)
	}
	if readOnly {
		annotations[ownership.ReadOnlyAnnotation] = true
	}

	if isTraced {
		headers := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(ctx, headers)
		annotations[wire.TraceParentAnnotation] = headers["traceparent"]
		annotations[traceStateAnnotation] = headers["tracestate"]
	}
	return annotations
}

// callerContext is what a running task knows about its caller.
type callerContext struct {
	deadline time.Time // zero if there is none
	readOnly bool

	ownsArgument bool // nothing else can see the argument, so it needs no copy
}

func (c callerContext) isExpired() bool {
	return !c.deadline.IsZero() && !time.Now().Before(c.deadline)
}

// receiveContext adds the caller's deadline and span to a task's context.
func receiveContext(ctx context.Context) (context.Context, callerContext, context.CancelFunc) {
	var caller callerContext
	ctx, caller.ownsArgument = ownership.Take(ctx)
	_, caller.readOnly = taskAnnotation(ctx, ownership.ReadOnlyAnnotation)

	if parent, ok := taskAnnotation(ctx, wire.TraceParentAnnotation); ok {
		state, _ := taskAnnotation(ctx, traceStateAnnotation)
		headers := propagation.MapCarrier{"traceparent": parent.Text(), "tracestate": state.Text()}
		ctx = propagation.TraceContext{}.Extract(ctx, headers)
	}

	if deadline, ok := taskAnnotation(ctx, deadlineAnnotation); ok {
		caller.deadline, _ = time.Parse(time.RFC3339Nano, deadline.Text()) // fails after the year 9999
	}
	if caller.deadline.IsZero() {
		return ctx, caller, func() {}
	}

	ctx, cancel := context.WithDeadline(ctx, caller.deadline)
	return ctx, caller, cancel
}

// taskAnnotation returns an annotation of the task that ctx belongs to, if any.
func taskAnnotation(ctx context.Context, name string) (wire.Opaque, bool) {
	scope := worker.FromContext(ctx)
	if scope == nil || scope.Annotations().IsNil() {
		return wire.Opaque{}, false
	}
	return scope.Annotations().Field(name)
}
