package tracing

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/secrets"
)

const (
	// maxQueued is the maximum number of run spans, and separately of graph spans, queued
	// for a slow collector. Further spans are dropped so that exporting never blocks
	// tasks.
	maxQueued = 50_000
	// maxBatch is the maximum number of runs, and of graphs, per request.
	maxBatch = 2000

	sendInterval = time.Second
	sendTimeout  = 10 * time.Second
	closeTimeout = 2 * time.Second
	warnInterval = time.Minute
)

// Exporter sends spans in the background.
type Exporter struct {
	options Options
	log     hclog.Logger
	client  http.Client
	ids     ids
	warned  time.Time

	mu      sync.Mutex
	graphs  []state.GraphSpan
	runs    []state.RunSpan
	dropped int
}

// NewExporter returns an Exporter. It sends spans only while Run is running.
func NewExporter(o Options, log hclog.Logger) *Exporter {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment}
	return &Exporter{options: o, log: log, client: http.Client{Transport: transport, Timeout: sendTimeout}, ids: newIDs()}
}

// Add queues spans without blocking.
func (e *Exporter) Add(graphs []state.GraphSpan, runs []state.RunSpan) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.graphs, e.runs = addUpTo(e.graphs, graphs, &e.dropped), addUpTo(e.runs, runs, &e.dropped)
}

func addUpTo[T any](queue, more []T, dropped *int) []T {
	n := min(len(more), maxQueued-len(queue))
	*dropped += len(more) - n
	return append(queue, more[:n]...)
}

// Run sends spans until ctx is done, and then spends a short time flushing any that remain.
func (e *Exporter) Run(ctx context.Context) {
	defer e.client.CloseIdleConnections()
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(closeTimeout, cancel) })()
	tick := time.NewTicker(sendInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			e.flush(sending)
		case <-ctx.Done():
			e.flush(sending)
			return
		}
	}
}

// flush sends the queued spans. Spans that fail with a retryable error stay queued.
func (e *Exporter) flush(ctx context.Context) {
	for {
		e.mu.Lock()
		graphs, runs, dropped := e.graphs[:min(len(e.graphs), maxBatch)], e.runs[:min(len(e.runs), maxBatch)], e.dropped
		e.mu.Unlock()
		if len(graphs)+len(runs) == 0 {
			return
		}
		again, err := e.send(ctx, e.request(graphs, runs))
		if err != nil || dropped > 0 {
			e.warn(err)
		}
		if again {
			return
		}
		e.mu.Lock()
		e.graphs, e.runs = slices.Delete(e.graphs, 0, len(graphs)), slices.Delete(e.runs, 0, len(runs))
		e.mu.Unlock()
	}
}

func (e *Exporter) warn(err error) {
	if time.Since(e.warned) < warnInterval {
		return
	}
	e.mu.Lock()
	dropped := e.dropped
	e.dropped = 0
	e.mu.Unlock()
	e.warned = time.Now()
	why := fmt.Sprintf("export queue exceeded %d spans", maxQueued)
	if err != nil {
		why = secrets.RedactText(err.Error())
	}
	e.log.Warn("failed to export traces", "url", secrets.RedactText(e.options.URL), "error", why, "dropped", dropped)
}

// send posts one request. TracesData has the same encoding as ExportTraceServiceRequest.
func (e *Exporter) send(ctx context.Context, spans *tracepb.TracesData) (again bool, err error) {
	body, err := proto.Marshal(spans)
	if err != nil {
		return false, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.options.URL, bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	for name, value := range e.options.Headers {
		r.Header.Set(name, value)
	}
	r.Header.Set("Content-Type", "application/x-protobuf")
	answer, err := e.client.Do(r)
	if err != nil {
		return true, err
	}
	defer func() { _ = answer.Body.Close() }()
	_, _ = io.CopyN(io.Discard, answer.Body, 1<<20) // drain the body so that the connection can be reused
	if answer.StatusCode/100 == 2 {
		return false, nil
	}
	passing := []int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}
	return slices.Contains(passing, answer.StatusCode), fmt.Errorf("collector returned %s", answer.Status)
}
