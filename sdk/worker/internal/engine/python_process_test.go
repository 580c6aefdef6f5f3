package engine

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

// onDemand returns settings whose Python process starts when it is needed, and the number
// of attempts to start it. If broken is not nil, they fail with that error.
func onDemand(broken error) (Settings, *atomic.Int32) {
	s := withPython()
	starts := new(atomic.Int32)
	command := s.Python.Command
	s.NThreads = 2
	s.Python.Required = false

	s.Python.Command = func(ctx context.Context, dir string, env []string) (string, []string, error) {
		starts.Add(1)
		if broken != nil {
			return "", nil, broken
		}
		return command(ctx, dir, env)
	}
	return s, starts
}

func pythonTask(key string) *wire.ComputeTask {
	task := compute(key)
	task.Runtime = ""
	task.RunSpec = wire.StringOpaque(key)
	return task
}

// lastRuntimeUpdate returns a field of the latest worker_runtime request, if there is one.
func lastRuntimeUpdate(s scheduler, name string) (field wire.Opaque, found bool) {
	s.Configure(func() {
		for _, update := range s.RuntimeUpdates {
			field, found = update.Field(name)
		}
	})
	return field, found
}

func TestPython_StartsOnceOnDemand(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	settings, starts := onDemand(nil)
	w, session := s.start(settings)
	if m := session.Registration; !m.Python || !slices.Equal(m.Runtimes, []string{"go", "python"}) {
		t.Errorf("registered with runtimes %q and python %v", m.Runtimes, m.Python)
	}

	for _, op := range []string{"identity", "versions", "ping", "keys", "dump_state"} {
		mustRequest(t, w, op, nil)
	}

	session.Send(&wire.RemoveWorker{Worker: "tcp://127.0.0.1:1"}, &wire.UnknownMsg{Name: "shuffle-fail"}, compute("go"))
	waitFailed(t, session, "go")
	if n := starts.Load(); n != 0 {
		t.Fatalf("Python was started %d times before anything needed it", n)
	}

	session.Send(pythonTask("a"), pythonTask("b"))
	for range 2 {
		fakescheduler.Receive[*wire.TaskFinished](session)
	}
	if _, reported := lastRuntimeUpdate(s, "versions"); !reported || starts.Load() != 1 {
		t.Errorf("Python was started %d times; versions reported: %v", starts.Load(), reported)
	}
}

func TestPython_WithdrawnOnStartFailure(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	settings, starts := onDemand(errors.New("no interpreter"))
	w, session := s.start(settings)

	session.Send(pythonTask("a"))
	if m := fakescheduler.Receive[*wire.Reschedule](session); m.Key != wire.StrKey("a") || m.Death != nil {
		t.Errorf("got %+v, want the task to be rescheduled without blame", m)
	}
	if reason, _ := lastRuntimeUpdate(s, "error"); !strings.Contains(reason.Text(), "no interpreter") {
		t.Errorf("the scheduler was told %q", reason.Text())
	}
	if _, err := request(t, w, "run", map[string]any{"function": []byte("pickled")}); err == nil ||
		!strings.Contains(err.Error(), "no interpreter") {
		t.Errorf("a Python request returned %v", err)
	}

	s.CloseConns()
	if m := s.NextSession().Registration; m.Python || !slices.Equal(m.Runtimes, []string{"go"}) || starts.Load() != 1 {
		t.Errorf("registered again with runtimes %q and python %v, after %d starts", m.Runtimes, m.Python, starts.Load())
	}
}

func TestPython_RequiredButMissing(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	settings, _ := onDemand(errors.New("no interpreter"))
	settings.StartOptions = startOptions(s.Address, t.TempDir())
	settings.Transports = s.set
	settings.Python.Required = true
	if _, err := Start(t.Context(), settings); err == nil || !strings.Contains(err.Error(), "no interpreter") {
		t.Errorf("got %v", err)
	}
}

// Python forwards its own log entries, but not those of Go functions on the same worker.
func TestPython_KeepsForwardingGoLogs(t *testing.T) {
	settings, _ := onDemand(nil)
	w, session := newScheduler(t, tcpTransport(t)).start(settings)
	w.plugins.forwardLogs(forwardPlugin+rootLogger, true)
	mustRequest(t, w, "plugin-add", map[string]any{"name": forwardPlugin + rootLogger, "plugin": []byte("pickled")})
	w.logs.Relay().Warn("from Python")
	w.logs.Warn("from Go")

	session.WaitFor("the Go entry", func(m wire.Msg) bool {
		event, ok := m.(*wire.LogEvent)
		if !ok {
			return false
		}

		text, _ := event.Msg.Field("msg")
		if text.Text() == "from Python" {
			t.Error("an entry of the Python process was forwarded twice")
		}
		return text.Text() == "from Go"
	})
}

func TestPython_WorkerEnvironmentWins(t *testing.T) {
	t.Setenv("SET_BY_CLASS", "class")
	w := &Worker{}
	w.settings.Environment = map[string]string{"SET_BY_CLASS": "user", "SET_BY_USER": "user"}
	env := w.taskEnvironment()
	if !slices.Contains(env, "SET_BY_CLASS=class") || slices.Contains(env, "SET_BY_CLASS=user") ||
		!slices.Contains(env, "SET_BY_USER=user") {
		t.Errorf("got %q", env)
	}
}
