package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/options"
)

func TestUserMetrics_InHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := task.NewRegistry()
		for name, f := range map[string]any{
			"startup:gpu": func() string { return "none" },
			"metric:load": func(ctx context.Context) string { return hook.HostFrom[hook.Worker](ctx).Name() },
			"metric:bad":  func() (int, error) { return 0, errors.New("no figure") },
			"unrelated":   func() int { return 1 },
		} {
			if err := reg.Register(name, f); err != nil {
				t.Fatal(err)
			}
		}

		s := newScheduler(t, memoryTransport(t))
		_, ss := s.start(Settings{StartOptions: options.StartOptions{Name: "w"}, Registry: reg})
		if o, ok := ss.Registration.Extra.Field("gpu"); !ok || o.Text() != "none" {
			t.Errorf("startup information %q", ss.Registration.Extra.Raw)
		}

		m := s.NextHeartbeat()
		if o := (wire.Opaque{Raw: m.Metrics.Raw}); field(t, o, "load") != "w" || field(t, o, "cpu") == nil {
			t.Errorf("metrics %q", o.Raw)
		}
		if _, there := (wire.Opaque{Raw: m.Metrics.Raw}).Field("bad"); there {
			t.Error("a metric that failed is there")
		}
	})
}

func TestUserMetrics_HangDoesNotDelayHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := task.NewRegistry()
		hang := make(chan struct{})
		t.Cleanup(func() { close(hang) })

		calls := 0
		if err := reg.Register("metric:slow", func() int {
			calls++
			if calls > 1 {
				<-hang
			}
			return calls
		}); err != nil {
			t.Fatal(err)
		}

		s := newScheduler(t, memoryTransport(t))
		s.start(Settings{Registry: reg})

		for range 5 {
			if m := s.NextHeartbeat(); field(t, wire.Opaque{Raw: m.Metrics.Raw}, "slow") == nil {
				t.Errorf("metrics %q", m.Metrics.Raw)
			}
		}
	})
}

func TestUserMetrics_StopLogsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := task.NewRegistry()
		requested := make(chan struct{}, 1)
		calls := 0
		if err := reg.Register("metric:slow", func(ctx context.Context) (int, error) {
			calls++
			if calls == 1 {
				return 1, nil
			}
			requested <- struct{}{}
			<-ctx.Done()
			return 0, ctx.Err()
		}); err != nil {
			t.Fatal(err)
		}

		log := new(bytes.Buffer)
		s := newScheduler(t, memoryTransport(t))
		w, _ := s.start(Settings{Registry: reg, Logger: hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Warn})})

		<-requested
		if err := w.Stop(t.Context(), "test"); err != nil {
			t.Error(err)
		}

		synctest.Wait()
		if log.Len() > 0 {
			t.Error(log.String())
		}
	})
}

func TestUserMetrics_FromClass(t *testing.T) {
	reg := task.NewRegistry()
	for name, f := range map[string]any{
		"metric:gpu load": func() float32 { return 0.5 },
		"metric:memory":   func() int { return 1 },
		"metric:text":     func() string { return "x" },
		"metric:panics":   func() int { panic("ouch") },
	} {
		if err := reg.Register(name, f); err != nil {
			t.Fatal(err)
		}
	}

	log := new(testoutput.Buffer)
	s := newScheduler(t, tcpTransport(t))
	w, _ := s.start(Settings{
		StartOptions: options.StartOptions{Options: options.Options{DashboardAddress: "127.0.0.1:0"}},
		Registry:     reg,
		Metrics: func(context.Context) []usermetrics.Metric {
			return []usermetrics.Metric{
				{Name: "queries_total", Help: "Queries.\nOf all threads.", Value: 7},
				{Name: "busy", Labels: map[string]string{"gpu": "0\xff"}, Value: 1},
				{Name: "busy", Labels: map[string]string{"gpu": "1"}},
				{Name: "busy", Labels: map[string]string{"gpu": "1"}},
				{Name: "not valid"},
				{Name: "dask_worker_threads"},
				{Name: "x", Labels: map[string]string{"worker": "a"}},
			}
		},
		Logger: hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Warn}),
	})

	text := get(t, fmt.Sprint("http://127.0.0.1:", w.dashboard.port, "/metrics"), http.StatusOK)
	for _, want := range []string{
		"\n# HELP queries_total Queries.\\nOf all threads.\n# TYPE queries_total counter\nqueries_total 7\n",
		"\n# TYPE busy gauge\n", `busy{gpu="\"0\\xff\""} 1`, `busy{gpu="1"} 0`,
		"\ngpu_load 0.5\n", "\nmemory 1\n", "\ndask_worker_threads ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}

	m := s.NextHeartbeat()
	if got := usermetrics.Of(&m.Metrics); len(got) != 5 {
		t.Errorf("the heartbeat has %+v", got)
	}
	if o := (wire.Opaque{Raw: m.Metrics.Raw}); field(t, o, "queries_total") != 7.0 || m.Metrics.Memory == 1 {
		t.Errorf("metrics %+v", m.Metrics)
	}

	for _, want := range []string{"not valid", "prefix dask_ is reserved", "reserved for the worker name", "duplicate metric", "ouch"} {
		if n := strings.Count(log.String(), want); n != 1 {
			t.Errorf("%q is logged %d times in\n%s", want, n, log)
		}
	}
}

// Otherwise a hung function would leak memory on every heartbeat and hold up the other metrics.
func TestUserMetrics_HungCallNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := make(chan struct{})
		calls := atomic.Int64{}
		s := newScheduler(t, memoryTransport(t))
		reg := task.NewRegistry()
		if err := reg.Register("metric:good", func() int { return 1 }); err != nil {
			t.Fatal(err)
		}

		s.start(Settings{Registry: reg, Metrics: func(context.Context) []usermetrics.Metric {
			calls.Add(1)
			<-hang
			return []usermetrics.Metric{{Name: "late", Value: 2}}
		}})

		for range 30 {
			if m := s.NextHeartbeat(); field(t, wire.Opaque{Raw: m.Metrics.Raw}, "good") == nil {
				t.Fatalf("metrics %q", m.Metrics.Raw)
			}
		}
		if n := calls.Load(); n != 1 {
			t.Errorf("%d calls", n)
		}

		close(hang)
		for range 3 {
			s.NextHeartbeat()
		}
		if m := s.NextHeartbeat(); field(t, wire.Opaque{Raw: m.Metrics.Raw}, "late") != 2.0 {
			t.Errorf("metrics %q", m.Metrics.Raw)
		}
	})
}
