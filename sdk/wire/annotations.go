package wire

// Task annotations that gdask itself interprets. Annotations are journaled, and
// the scheduler and the worker pass them on to the task's process.
const (
	// RetryDelayAnnotation is the number of seconds before a task's first retry.
	RetryDelayAnnotation = "gdask_retry_delay"

	// TraceParentAnnotation is the W3C traceparent header of the span that submitted the task.
	TraceParentAnnotation = "gdask_traceparent"
)
