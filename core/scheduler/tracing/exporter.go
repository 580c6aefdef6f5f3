package tracing

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	initialBackoff = time.Second
	maxBackoff     = 30 * time.Second
	closeTimeout   = 2 * time.Second
	warnInterval   = time.Minute
)

// exportBackoff is the delay after a request that failed transiently.
var exportBackoff = retry.Policy{Initial: initialBackoff, Max: maxBackoff, Jitter: 0.25}

// Exporter sends spans in the background.
type Exporter struct {
	options *Options
	log     hclog.Logger
	ids     ids
	queue   queue

	// Only Run uses the remaining fields.
	encoder      *encoder
	client       *client
	failures     int // consecutive requests that failed transiently
	backoffUntil time.Time
	throttled    time.Time // end of the collector's Retry-After delay
	warnings     map[string]*warning
}

// warning accumulates the occurrences of one log message.
type warning struct {
	logged  time.Time
	reason  string
	dropped int // spans dropped since it was logged
}

// Warnings are rate-limited separately, so that one kind does not hide another.
const (
	warnRetrying  = "failed to export traces; retrying"
	warnFailed    = "failed to export traces"
	warnRejected  = "collector rejected spans"
	warnCollector = "collector accepted spans with a warning"
	warnQueueFull = "trace export queue is full"
)

// NewExporter returns an Exporter that identifies itself with the given gdask version. It
// sends spans only while Run is running.
func NewExporter(o *Options, version string, log hclog.Logger) *Exporter {
	ids := newIDs()
	return &Exporter{
		options:  o,
		log:      log,
		ids:      ids,
		queue:    queue{limit: o.queueSize, batch: o.batchSize, wake: make(chan struct{}, 1)},
		encoder:  newEncoder(o, ids, version),
		client:   newClient(o, version),
		warnings: map[string]*warning{},
	}
}

// Add queues the spans of sampled traces. It never waits for the collector: if the queue
// is full, the spans are dropped.
func (e *Exporter) Add(graphs []state.GraphSpan, runs []state.RunSpan) {
	e.queue.add(graphs, runs, func(graph uint64, traceparent string) bool {
		if parent := parseParent(traceparent); parent.IsValid() && e.options.parentBased {
			return parent.IsSampled()
		}
		return e.options.ratio == 1 || sampled(e.ids.trace(graph, traceparent), e.options.ratio)
	})
}

// Run sends spans until ctx is done, and then spends at most closeTimeout on any that remain.
func (e *Exporter) Run(ctx context.Context) {
	defer e.client.http.CloseIdleConnections()

	sending, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	stop := context.AfterFunc(ctx, func() {
		time.AfterFunc(closeTimeout, func() { cancel(fmt.Errorf("no response within %s of shutdown", closeTimeout)) })
	})
	defer stop()

	for ctx.Err() == nil || e.queue.len() > 0 {
		e.waitForBatch(ctx.Done())
		if !e.flush(sending, ctx.Done()) {
			break
		}
	}

	e.warnFullQueue()
	for message, w := range e.warnings {
		if w.dropped > 0 {
			e.write(message, w)
		}
	}
}

// waitForBatch returns when a batch is full, when spans have waited long enough, or on shutdown.
func (e *Exporter) waitForBatch(closing <-chan struct{}) {
	var due <-chan time.Time
	for n := e.queue.len(); n < e.options.batchSize; n = e.queue.len() {
		e.warnFullQueue()
		if n > 0 && due == nil {
			due = time.After(e.options.delay)
		}

		select {
		case <-e.queue.wake:
		case <-due:
			return
		case <-closing:
			return
		}
	}
}

// flush sends the spans that are queued now. It returns false if it gave up because of shutdown.
func (e *Exporter) flush(ctx context.Context, closing <-chan struct{}) bool {
	remaining := e.queue.len()
	for remaining > 0 {
		spans := e.encoder.spans(e.queue.take()) //nolint:contextcheck // a context only carries a parsed header
		remaining -= len(spans)

		for len(spans) > 0 {
			body, n, err := e.encoder.request(spans)
			if err != nil {
				e.warn(warnFailed, err.Error(), n)
			} else if err := e.deliver(ctx, closing, body, n); err != nil {
				dropped := len(spans) + e.queue.discard()
				e.warn(warnFailed, err.Error(), dropped)
				return false
			}
			spans = spans[n:]
		}
	}

	return true
}

