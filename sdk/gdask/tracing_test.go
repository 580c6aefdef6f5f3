package gdask_test

import (
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"
)

func TestTask_ExportedSpansContinueTheTrace(t *testing.T) {
	const trace, span = "0123456789abcdeff123456789abcdef", "1123456789abcdef"
	exported := newLineBuffer()
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(hex.NewEncoder(exported), r.Body)
	}))
	defer collector.Close()

	o := clusterKinds["threads"]
	o.Scheduler.OTLPEndpoint = collector.URL
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, o)

	headers := propagation.MapCarrier{"traceparent": "00-" + trace + "-" + span + "-01"}
	must(t, errorOf(itoa.Do(propagation.TraceContext{}.Extract(ctx, headers), c, 1)))
	must(t, c.Close()) // flushes the spans
	exported.wait(t, ctx, trace)
	exported.wait(t, ctx, span)
}
