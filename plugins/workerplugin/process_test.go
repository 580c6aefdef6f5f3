//go:build unix

package workerplugin

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
)

func TestMain(m *testing.M) {
	if fakeclass.Serve() {
		return
	}
	goleak.VerifyTestMain(m)
}

var _ supervise.Instance = (*Process)(nil)

// limit is the timeout for every wait in these tests.
var limit = testprofile.Scale(30 * time.Second)

// spec returns a Spec that runs this test binary as a plugin.
func spec(t *testing.T) launch.Spec {
	t.Helper()

	base, err := os.MkdirTemp("/tmp", "gw") // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}

	dir, err := process.NewRunDir(base)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		left, _ := os.ReadDir(dir.Path())
		if len(left) > 0 {
			t.Errorf("left %v behind", left)
		}
		_ = dir.Close()
		_ = os.RemoveAll(base)
	})

	return launch.Spec{
		Kind:   pluginhandshake.KindWorker,
		Name:   "mycustom",
		Env:    os.Environ(),
		Dir:    dir,
		Logger: hclog.NewNullLogger(),
	}
}

// startWorker launches and configures the plugin and starts a worker, as gdask does.
func startWorker(ctx context.Context, s launch.Spec, config map[string]any, logLevel string, o worker.StartOptions) (*Process, error) {
	p, err := launch.Start(ctx, s)
	if err != nil {
		return nil, err
	}

	b, err := json.Marshal(config)
	if err == nil {
		err = p.Configure(ctx, b, logLevel)
	}
	if err != nil {
		p.Close()
		return nil, err
	}

	w, err := StartWorker(ctx, p, o)
	if err != nil {
		p.Close()
	}
	return w, err
}

func try(t *testing.T, name string, config map[string]any) (*Process, error) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()

	s := spec(t)
	v, err := startWorker(ctx, s, config, "debug", worker.StartOptions{Scheduler: "tcp://127.0.0.1:1", Name: name})
	if err == nil {
		t.Cleanup(v.Close)
	}
	return v, err
}

func launched(t *testing.T, name string) *Process {
	t.Helper()
	v, err := try(t, name, map[string]any{"model": "x"})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func await(t *testing.T, what string, ch <-chan struct{}) {
	t.Helper()
	select {
	case <-ch:
	case <-time.After(limit):
		t.Fatalf("%s did not happen within %v", what, limit)
	}
}

func TestProcess_StartAndShutdown(t *testing.T) {
	v := launched(t, fakeclass.Plain)
	if want := "tcp://127.0.0.1:"; !strings.HasPrefix(v.Address(), want) || v.Pid() == 0 || v.Pid() == os.Getpid() {
		t.Errorf("worker %q in process %d", v.Address(), v.Pid())
	}

	select {
	case <-v.WorkDone():
		t.Error("ended already")
	default:
	}
	if err := v.Shutdown(t.Context(), limit, "bye"); err != nil {
		t.Error(err)
	}

	await(t, "the end of the process", v.Done())
	if e := v.Exit(); e.Code != 0 || e.Signal != "" {
		t.Errorf("ended with %+v", e)
	}

	await(t, "the end of the worker", v.WorkDone())
	if v.WorkErr() != nil {
		t.Error(v.WorkErr())
	}

	v.Close()
	v.Close()
}

func TestProcess_DetectsWorkerExit(t *testing.T) {
	for name, want := range map[string]error{fakeclass.ExitsCleanly: nil, fakeclass.Fails: fakeclass.ErrFailed} {
		v := launched(t, name)
		await(t, "the end of worker "+name, v.WorkDone())

		switch err := v.WorkErr(); {
		case want == nil && err != nil:
			t.Errorf("%s: %v", name, err)
		case want != nil && (err == nil || !strings.Contains(err.Error(), want.Error())):
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
		if err := v.Validate(t.Context(), nil); err != nil {
			t.Errorf("%s: the process does not answer any more: %v", name, err)
		}
	}
}

func TestStart_RejectionOrExit(t *testing.T) {
	for _, tt := range []struct {
		name   string
		config map[string]any
		reason process.Reason
		code   codes.Code
		exit   *process.Exit
		want   []string
	}{
		{fakeclass.Refuse, nil, process.ReasonStart, codes.FailedPrecondition, nil, []string{`plugin "mycustom"`, fakeclass.ErrRefused.Error()}},
		{fakeclass.Exit, nil, process.ReasonExit, codes.Unavailable, &process.Exit{Code: 7},
			[]string{"exited during startup (exit code 7)", "worker exit of mycustom starts"}},
		{fakeclass.Plain, map[string]any{"modell": "x"}, process.ReasonConfig, codes.InvalidArgument, nil, []string{"configure", `modell`, `did you mean "model"?`}},
		{fakeclass.Plain, map[string]any{"size": "big"}, process.ReasonConfig, codes.InvalidArgument, nil, []string{"configure", "size"}},
	} {
		_, err := try(t, tt.name, tt.config)
		var se *process.StartError
		if !errors.As(err, &se) || se.Reason != tt.reason || status.Code(errors.Unwrap(se)) != tt.code || se.Pid == 0 {
			t.Errorf("%s: got %#v: %v", tt.name, se, err)
			continue
		}
		if (se.Exit == nil) != (tt.exit == nil) || (tt.exit != nil && se.Exit.Code != tt.exit.Code) {
			t.Errorf("%s: the process ended with %v, want %v", tt.name, se.Exit, tt.exit)
		}

		for _, w := range tt.want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %q is missing in %v", tt.name, w, err)
			}
		}
		if strings.Contains(err.Error(), "rpc error") {
			t.Errorf("%s: users do not know gRPC: %v", tt.name, err)
		}
		if syscall.Kill(se.Pid, 0) == nil {
			t.Errorf("%s: process %d is still there", tt.name, se.Pid)
		}
	}
}

