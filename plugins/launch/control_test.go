//go:build unix

package launch

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
)

func TestConfigure_Panic(t *testing.T) {
	s, log := spec(t, "configure-panic")
	_, err := StartConfigured(t.Context(), s)
	if err == nil || !strings.Contains(err.Error(), "panic: boom in configure (") ||
		!strings.Contains(err.Error(), "main_test.go:") || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v", err)
	}
	if text := log.String(); !strings.Contains(text, "[DEBUG]") || !strings.Contains(text, "runtime/debug.Stack") {
		t.Errorf("the log has no stack: %s", text)
	}
}

func TestConfigure_Timeout(t *testing.T) {
	s, _ := spec(t, "configure-hang")
	s.Path, _ = os.Executable()
	gate := testgate.New(t)
	s.Env = append(s.Env, gateEnv+"="+gate.Address())

	p := start(t, s)
	ctx, expire := context.WithCancelCause(t.Context())
	defer expire(nil)

	configured := make(chan error, 1)
	go func() { configured <- p.Configure(ctx, nil, "info") }()
	gate.Await(t)
	expire(context.DeadlineExceeded)

	err := <-configured
	if failed, ok := errors.AsType[*process.StartError](err); !ok || failed.Reason != process.ReasonConfig ||
		!strings.Contains(err.Error(), "did not accept its configuration in time; the function") {
		t.Errorf("got %v", err)
	}
}

// The plugin also enforces the call's deadline, and its error can arrive before the
// caller's context expires. The gRPC status code depends on the timing.
func TestCall_PluginSideDeadline(t *testing.T) {
	s, _ := spec(t, "configure-hang")
	s.Path, _ = os.Executable()

	p := start(t, s)
	for _, code := range []codes.Code{codes.Canceled, codes.DeadlineExceeded} {
		ctx, cancel := context.WithTimeout(t.Context(), deadlineSkew/10)
		err := p.StartFailed(ctx, process.ReasonConfig,
			status.Error(code, "stream terminated by RST_STREAM with error code: CANCEL"))
		cancel()
		if !strings.Contains(err.Error(), "did not accept its configuration in time; the function") {
			t.Errorf("%v: got %v", code, err)
		}
	}
}

func TestCall_TimeoutMessage(t *testing.T) {
	late := context.DeadlineExceeded.Error()
	silent := "process 7 has done nothing for 1m0s"
	for _, c := range []struct {
		refused    process.Reason
		seen, want string
	}{
		{process.ReasonStart, late, "worker did not start in time; worker class setup may be too slow"},
		{process.ReasonStart, silent, silent},
		{process.ReasonConfig, silent, "did not accept its configuration in time: " + silent + "; the function"},
		{process.ReasonHandshake, late, "did not identify itself in time; it may not be"},
	} {
		if got := timeoutMessage(c.refused, c.seen); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s, %s: %s", c.refused, c.seen, got)
		}
	}
}
