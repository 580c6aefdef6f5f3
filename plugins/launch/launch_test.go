//go:build unix

package launch

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
)

// testTimeout is the timeout for every wait in these tests.
var testTimeout = testprofile.Scale(30 * time.Second)

// spec returns a Spec that runs this test binary as a plugin in the given helper mode,
// and the buffer that it logs to.
func spec(t *testing.T, mode string) (Spec, *testoutput.Buffer) {
	t.Helper()

	dir, err := process.NewRunDir(shortDir(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dir.Close() })

	log := &testoutput.Buffer{}
	return Spec{
		Kind:   "worker",
		Name:   "helper",
		Dir:    dir,
		Env:    append(os.Environ(), helperEnv+"="+mode),
		Logger: hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: log}),
	}, log
}

// shortDir returns a private directory with a short path.
func shortDir(t *testing.T) string {
	t.Helper()

	dir, err := os.MkdirTemp("/tmp", "gl")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func start(t *testing.T, s Spec) *Process {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	p, err := Start(ctx, s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// startWorker starts a worker in a plugin, which triggers some of the helper modes.
func startWorker(ctx context.Context, p *Process) (*workerv1.StartResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	return workerv1.NewWorkerClient(p.Conn()).Start(ctx, &workerv1.StartRequest{Scheduler: "tcp://127.0.0.1:1"})
}

func startWorkerOrFail(t *testing.T, p *Process) *workerv1.StartResponse {
	t.Helper()
	r, err := startWorker(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// waitClosed waits until the channel is closed.
func waitClosed(t *testing.T, what string, ch <-chan struct{}) {
	t.Helper()
	select {
	case <-ch:
	case <-time.After(testTimeout):
		t.Fatalf("%s did not happen within %v", what, testTimeout)
	}
}

func healthy(ctx context.Context, p *Process, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := grpc_health_v1.NewHealthClient(p.Conn()).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: "plugin"})
	return err
}

func TestStart_WithAndWithoutTLS(t *testing.T) {
	for _, mtls := range []bool{false, true} {
		s, _ := spec(t, "plain")
		s.MTLS = mtls

		p := start(t, s)
		c := pluginv1.NewPluginClient(p.Conn())
		d, err := c.Describe(t.Context(), &pluginv1.DescribeRequest{})
		if err != nil || d.Name != "helper" || d.Version != "1.2.3" || len(d.Services) != 2 {
			t.Fatalf("mtls %v: described as %v, %v", mtls, d, err)
		}
		if err := healthy(t.Context(), p, testTimeout); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Shutdown(t.Context(), &pluginv1.ShutdownRequest{GraceMs: 1000}); err != nil {
			t.Fatal(err)
		}

		p.CloseLifeline()
		waitClosed(t, "the end after Shutdown", p.Done())
		if e := p.Exit(); e.Code != 0 || e.Signal != "" || e.MaxRSS == 0 {
			t.Fatalf("mtls %v: ended with %+v", mtls, e)
		}

		p.Close()
		if entries, _ := os.ReadDir(s.Dir.Path()); len(entries) != 0 {
			t.Fatalf("left %v behind", entries)
		}
	}
}

func TestStart_Errors(t *testing.T) {
	tests := []struct {
		mode   string
		change func(*Spec)
		reason process.Reason
		want   string
	}{
		{"notaplugin", nil, process.ReasonHandshake, "listening on :80"},
		{"notaplugin", nil, process.ReasonHandshake, "I am a web server"},
		{"notaplugin", nil, process.ReasonHandshake,
			"exited before the handshake (exit code 0); worker processes re-execute this program, so main must call cluster.Main"},
		{"crash", nil, process.ReasonHandshake, "boom at start"},
		{"silent", func(s *Spec) { s.StartTimeout = 300 * time.Millisecond }, process.ReasonTimeout, "no handshake (start-timeout is 300ms): process "},
		{"plain", func(s *Spec) { s.Path = "/nonexistent/plugin" }, process.ReasonSpawn, "no such file"},
		{"plain", func(s *Spec) { s.Kind = "comm" }, process.ReasonHandshake, `is a worker plugin, but gdask started it as a comm plugin`},
		{"plain", func(s *Spec) {
			s.Path, _ = os.Executable()
			s.Checksum = "sha256:" + strings.Repeat("0", 64)
		}, process.ReasonChecksum, "gdask plugin verify"},
	}

	for _, tt := range tests {
		s, _ := spec(t, tt.mode)
		if tt.change != nil {
			tt.change(&s)
		}

		p, err := Start(t.Context(), s)
		if err == nil {
			p.Close()
		}

		var se *process.StartError
		if !errors.As(err, &se) || se.Reason != tt.reason || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %s with %q", tt.mode, err, tt.reason, tt.want)
		}
	}
}

func TestStart_ToleratesSlowPlugin(t *testing.T) {
	s, _ := spec(t, "busy")
	s.StartTimeout = busyStartTimeout
	start(t, s).Close()
}

func TestStart_ContextDone(t *testing.T) {
	s, _ := spec(t, "silent")
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(50*time.Millisecond, cancel)
	_, err := Start(ctx, s)
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
}

func TestStart_ValidChecksum(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	s, _ := spec(t, "plain")
	s.Path = exe
	if s.Checksum, err = process.Checksum(exe); err != nil {
		t.Fatal(err)
	}

	p := start(t, s)
	if err := healthy(t.Context(), p, testTimeout); err != nil {
		t.Fatal(err)
	}
}

func TestCall_Panic(t *testing.T) {
	s, _ := spec(t, "panic")
	p := start(t, s)
	_, err := startWorker(t.Context(), p)
	if status.Code(err) != codes.Internal || !strings.Contains(err.Error(), "boom in start") {
		t.Fatalf("got %v", err)
	}
	if err := healthy(t.Context(), p, testTimeout); err != nil {
		t.Fatalf("the process did not survive: %v", err)
	}
}

func TestPlugin_ReportsExit(t *testing.T) {
	s, _ := spec(t, "exit")
	p := start(t, s)
	if _, err := startWorker(t.Context(), p); err == nil {
		t.Fatal("no error from a plugin that exits")
	}

	waitClosed(t, "the exit", p.Done())
	if e := p.Exit(); e.Code != 7 || e.Reason() != process.ReasonExit {
		t.Fatalf("ended with %+v", e)
	}
}
