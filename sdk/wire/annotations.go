package wire

// Task annotations that gdask itself interprets. Annotations are journaled, and every release of
// the scheduler and the worker passes them on to the task's process.
const (
	// RetryDelayAnnotation is the number of seconds before a task's first retry.
	RetryDelayAnnotation = "gdask_retry_delay"

	// TraceParentAnnotation is the W3C traceparent header of the span that submitted the task.
	TraceParentAnnotation = "gdask_traceparent"
)

// SchedulerDelaysRetries is the entry in a scheduler's identity which says that it honors
// [RetryDelayAnnotation] and permanent errors.
const SchedulerDelaysRetries = "gdask_delays_retries"