// deliver sends a request with n spans, retrying transient failures. It returns an error
// only if it gave up because of shutdown.
func (e *Exporter) deliver(ctx context.Context, closing <-chan struct{}, body []byte, n int) error {
	var deadline time.Time
	last := outcome{message: "the collector is slow or unavailable"}
	for e.waitBackoff(ctx, closing) {
		e.warnFullQueue()
		if deadline.IsZero() {
			deadline = time.Now().Add(e.options.exportTimeout)
		}

		lastAttempt := isClosed(closing)
		attempt, cancel := context.WithDeadlineCause(ctx, deadline, errors.New("no response"))
		last = e.client.post(attempt, body)
		cancel()

		if !last.retry {
			e.failures = 0
			e.report(last, n)
			return nil
		}

		// The delays outlast this request, so dropping it does not speed up the next one.
		delay := exportBackoff.Jittered(exportBackoff.Delay(e.failures), rand.Float64())
		e.failures++
		e.throttled = time.Now().Add(last.retryAfter)
		e.backoffUntil = time.Now().Add(max(delay, last.retryAfter))

		if ctx.Err() != nil || (lastAttempt && last.retryAfter == 0) {
			break
		}

		if e.backoffUntil.After(deadline) {
			e.warn(warnFailed, fmt.Sprintf("%s; cannot retry within %s (OTEL_BSP_EXPORT_TIMEOUT)",
				last.message, e.options.exportTimeout), n)
			return nil
		}

		if !isClosed(closing) {
			e.warn(warnRetrying, last.message, 0)
		}
	}

	return fmt.Errorf("%s; not retrying because the scheduler is shutting down", last.message)
}

// waitBackoff waits until the next request may be sent, and returns false if there is no time
// left for it. Shutdown cuts the backoff short, but not the collector's Retry-After.
func (e *Exporter) waitBackoff(ctx context.Context, closing <-chan struct{}) bool {
	if d := time.Until(e.backoffUntil); e.failures > 0 && d > 0 {
		select {
		case <-time.After(d):
		case <-closing:
			d = time.Until(e.throttled)
			if d >= closeTimeout || wait.Sleep(ctx, d) != nil {
				return false
			}
		}
	}
	return ctx.Err() == nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// report logs the final outcome of a request with n spans, unless it was a full success.
func (e *Exporter) report(out outcome, n int) {
	switch {
	case !out.accepted:
		e.warn(warnFailed, out.message, n)
	case out.rejected > 0:
		e.warn(warnRejected, out.message, int(min(out.rejected, int64(n))))
	case out.message != "":
		e.warn(warnCollector, out.message, 0)
	}
}

func (e *Exporter) warnFullQueue() {
	if n := e.queue.takeDropped(); n > 0 {
		e.warn(warnQueueFull, fmt.Sprintf("limit of %d spans reached; raise OTEL_BSP_MAX_QUEUE_SIZE or set OTEL_TRACES_SAMPLER",
			e.options.queueSize), n)
	}
}

// warn logs each message at most once per warnInterval. Dropped spans are added up until
// the message is logged again, at the latest on shutdown.
func (e *Exporter) warn(message, reason string, dropped int) {
	w := e.warnings[message]
	if w == nil {
		w = &warning{}
		e.warnings[message] = w
	}

	w.reason = reason
	w.dropped += dropped
	if time.Since(w.logged) >= warnInterval {
		e.write(message, w)
	}
}

func (e *Exporter) write(message string, w *warning) {
	e.log.Warn(message, "url", RedactEndpoint(e.client.url), "error", w.reason, "dropped", w.dropped)
	w.logged = time.Now()
	w.dropped = 0
}
