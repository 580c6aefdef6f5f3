package tracing

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	commonpb "go.opentelemetry.io/proto/slim/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/slim/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/secrets"
)

// ids generates trace and span IDs. They look random, as samplers require, but are
// deterministic so that a retried request has the same IDs.
type ids struct{ seed string }

func newIDs() ids { return ids{rand.Text()} }

func (i ids) of(length int, parts ...any) []byte {
	sum := sha256.Sum256(fmt.Appendln([]byte(i.seed), parts...))
	return sum[:length]
}

func (i ids) trace(graph uint64) []byte { return i.of(16, "trace", graph) }
func (i ids) root(graph uint64) []byte  { return i.of(8, "graph", graph) }

// request builds an export request with one trace per graph. The graph's span is the
// parent of its run spans, which in turn are the parents of their transfer and disk read
// spans.
func (e *Exporter) request(graphs []state.GraphSpan, runs []state.RunSpan) *tracepb.TracesData {
	var spans []*tracepb.Span
	for i := range runs {
		spans = append(spans, e.ids.runSpans(&runs[i])...)
	}
	for i := range graphs {
		spans = append(spans, e.ids.graphSpan(&graphs[i]))
	}
	resource := &resourcepb.Resource{}
	for _, name := range slices.Sorted(maps.Keys(e.options.Resource)) {
		resource.Attributes = append(resource.Attributes, text(name, e.options.Resource[name]))
	}
	scope := &tracepb.ScopeSpans{Scope: &commonpb.InstrumentationScope{Name: "github.com/gdask/gdask"}, Spans: spans}
	return &tracepb.TracesData{ResourceSpans: []*tracepb.ResourceSpans{{Resource: resource, ScopeSpans: []*tracepb.ScopeSpans{scope}}}}
}

func (i ids) graphSpan(g *state.GraphSpan) *tracepb.Span {
	s := &tracepb.Span{
		TraceId: i.trace(g.Number), SpanId: i.root(g.Number), Name: valid("graph " + g.Kind), Kind: tracepb.Span_SPAN_KIND_SERVER,
		StartTimeUnixNano: uint64(g.Start.UnixNano()), EndTimeUnixNano: uint64(g.End.UnixNano()),
		Attributes: []*commonpb.KeyValue{
			text("gdask.client", g.Client), text("gdask.program", g.Program), number("gdask.tasks", int64(g.Tasks)), number("gdask.tasks.failed", int64(g.Failed)),
		},
	}
	if g.Failed > 0 {
		s.Status = failed(fmt.Sprintf("%d of %d tasks failed", g.Failed, g.Tasks))
	}
	return s
}

func (i ids) runSpans(r *state.RunSpan) []*tracepb.Span {
	at := uint64(r.At.UnixNano())
	run := &tracepb.Span{
		TraceId: i.trace(r.Graph), SpanId: i.of(8, r.Key, r.Attempt, at), ParentSpanId: i.root(r.Graph), Name: valid(r.Kind), Kind: tracepb.Span_SPAN_KIND_INTERNAL,
		StartTimeUnixNano: math.MaxUint64,
		Attributes: []*commonpb.KeyValue{
			text("gdask.task.key", r.Key), text("gdask.worker", r.Worker), number("gdask.task.attempt", int64(r.Attempt)), number("gdask.task.result_bytes", r.Bytes),
		},
	}
	if r.Error != "" {
		run.Status = failed(secrets.RedactText(r.Error))
	}
	spans := []*tracepb.Span{run}
	for n, p := range r.Phases {
		start, stop := uint64(p.Start*1e9), uint64(p.Stop*1e9)
		run.StartTimeUnixNano, run.EndTimeUnixNano = min(run.StartTimeUnixNano, start), max(run.EndTimeUnixNano, stop)
		if len(r.Phases) > 1 {
			spans = append(spans, &tracepb.Span{
				TraceId: run.TraceId, SpanId: i.of(8, run.SpanId, n), ParentSpanId: run.SpanId, Name: valid(p.Action), Kind: run.Kind,
				StartTimeUnixNano: start, EndTimeUnixNano: stop,
			})
		}
	}
	if len(r.Phases) == 0 {
		run.StartTimeUnixNano, run.EndTimeUnixNano = at, at
	}
	return spans
}

func failed(message string) *tracepb.Status {
	return &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: valid(message)}
}

// valid replaces invalid UTF-8, so that one bad string cannot fail an entire request.
func valid(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func text(key, value string) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: valid(key), Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: valid(value)}}}
}

func number(key string, value int64) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: value}}}
}
