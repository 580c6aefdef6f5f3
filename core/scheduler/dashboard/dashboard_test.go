package dashboard

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// noRequests fakes a scheduler with no workers, clients or tasks, whose cluster has
// requested one worker.
type noRequests struct{}

func (noRequests) Pools() []scaling.Pool {
	return []scaling.Pool{{
		Name:    "gpu",
		Target:  1,
		Workers: []scaling.Worker{{Name: "gpu-0", State: scaling.Queued, Reason: "the queue is long"}},
	}}
}

func (noRequests) Identity() func() message.OrderedMap {
	return func() message.OrderedMap { return message.OrderedMap{{"type", "Scheduler"}} }
}

func (noRequests) TaskRuns(context.Context, time.Time) ([]state.FinishedRun, error) { return nil, nil }

func (noRequests) WorkerOutput(context.Context, string) []LogLine { return nil }

func (noRequests) WorkerPage(context.Context, string) (string, error) { return "", nil }

func (noRequests) Profile(context.Context, ProfileQuery) (*profile.Tree, error) {
	return profile.New(), nil
}

func (noRequests) WorkerLog(context.Context, string) ([]LogLine, bool, error) { return nil, false, nil }

func (noRequests) CallStacks(context.Context, []wire.Key) ([]CallStack, error) { return nil, nil }

func (noRequests) Programs(context.Context) ([]delivery.Info, error) { return nil, nil }

func (noRequests) RemoveProgram(string) (delivery.Info, error) { return delivery.Info{}, nil }

func (noRequests) RetireWorkers(context.Context, net.Conn, int, []string) (any, error) {
	return nil, nil
}

// newDashboard returns a dashboard and its loop, which runs until the test finishes.
func newDashboard(t *testing.T) (*Dashboard, *loop.Loop) {
	t.Helper()

	transports, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}

	o, err := options.Options{Transports: transports}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}

	l := loop.New(t.Context(), new(sync.WaitGroup), o, logs.New(o.Logger, "test", 10, nil), func() {})
	go l.Run()
	t.Cleanup(func() {
		l.Close()
		if err := l.Wait(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return New(l, noRequests{}, Options{Address: func() string { return "tcp://127.0.0.1:8786" }}), l
}

// request serves a request directly, without a connection, and returns the response.
func request(t *testing.T, d *Dashboard, method, path string) *httptest.ResponseRecorder {
	t.Helper()

	w := httptest.NewRecorder()
	pages, err := d.routes()
	if err != nil {
		t.Fatal(err)
	}

	pages.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path, nil))
	return w
}

func TestPages_SchedulerClosing(t *testing.T) {
	d, l := newDashboard(t)
	l.Close()

	for path, want := range map[string]int{
		"/health":                 http.StatusOK,
		"/json/counts.json":       http.StatusServiceUnavailable,
		"/json/status.json":       http.StatusServiceUnavailable,
		"/json/identity.json":     http.StatusServiceUnavailable,
		"/info/main/workers.html": http.StatusServiceUnavailable,
		"/info/task/x.html":       http.StatusServiceUnavailable,
		"/info/worker/x.html":     http.StatusServiceUnavailable,
		"/metrics":                http.StatusInternalServerError,
	} {
		if w := request(t, d, http.MethodGet, path); w.Code != want {
			t.Errorf("%s: %d %s, want %d", path, w.Code, w.Body, want)
		}
	}
}

func TestPages_RejectPostAndFraming(t *testing.T) {
	d, _ := newDashboard(t)
	w := serverWithToken(t, d)(http.MethodPost, "/json/counts.json", "Authorization", "Bearer "+clusterToken)
	if w.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST: %d", w.Code)
	}
	if w.Header().Get("X-Frame-Options") != "SAMEORIGIN" || w.Header().Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("headers %v", w.Header())
	}
}

func TestPages_RedactEmbeddedSecrets(t *testing.T) {
	d, l := newDashboard(t)
	l.Log().Warn("no connection", "address", "redis://me:swordfish@store/1")
	if text := request(t, d, http.MethodGet, "/info/main/logs.html").Body.String(); strings.Contains(text, "swordfish") || !strings.Contains(text, "redis://me:") {
		t.Error(text)
	}
}

func TestMetrics_ReadStateOnce(t *testing.T) {
	d, l := newDashboard(t)
	if w := request(t, d, http.MethodGet, "/metrics"); w.Code != http.StatusOK {
		t.Errorf("%d %s", w.Code, w.Body)
	}

	var before int64
	if err := l.Read(t.Context(), func() { before = l.Load().Items }); err != nil || before != 1 {
		t.Errorf("the state was read %d times: %v", before, err)
	}
}

func TestStatus_IncludesPools(t *testing.T) {
	d, _ := newDashboard(t)
	var s status.Cluster
	if err := json.Unmarshal(request(t, d, http.MethodGet, "/json/status.json").Body.Bytes(), &s); err != nil {
		t.Fatal(err)
	}
	if len(s.Pools) != 1 || s.Pools[0].Running != 0 || s.Pools[0].Desired != 1 ||
		s.Pools[0].Reason != "1 queued (the queue is long)" {
		t.Errorf("%+v", s.Pools)
	}
}
