package hook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server is a Host that only logs.
type server struct{ log hclog.Logger }

func (s server) Address() string      { return "tcp://h:1" }
func (s server) Logger() hclog.Logger { return s.log }

func newServer() (server, *bytes.Buffer) {
	var b bytes.Buffer
	return server{hclog.New(&hclog.LoggerOptions{Output: &b, Level: hclog.Info})}, &b
}

func TestGuard_ErrorsPanicsAndTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := errors.New("on purpose")
		if err := Guard(t.Context(), "it", func(context.Context) error { return failed }); !errors.Is(err, failed) ||
			err.Error() != "it: on purpose" {
			t.Errorf("an error: %v", err)
		}

		err := Guard(t.Context(), "it", func(context.Context) error { panic("boom") })
		if p, ok := errors.AsType[*task.PanicError](err); !ok || p.Value != "boom" {
			t.Errorf("a panic: %v", err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		release := make(chan struct{})
		err = Guard(ctx, "it", func(context.Context) error {
			<-release
			return nil
		})
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "it did not return in time") {
			t.Errorf("a hang: %v", err)
		}
		close(release)
	})
}

func TestPreload_LogsFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, log := newServer()
		reg := task.NewRegistry()
		hang := make(chan struct{})
		for name, f := range map[string]any{
			"hangs": func() { <-hang },
			"bad":   func() error { return errors.New("no luck") },
			"odd":   func(int) {},
			"good": func(ctx context.Context, phase string) error {
				HostFrom[server](ctx).Logger().Info("good", "phase", phase)
				return nil
			},
		} {
			if err := reg.Register(name, f); err != nil {
				t.Fatal(err)
			}
		}

		p := Preload{Names: []string{"hangs", "bad", "odd", "no-such-thing", "good"}, Limit: time.Minute}
		p.Setup(t.Context(), "worker", s, reg)
		close(hang)

		for _, want := range []string{
			"preload hangs: setup did not return in time", "no luck", "invalid preload signature", "neither a registered function nor an executable", "phase=setup",
		} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("%q is not in the log:\n%s", want, log)
			}
		}
	})
}

// When the Python package is installed, Dask's configuration lists this preload for all workers.
func TestPreload_IgnoresPythonTokenModule(t *testing.T) {
	s, log := newServer()
	p := Preload{Names: []string{"gdask_token"}}
	if err := p.Check(nil); err != nil {
		t.Error(err)
	}

	p.Setup(t.Context(), "worker", s, nil)
	p.Teardown("worker", s, nil)
	if log.String() != "" {
		t.Errorf("the log has:\n%s", log)
	}
}

func TestBlocked_PythonValueError(t *testing.T) {
	if err := Blocked("run", "Worker", nil); err != nil {
		t.Error(err)
	}

	err := Blocked("run", "Worker", []string{"x", "run"})
	p, ok := err.(wire.Pickler)
	if !ok || !strings.HasPrefix(string(p.Pickle()), "cbuiltins\nValueError\n(VThe 'run' handler has been explicitly disallowed in Worker") {
		t.Errorf("got %v", err)
	}
}

func TestDecodePlugins_InvalidValues(t *testing.T) {
	if names, _, err := DecodePlugins(wire.Opaque{}); err != nil || names != nil {
		t.Errorf("nil: %v, %v", names, err)
	}
	if _, _, err := DecodePlugins(wire.StringOpaque("x")); err == nil {
		t.Error("a text is no map")
	}

	o, err := wire.OpaqueOf(map[string]any{"p": 3})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := DecodePlugins(o); err == nil {
		t.Error("a number is no call")
	}
}

// Guard must not wait forever for a result that never arrives.
func TestGuard_Goexit(t *testing.T) {
	err := Guard(context.Background(), "plugin p: setup", func(context.Context) error {
		runtime.Goexit()
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "plugin p: setup: runtime.Goexit was called") {
		t.Errorf("got %v", err)
	}
}

// A preload may produce unlimited output.
func TestPreload_KeepsOutputTail(t *testing.T) {
	var few tail
	_, _ = few.Write([]byte("no end"))
	if got := few.text(); got != "no end" {
		t.Errorf("got %q", got)
	}

	var many tail
	for i := range 100_000 {
		if n, err := fmt.Fprintln(&many, "line", i); n == 0 || err != nil {
			t.Fatal(n, err)
		}
	}

	got := many.text()
	if cap(many.last) > 4*maxOutput || len(got) < maxOutput/2 || !strings.HasPrefix(got, "line ") ||
		!strings.HasSuffix(got, "line 99999\n") {
		t.Errorf("%d bytes in %d: %.20q", len(got), cap(many.last), got)
	}
}

func TestUnknownFunction_SchedulerAndNanny(t *testing.T) {
	type (
		scheduler struct{ Scheduler }
		nanny     struct{ Nanny }
		worker    struct{ Worker }
	)

	reg := task.NewRegistry()
	call := &task.Call{Name: "f"}
	for want, h := range map[string]Host{
		"this scheduler's program": scheduler{},
		"this nanny's program":     nanny{},
		"register it":              worker{},
	} {
		if _, err := callFunction(WithHost(t.Context(), h), reg, call); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%T: error %v, want %q in it", h, err, want)
		}
	}

	if err := reg.Register("f", func() error { return errors.New("its own error") }); err != nil {
		t.Fatal(err)
	}

	call.Sig = reg.Lookup("f").Sig()
	if _, err := callFunction(WithHost(t.Context(), scheduler{}), reg, call); err == nil || err.Error() != "its own error" {
		t.Errorf("a known function: %v", err)
	}
}
