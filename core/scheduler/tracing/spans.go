package tracing

import (
	"bytes"
	"compress/gzip"
	"context"
	cryptorand "crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"unicode/utf8"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/slim/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/slim/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/secrets"
)

const (
	// maxString is the maximum size of any string in a request. Strings are also made valid
	// UTF-8, so that one odd task key cannot fail an entire request.
	maxString = 4096

	// maxRequestSize limits the spans of a request, in bytes before compression. It leaves
	// room below 4 MiB, gRPC's default limit, because collectors often forward requests.
	maxRequestSize = 3 << 20
)

// ids derives a graph's trace ID and root span ID from its number, since the runs of a
// graph are exported before the graph itself. The IDs look random, as samplers require.
type ids struct{ seed [32]byte }

func newIDs() (i ids) {
	_, _ = cryptorand.Read(i.seed[:]) // never fails
	return i
}

func (i ids) hash(graph uint64) [sha256.Size]byte {
	binary.BigEndian.PutUint64(i.seed[:], graph) // i is a copy
	return sha256.Sum256(i.seed[:])
}

// trace returns the ID of a graph's trace, which is the submitter's if it has one.
func (i ids) trace(graph uint64, traceparent string) []byte {
	if parent := parseParent(traceparent); parent.IsValid() {
		return new(parent.TraceID())[:]
	}
	return new(i.hash(graph))[:16]
}

func parseParent(traceparent string) trace.SpanContext {
	if traceparent == "" {
		return trace.SpanContext{}
	}

	headers := propagation.MapCarrier{"traceparent": traceparent}
	return trace.SpanContextFromContext(propagation.TraceContext{}.Extract(context.Background(), headers))
}

func (i ids) root(graph uint64) []byte { return new(i.hash(graph))[16:24] }

func newSpanID() []byte { return binary.BigEndian.AppendUint64(nil, max(rand.Uint64(), 1)) }

// sampled makes the same decision as the TraceIdRatioBased sampler of the Go SDK.
func sampled(traceID []byte, ratio float64) bool {
	return binary.BigEndian.Uint64(traceID[8:])>>1 < uint64(ratio*(1<<63))
}

// encoder converts graphs and runs to request bodies.
type encoder struct {
	options  *Options
	ids      ids
	resource *resourcepb.Resource
	scope    *commonpb.InstrumentationScope
}

func newEncoder(o *Options, ids ids, version string) *encoder {
	resource := &resourcepb.Resource{}
	for _, name := range slices.Sorted(maps.Keys(o.resource)) {
		resource.Attributes = append(resource.Attributes, text(name, o.resource[name]))
	}

	scope := &commonpb.InstrumentationScope{
		Name:    "github.com/gdask/gdask",
		Version: valid(version),
	}
	return &encoder{options: o, ids: ids, resource: resource, scope: scope}
}

// request encodes the first n spans: as many as fit in one request, and at least one.
func (e *encoder) request(spans []*tracepb.Span) (body []byte, n int, err error) {
	size := 0
	for ; n < min(len(spans), e.options.batchSize); n++ {
		size += proto.Size(spans[n])
		if size > maxRequestSize && n > 0 {
			break
		}
	}

	body, err = proto.Marshal(&collectorpb.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{
		{Resource: e.resource, ScopeSpans: []*tracepb.ScopeSpans{{Scope: e.scope, Spans: spans[:n]}}},
	}})
	if err != nil || !e.options.gzip {
		return body, n, err
	}

	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err = w.Write(body)
	err = errors.Join(err, w.Close())
	return compressed.Bytes(), n, err
}

// spans builds one tree of spans per graph. The graph's span is the parent of its run spans, which
// in turn are the parents of their transfer and disk read spans.
func (e *encoder) spans(graphs []state.GraphSpan, runs []state.RunSpan) []*tracepb.Span {
	var spans []*tracepb.Span
	for i := range runs {
		spans = append(spans, e.runSpans(&runs[i])...)
	}

	for i := range graphs {
		spans = append(spans, e.graphSpan(&graphs[i]))
	}
	return spans
}