func TestStart_ContextDone(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()

	s := spec(t)
	s.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: writerFunc(func(line string) {
		if strings.Contains(line, "worker hang of mycustom starts") {
			cancel()
		}
	})})

	_, err := startWorker(ctx, s, nil, "debug", worker.StartOptions{Scheduler: "tcp://127.0.0.1:1", Name: fakeclass.Hang})
	var se *process.StartError
	if !errors.As(err, &se) || se.Reason != process.ReasonStart || status.Code(errors.Unwrap(se)) != codes.Canceled {
		t.Errorf("got %v", err)
	}
}

// writerFunc is a log writer that calls a function for each line.
type writerFunc func(line string)

func (f writerFunc) Write(p []byte) (int, error) {
	f(string(p))
	return len(p), nil
}

// The plugin does not send entries below the configured level.
func TestProcess_LogLevel(t *testing.T) {
	for _, level := range []string{"debug", "warn"} {
		var mu sync.Mutex
		var log strings.Builder
		s := spec(t)
		s.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: writerFunc(func(line string) {
			mu.Lock()
			defer mu.Unlock()
			log.WriteString(line)
		})})

		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()

		v, err := startWorker(ctx, s, nil, level, worker.StartOptions{Scheduler: "tcp://127.0.0.1:1", Name: fakeclass.Plain})
		if err != nil {
			t.Fatal(err)
		}

		v.Close() // Close drains the process's output

		mu.Lock()
		got := log.String()
		mu.Unlock()

		if !strings.Contains(got, "[WARN]  worker starts with a warning: name=plain") {
			t.Errorf("%s: the warning is missing in %s", level, got)
		}
		if detail := strings.Contains(got, "[DEBUG] worker starts in detail"); detail != (level == "debug") {
			t.Errorf("%s: details are logged: %v in %s", level, detail, got)
		}
	}
}

func TestProcess_FrozenCallsHonorContext(t *testing.T) {
	v := launched(t, fakeclass.Plain)
	v.Signal(unix.SIGSTOP)

	var stopped unix.WaitStatus
	if _, err := unix.Wait4(v.Pid(), &stopped, unix.WUNTRACED, nil); err != nil || !stopped.Stopped() {
		t.Fatalf("process %d is not stopped: %v", v.Pid(), err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()

	if err := v.Shutdown(ctx, time.Minute, "bye"); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("shutdown: %v", err)
	}

	v.Close()
	await(t, "the end", v.Done())
	if e := v.Exit(); e.Signal != "killed" {
		t.Errorf("ended with %+v", e)
	}

	select {
	case <-v.WorkDone():
		t.Error("a killed process is said to have finished its work")
	default:
	}
}
