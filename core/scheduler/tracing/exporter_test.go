package tracing

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	tracepb "go.opentelemetry.io/proto/slim/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

func readSpans(t *testing.T, r *http.Request) []*tracepb.Span {
	t.Helper()

	reader := io.Reader(r.Body)
	if r.Header.Get("Content-Encoding") == "gzip" {
		reader, _ = gzip.NewReader(reader)
	}

	var data tracepb.TracesData
	body, _ := io.ReadAll(reader)
	if err := proto.Unmarshal(body, &data); err != nil || len(data.GetResourceSpans()) != 1 || len(body) > 4<<20 {
		t.Errorf("invalid request of %d bytes: %v", len(body), err)
		return nil
	}
	return data.GetResourceSpans()[0].GetScopeSpans()[0].GetSpans()
}

// simulation runs an exporter and an in-memory collector on synctest's clock.
type simulation struct {
	*Exporter
	t        *testing.T
	handler  http.HandlerFunc
	output   *bytes.Buffer
	stop     func() time.Duration // shuts down and returns how long that took
	times    []time.Time
	requests [][]*tracepb.Span
}

func simulate(t *testing.T, handler http.HandlerFunc, env ...string) *simulation {
	t.Helper()

	o, log, output := configure("http://collector.invalid", env...)
	s := &simulation{Exporter: NewExporter(o, "v1", log), t: t, handler: handler, output: output}
	s.client.http.Transport = s

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		s.Run(ctx)
		close(done)
	}()

	s.stop = func() time.Duration {
		start := time.Now()
		cancel()
		<-done
		return time.Since(start)
	}
	return s
}

func (s *simulation) RoundTrip(r *http.Request) (*http.Response, error) {
	s.times = append(s.times, time.Now())
	s.requests = append(s.requests, readSpans(s.t, r))
	w := httptest.NewRecorder()
	s.handler(w, r)
	if r.Context().Err() != nil {
		return nil, r.Context().Err()
	}
	return w.Result(), nil
}

// addRuns adds n runs and then lets d pass.
func (s *simulation) addRuns(n int, d time.Duration) {
	s.Add(nil, make([]state.RunSpan, n))
	wait.Sleep(s.t.Context(), d)
	synctest.Wait()
}

func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func TestExporter_BacksOffUntilTimeout(t *testing.T) {
	for _, code := range []int{429, 502, 503, 504} {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, respond(code, "", "Retry-After", "0"))
			s.addRuns(3, time.Hour)
			s.stop()

			want := initialBackoff
			jittered := false
			for i := 1; i < len(s.times); i++ {
				gap := s.times[i].Sub(s.times[i-1])
				if gap < want*3/4 || gap > want*5/4 || !proto.Equal(s.requests[i][0], s.requests[0][0]) {
					t.Errorf("%d: retry %d came after %s, want the same spans after about %s", code, i, gap, want)
				}
				jittered = jittered || gap != want
				want = min(2*want, maxBackoff)
			}

			total := s.times[len(s.times)-1].Sub(s.times[0])
			if log := s.output.String(); !jittered || total < 4*time.Minute || total > 5*time.Minute ||
				strings.Count(log, "\n") > 6 || !strings.Contains(log, `(OTEL_BSP_EXPORT_TIMEOUT)" dropped=3`) {
				t.Errorf("%d: retried for %s, jitter %t; log:\n%s", code, total, jittered, log)
			}
		})
	}
}

func TestExporter_RetryAfter(t *testing.T) {
	for _, test := range []struct {
		headers []string
		want    time.Duration
		retried bool
	}{
		{[]string{"Retry-After", "60"}, time.Minute, true},
		{[]string{"Retry-After", "Sat, 01 Jan 2000 00:01:31 GMT"}, 90 * time.Second, true}, // synctest starts at midnight
		{[]string{"Retry-After", "Mon, 01 Jan 1990 00:02:00 GMT", "Date", "Mon, 01 Jan 1990 00:00:00 GMT"}, 2 * time.Minute, true},
		{[]string{"Retry-After", "600"}, 10 * time.Minute, false},
		{[]string{"Retry-After", "99999999999999999999999"}, maxRetryAfter, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			throttled := false
			s := simulate(t, func(w http.ResponseWriter, r *http.Request) {
				if !throttled {
					throttled = true
					respond(429, "", test.headers...)(w, r)
				}
			})
			s.addRuns(1, 5*time.Second)
			s.addRuns(2, 2*time.Hour)

			s.stop()
			if gap := s.times[1].Sub(s.times[0]); gap != test.want || (len(s.requests[1]) == 1) != test.retried ||
				len(s.requests[len(s.requests)-1]) != 2 {
				t.Errorf("%+v: %d requests, the second after %s", test, len(s.requests), gap)
			}
		})
	}
}

func TestExporter_RetriesTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, hang, otlp+"TIMEOUT=5000", "OTEL_BSP_EXPORT_TIMEOUT=8000")
		s.addRuns(1, time.Hour)
		s.stop()
		if len(s.requests) != 2 {
			t.Errorf("%d requests, want 2", len(s.requests))
		}
		checkLog(t, s.output, "no response within 5s", "cannot retry within 8s")
	})
}

