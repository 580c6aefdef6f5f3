package scheduler

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// dialAsNobody connects from a socket owned by the "nobody" user. It requires root.
func dialAsNobody(ctx context.Context, network, address string) (net.Conn, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	own, err := unix.SetfsuidRetUid(65534) // affects only this thread
	if err != nil {
		return nil, err
	}

	c, err := new(net.Dialer).DialContext(ctx, network, address)
	_, back := unix.SetfsuidRetUid(own)
	return c, errors.Join(err, back)
}

func TestMetrics_OmitNamesForOtherUsers(t *testing.T) {
	useSockets(t)
	if os.Getuid() != 0 {
		t.Log("only root can connect as another user, so nothing is checked")
		return
	}

	const token = "a-token-that-is-long-enough-for-a-test"
	s := start(t, func(o *Options) {
		withDashboard(o)
		o.Security.Token = token
	})
	newRequester(t, s).must("semaphore_register", "name", "private-name", "max_leases", 1)

	heartbeat := &wire.HeartbeatWorker{Address: "tcp://127.0.0.1:1001"}
	heartbeat.Metrics.Extra = map[string]any{usermetrics.Field: usermetrics.Encode([]usermetrics.Metric{{Name: "private_metric"}})}
	newWorker(t, s, heartbeat.Address, 1)
	pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
	defer func() { _ = pool.Close() }()
	if err := pool.Call(t.Context(), s.Address(), heartbeat, &wire.HeartbeatReply{}); err != nil {
		t.Fatal(err)
	}

	other := &http.Transport{DialContext: dialAsNobody, DisableKeepAlives: true}
	for presented, want := range map[string]bool{"": false, token + "x": false, token: true, security.ReadOnlyToken(token): true} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, strings.TrimSuffix(s.DashboardLink(), "status")+"metrics", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+presented)

		response, err := other.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		_ = response.Body.Close()

		text := string(body)
		if err != nil || !strings.Contains(text, `dask_scheduler_workers{state="idle"}`) {
			t.Fatalf("token %q: %v\n%s", presented, err, text)
		}
		for _, name := range []string{"private-name", "private_metric"} {
			if strings.Contains(text, name) != want {
				t.Errorf("token %q: has %s: %v, want %v", presented, name, !want, want)
			}
		}
	}
}

func TestDashboard_RejectsOtherUsers(t *testing.T) {
	useSockets(t)
	if os.Getuid() != 0 {
		t.Log("only root can connect as another user, so nothing is checked")
		return
	}

	const token = "a-token-that-is-long-enough-for-a-test"
	private := []string{"/status", "/tasks", "/json/identity.json", "/json/status.json", "/info/main/logs.html",
		"/info/main/exceptions.html", "/proxy/1/127.0.0.1/metrics", "/none"}
	for name, c := range map[string]struct {
		change func(o *Options)
		token  string
		prefix string
		open   bool
	}{
		"refused":          {},
		"below a prefix":   {change: func(o *Options) { o.DashboardPrefix = "/foo" }, prefix: "/foo"},
		"with a key":       {change: func(o *Options) { o.DashboardAllowOtherUsers = true }, open: true},
		"with the token":   {token: token, open: true},
		"with a bad token": {token: token + "x"},
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t, func(o *Options) {
				withDashboard(o)
				o.Security.Token = token
				if c.change != nil {
					c.change(o)
				}
			})

			other := &http.Transport{DialContext: dialAsNobody, DisableKeepAlives: true}
			base := strings.TrimSuffix(s.DashboardLink(), "/status")
			for _, path := range append([]string{"/health", "/metrics"}, private...) {
				r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, base+path, nil)
				if err != nil {
					t.Fatal(err)
				}
				if c.token != "" {
					r.Header.Set("Authorization", "Bearer "+c.token)
				}

				response, err := other.RoundTrip(r)
				if err != nil {
					t.Fatal(err)
				}

				text, err := io.ReadAll(response.Body)
				_ = response.Body.Close()

				want := !c.open && path != "/health" && path != "/metrics"
				refused := response.StatusCode == http.StatusForbidden &&
					strings.Contains(string(text), "cluster.dashboard-allow-other-users")
				if err != nil || refused != want {
					t.Errorf("%s: %s, %v; refused: %v, want %v", path, response.Status, err, refused, want)
				}
				if own, _ := get(t, s, path); own == http.StatusForbidden {
					t.Errorf("%s: its own user is refused", path)
				}
			}
		})
	}
}
