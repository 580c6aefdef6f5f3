package engine

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/gdask/gdask/sdk/worker/options"
)

// dialAsOtherUser opens a connection that the kernel attributes to another user.
func dialAsOtherUser(ctx context.Context, network, address string) (net.Conn, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	own, err := unix.SetfsuidRetUid(12345)
	if err != nil {
		return nil, err
	}

	c, err := new(net.Dialer).DialContext(ctx, network, address)
	_, back := unix.SetfsuidRetUid(own)
	return c, errors.Join(err, back)
}

func TestMetrics_OmitCustomOnesForOtherUsers(t *testing.T) {
	if os.Getuid() != 0 {
		t.Log("only root can connect as another user, so nothing is checked")
		return
	}

	const token = "a-token-that-is-long-enough-for-a-test"
	w, _ := newScheduler(t, tcpTransport(t)).start(Settings{
		StartOptions: options.StartOptions{Options: options.Options{DashboardAddress: "127.0.0.1:0", Security: security.Options{Token: token}}},
		Metrics:      func(context.Context) []usermetrics.Metric { return []usermetrics.Metric{{Name: "private_metric"}} },
	})

	other := &http.Transport{DialContext: dialAsOtherUser, DisableKeepAlives: true}
	for presented, want := range map[string]bool{"": false, token + "x": false, token: true, security.ReadOnlyToken(token): true} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprint("http://127.0.0.1:", w.dashboard.port, "/metrics"), nil)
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

		if text := string(body); err != nil || !strings.Contains(text, "dask_worker_threads") || strings.Contains(text, "private_metric") != want {
			t.Errorf("token %q: %v; want custom metrics: %v\n%s", presented, err, want, text)
		}
	}
}
