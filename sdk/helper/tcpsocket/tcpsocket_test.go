package tcpsocket

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/wait"
)

func TestDial_Redials(t *testing.T) {
	for name, tt := range map[string]struct{ outage, latency, want time.Duration }{
		"outage":    {outage: 19500 * time.Millisecond, want: 20 * time.Second},
		"slow link": {latency: 9 * time.Second, want: 9 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			_, err := Dial(WithRedial(t.Context()), func(ctx context.Context) (net.Conn, error) {
				delay := tt.latency
				if time.Since(start) < tt.outage {
					delay = time.Hour
				}
				c, _ := net.Pipe()
				return c, wait.Sleep(ctx, delay)
			})
			if took := time.Since(start); err != nil || took != tt.want {
				t.Errorf("%s: got %v after %v, want a connection after %v", name, err, took, tt.want)
			}
		})
	}
}

func TestWarn_LogsOncePerOption(t *testing.T) {
	var log strings.Builder
	defer hclog.SetDefault(hclog.Default())
	hclog.SetDefault(hclog.New(&hclog.LoggerOptions{Output: &log}))
	warned.Clear()

	Warn("SO_FINE", nil)
	Warn("SO_MISSING", errors.ErrUnsupported)
	Warn("SO_MISSING", errors.ErrUnsupported)
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "SO_MISSING") {
		t.Errorf("logged %q", got)
	}
}