func (e *encoder) graphSpan(g *state.GraphSpan) *tracepb.Span {
	s := &tracepb.Span{
		TraceId:           e.ids.trace(g.Number, g.Parent),
		SpanId:            e.ids.root(g.Number),
		Name:              valid("graph " + g.Prefix),
		Kind:              tracepb.Span_SPAN_KIND_SERVER,
		StartTimeUnixNano: uint64(g.Start.UnixNano()),
		EndTimeUnixNano:   uint64(g.End.UnixNano()),
	}
	e.setAttributes(s,
		text("gdask.client", g.Client), text("gdask.program", g.Program),
		number("gdask.tasks", int64(g.Tasks)), number("gdask.tasks.failed", int64(g.Failed)))

	if parent := parseParent(g.Parent); parent.IsValid() {
		s.ParentSpanId = new(parent.SpanID())[:]
	}
	if g.Failed > 0 {
		s.Status = failed(fmt.Sprintf("%d of %d tasks failed", g.Failed, g.Tasks))
	}
	return s
}

// spanCount returns the number of spans that runSpans builds for r.
func spanCount(r *state.RunSpan) int {
	if len(r.Phases) > 1 {
		return 1 + len(r.Phases)
	}
	return 1
}

func (e *encoder) runSpans(r *state.RunSpan) []*tracepb.Span {
	run := &tracepb.Span{
		TraceId:           e.ids.trace(r.Graph, r.Parent),
		SpanId:            newSpanID(),
		ParentSpanId:      e.ids.root(r.Graph),
		Name:              valid(r.Prefix),
		Kind:              tracepb.Span_SPAN_KIND_INTERNAL,
		StartTimeUnixNano: math.MaxUint64,
	}
	e.setAttributes(run,
		text("gdask.task.key", r.Key), text("gdask.worker", r.Worker),
		number("gdask.task.attempt", int64(r.Attempt)), number("gdask.task.result_bytes", r.Bytes))

	if r.Error != "" {
		run.Status = failed(secrets.RedactText(r.Error))
	}

	spans := []*tracepb.Span{run}
	for _, p := range r.Phases {
		start, stop := uint64(p.Start*1e9), uint64(p.Stop*1e9)
		run.StartTimeUnixNano = min(run.StartTimeUnixNano, start)
		run.EndTimeUnixNano = max(run.EndTimeUnixNano, stop)

		if len(r.Phases) > 1 {
			spans = append(spans, &tracepb.Span{
				TraceId:           run.TraceId,
				SpanId:            newSpanID(),
				ParentSpanId:      run.SpanId,
				Name:              valid(p.Action),
				Kind:              run.Kind,
				StartTimeUnixNano: start,
				EndTimeUnixNano:   stop,
			})
		}
	}

	if len(r.Phases) == 0 {
		run.StartTimeUnixNano = uint64(r.At.UnixNano())
		run.EndTimeUnixNano = uint64(r.At.UnixNano())
	}

	return spans
}

// setAttributes applies the configured attribute limits.
func (e *encoder) setAttributes(s *tracepb.Span, attributes ...*commonpb.KeyValue) {
	s.Attributes = attributes[:min(len(attributes), e.options.attributeCount)]
	s.DroppedAttributesCount = uint32(len(attributes) - len(s.Attributes))
	for _, a := range s.Attributes {
		v, ok := a.Value.Value.(*commonpb.AnyValue_StringValue)
		if ok && utf8.RuneCountInString(v.StringValue) > e.options.attributeLength {
			v.StringValue = string([]rune(v.StringValue)[:e.options.attributeLength])
		}
	}
}

func failed(message string) *tracepb.Status {
	return &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: valid(message)}
}

func valid(s string) string { return truncate(s, maxString) }

func text(key, value string) *commonpb.KeyValue {
	return &commonpb.KeyValue{
		Key:   valid(key),
		Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: valid(value)}},
	}
}

func number(key string, value int64) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: value}}}
}
