package graphplugin

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/pickle"
	graphv1 "github.com/gdask/gdask/sdk/proto/gdask/graph/v1"
	"github.com/gdask/gdask/sdk/wire"
)

// fakeScheduler is the plugin side of the call stream. The op selects its behavior.
type fakeScheduler struct {
	graphv1.UnimplementedSchedulerServer
	blocked chan struct{} // closed once it stops responding to calls

	mu      sync.Mutex
	plugins []string
}

func (f *fakeScheduler) Connect(s graphv1.Scheduler_ConnectServer) error {
	var started partsByCall
	for {
		m, err := s.Recv()
		if err != nil {
			return nil // the client closed the stream
		}

		m, err = started.add(m)
		if m == nil {
			if err != nil {
				return err
			}
			continue
		}

		call, err := wire.DecodeFrames(m.Frames)
		if err != nil {
			return err
		}

		response := f.response(s, call)
		select {
		case <-f.blocked:
			continue
		default:
		}

		frames, err := wire.EncodeAnswer(response)
		if err != nil {
			return err
		}

		for part, rest := range cut(frames) {
			if err := s.Send(&graphv1.SchedulerMessage{Call: m.Call, Answer: true, Frames: part, Rest: rest}); err != nil {
				return err
			}
		}
	}
}

func (f *fakeScheduler) response(s graphv1.Scheduler_ConnectServer, call wire.Opaque) any {
	op, _ := call.Field("op")
	value, _ := call.Field("value")
	switch op.Text() {
	case "echo":
		return value
	case "raise":
		return &wire.Failure{
			Status:        "uncaught-error",
			ExceptionText: "KeyError: 'x'",
			Exception:     wire.BytesOpaque(pickle.Error("KeyError", "x")),
		}
	case "die":
		os.Exit(7)
	case "block":
		close(f.blocked)
	case "ask": // call the scheduler before responding
		frames, err := wire.EncodeAnswer(map[string]any{"op": "question"})
		if err == nil {
			err = s.Send(&graphv1.SchedulerMessage{Call: 1, Frames: frames})
		}
		if err != nil {
			return err.Error()
		}

		m, err := s.Recv()
		if err != nil || !m.Answer || m.Call != 1 {
			return "no answer"
		}

		o, err := wire.DecodeFrames(m.Frames)
		if err != nil {
			return err.Error()
		}
		return o
	case "register_scheduler_plugin":
		name, _ := call.Field("name")
		if strings.HasPrefix(name.Text(), "deadly") && os.Getenv("TEST_DEADLY") != "" {
			os.Exit(7)
		}

		f.mu.Lock()
		defer f.mu.Unlock()

		known := slices.Contains(f.plugins, name.Text())
		f.plugins = append(f.plugins, name.Text())
		return known // behave like an idempotent plugin
	case "plugins":
		f.mu.Lock()
		defer f.mu.Unlock()
		return strings.Join(f.plugins, " ")
	}

	return nil
}