func TestExporter_BoundedShutdown(t *testing.T) {
	for name, test := range map[string]struct {
		handler  http.HandlerFunc
		most     time.Duration
		requests int
	}{
		"hangs":             {hang, closeTimeout, 1},
		"throttles":         {respond(429, "", "Retry-After", "60"), 0, 1},
		"throttles briefly": {respond(429, "", "Retry-After", "1"), closeTimeout, 3},
		"unavailable":       {respond(503, ""), 0, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, test.handler, otlp+"TIMEOUT=0", "OTEL_BSP_MAX_QUEUE_SIZE=10", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=4")
			s.addRuns(4, 500*time.Millisecond)
			s.addRuns(17, 0)

			took := s.stop()
			log := s.output.String()
			if took > test.most || len(s.requests) != test.requests || !strings.Contains(log, "dropped=14") ||
				!strings.Contains(log, "dropped=7") {
				t.Errorf("%s: took %s and %d requests; log:\n%s", name, took, len(s.requests), log)
			}
		})
	}
}

func TestExporter_CombinesWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, respond(200, partialSuccess(1, "too old")))
		for range 40 {
			s.addRuns(2, 2*time.Second)
		}
		s.stop()
		checkLog(t, s.output, "dropped=1", "dropped=30", "dropped=9")
	})
}

func TestExporter_FlushTriggers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		s := simulate(t, respond(200, ""), "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=3", "OTEL_BSP_SCHEDULE_DELAY=7000")
		s.Add(nil, []state.RunSpan{{Phases: make([]wire.StartStop, 4)}})
		s.addRuns(0, time.Second)
		s.addRuns(2, 9*time.Second)
		s.addRuns(1, time.Second)
		s.stop()

		var got [][2]int // second and size of each request
		for i, spans := range s.requests {
			got = append(got, [2]int{int(s.times[i].Sub(start).Seconds()), len(spans)})
		}
		if want := [][2]int{{0, 3}, {0, 2}, {8, 2}, {11, 1}}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		checkLog(t, s.output)
	})
}

func TestExporter_SamplesWholeTraces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, respond(200, ""), "OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG=0.25")
		for n := range uint64(2000) {
			s.Add(nil, []state.RunSpan{{Graph: n}, {Graph: n}})
			s.Add([]state.GraphSpan{{Number: n}}, nil)
		}
		s.stop()

		traces := map[string]int{}
		for _, span := range slices.Concat(s.requests...) {
			traces[string(span.GetTraceId())]++
		}

		for id, spans := range traces {
			if spans != 3 || id[8] >= 0x40 {
				t.Errorf("trace %x has %d spans", id, spans)
			}
		}
		if len(traces) < 350 || len(traces) > 650 { // more than 7 standard deviations
			t.Errorf("%d of 2000 traces were sampled", len(traces))
		}
	})
}

func TestExporter_UnusualStrings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		odd := "a\xff" + strings.Repeat("é", 50_000)
		s := simulate(t, respond(200, ""), "OTEL_SERVICE_NAME="+odd,
			"OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT=3", "OTEL_ATTRIBUTE_COUNT_LIMIT=1")

		run := state.RunSpan{
			Key:    odd,
			Prefix: odd,
			Worker: odd,
			Error:  "\xff",
			Phases: slices.Repeat([]wire.StartStop{{Action: odd}}, 1500),
		}
		s.Add([]state.GraphSpan{{Prefix: odd, Client: odd, Program: odd}}, []state.RunSpan{run})
		s.stop()

		spans := slices.Concat(s.requests...)
		if len(spans) != 1502 || len(s.requests) < 2 {
			t.Fatalf("%d spans in %d requests", len(spans), len(s.requests))
		}
		if first := spans[0]; len(first.GetName()) > maxString || first.GetDroppedAttributesCount() != 3 ||
			first.GetAttributes()[0].GetValue().GetStringValue() != "a\uFFFDé" {
			t.Errorf("name of %d bytes, attributes %v", len(first.GetName()), first.GetAttributes())
		}
		checkLog(t, s.output)
	})
}

func TestExporter_ContinuesTheSubmittersTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trace, span = "0123456789abcdeff123456789abcdef", "1123456789abcdef"
		s := simulate(t, respond(200, ""), "OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG=0.25")
		for _, flags := range []string{"00", "01"} {
			parent := "00-" + trace + "-" + span + "-" + flags
			s.Add([]state.GraphSpan{{Parent: parent}}, []state.RunSpan{{Parent: parent}})
		}
		s.stop()

		spans := slices.Concat(s.requests...)
		if len(spans) != 2 {
			t.Fatalf("got %d spans, want the run and the graph of the sampled parent", len(spans))
		}

		got := fmt.Sprintf("%x%x%x", spans[0].GetTraceId(), spans[1].GetTraceId(), spans[1].GetParentSpanId())
		if want := trace + trace + span; got != want {
			t.Errorf("trace IDs and parent: got %s, want %s", got, want)
		}
	})
}