func message(t *testing.T, op string, fields ...any) wire.Msg {
	t.Helper()
	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestCall_Bidirectional(t *testing.T) {
	r, _ := newReader(t, Settings{})
	r.SetScheduler(func(_ context.Context, call wire.Opaque) any {
		op, _ := call.Field("op")
		return "the answer to the " + op.Text()
	})

	sent := wire.Opaque{Raw: pickledPlaceholder(), Frames: [][]byte{[]byte("\x81\xaenum-sub-frames\x01"), []byte("large")}}
	got, err := r.Call(t.Context(), message(t, "echo", "value", sent))
	if err != nil || len(got.Frames) != 2 || string(got.Frames[1]) != "large" {
		t.Errorf("the process answered %+v, %v", got, err)
	}
	if got, err := r.Call(t.Context(), message(t, "ask")); err != nil || got.Text() != "the answer to the question" {
		t.Errorf("the scheduler answered %q, %v", got.Text(), err)
	}

	var raised *wire.RemoteError
	if _, err := r.Call(t.Context(), message(t, "raise")); !errors.As(err, &raised) || raised.ExceptionText != "KeyError: 'x'" {
		t.Errorf("an exception is %v", err)
	}

	large := strings.Repeat("0123456789", partBytes/4)
	if got, err := r.Call(t.Context(), message(t, "echo", "value", large)); err != nil || got.Text() != large {
		t.Errorf("a large message came back with %d of %d bytes, %v", len(got.Raw), len(large), err)
	}
}

func TestCall_ReportsProcessExit(t *testing.T) {
	r, starts := newReader(t, Settings{})
	if _, err := r.Call(t.Context(), message(t, "die")); err == nil || !strings.Contains(err.Error(), "7") {
		t.Errorf("the error does not name the exit code: %v", err)
	}
	if got, err := r.Call(t.Context(), message(t, "echo", "value", "again")); err != nil || got.Text() != "again" ||
		starts() != 2 {
		t.Errorf("the next process: %q, %v", got.Text(), err)
	}
}

// Code that blocks the process is not killed while a caller is waiting for it.
func TestCall_KillsAbandonedCode(t *testing.T) {
	r, starts := newReader(t, Settings{BlockedTimeout: 50 * time.Millisecond})
	ctx, leave := context.WithCancel(t.Context())
	defer leave()

	if _, err := r.Call(ctx, message(t, "echo")); err != nil {
		t.Fatal(err)
	}

	p := r.current
	failed := make(chan error)
	go func() {
		_, err := r.Call(ctx, message(t, "block"))
		failed <- err
	}()

	leave()
	if err := <-failed; !errors.Is(err, context.Canceled) {
		t.Errorf("the caller got %v", err)
	}
	if _, err := r.Call(t.Context(), message(t, "block")); err == nil { // in case the first call never arrived
		t.Error("blocked code has answered")
	}

	<-p.Done()
	if _, err := r.Call(t.Context(), message(t, "echo")); err != nil || starts() != 2 {
		t.Errorf("the next process: %v", err)
	}
}

func TestPlugins_RestoredInNewProcess(t *testing.T) {
	r, starts := newReader(t, Settings{})
	started := make(chan struct{}, 10)
	script := r.settings.Script
	r.settings.Script = func(ctx context.Context, dir string, env []string) (string, []string, error) {
		path, args, err := script(ctx, dir, env)
		if starts() > 1 {
			path, args = "/usr/bin/env", []string{"TEST_DEADLY=1", path}
		}
		started <- struct{}{}
		return path, args, err
	}

	for _, name := range []string{"first", "removed", "deadly", "last", "first"} { // the second "first" is ignored
		if err := r.StartPlugin(t.Context(), name, message(t, "register_scheduler_plugin", "name", name)); err != nil {
			t.Fatal(err)
		}
	}

	r.ForgetPlugin("removed")
	<-started
	if _, err := r.Call(t.Context(), message(t, "die")); err == nil {
		t.Error("the process has not died")
	}

	<-started // restarted to restore the plugins
	got, err := r.Call(t.Context(), message(t, "plugins"))
	if err != nil || got.Text() != "first last" {
		t.Errorf("the new process has the plugins %q, %v", got.Text(), err)
	}
}

func TestPlugins_DeferredUntilStart(t *testing.T) {
	r, starts := newReader(t, Settings{})
	for _, c := range []struct {
		name, want string
		starts     int
	}{{"early", "early", 0}, {"late", "early late", 1}} {
		if err := r.DeferPlugin(t.Context(), c.name, message(t, "register_scheduler_plugin", "name", c.name)); err != nil || starts() != c.starts {
			t.Fatalf("plugin %s: %d processes started, want %d; error %v", c.name, starts(), c.starts, err)
		}
		if got, err := r.Call(t.Context(), message(t, "plugins")); err != nil || got.Text() != c.want {
			t.Errorf("the process has the plugins %q, want %q; error %v", got.Text(), c.want, err)
		}
	}
}

func TestPlugins_MemoryLimit(t *testing.T) {
	r, starts := newReader(t, Settings{})
	r.plugins = []storedPlugin{{"other", [][]byte{make([]byte, maxPluginBytes-1000)}}, {"same", [][]byte{make([]byte, 900)}}}

	for name, fits := range map[string]bool{"new": false, "same": true} {
		err := r.checkPluginSize(&storedPlugin{name, [][]byte{make([]byte, 500)}})
		if (err == nil) != fits || (!fits && !strings.Contains(err.Error(), "install the files")) {
			t.Errorf("plugin %s: %v", name, err)
		}
	}
	if starts() != 0 {
		t.Error("a process was started for a plugin that does not fit")
	}
}
