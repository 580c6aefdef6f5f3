package engine

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

// fakeVersionEnv sets the Python version that the fake process reports.
const fakeVersionEnv = "FAKE_PYTHON_VERSION"

// withEnvironments returns settings for a worker with Python 3.11, and the number of environments
// that it holds. The environment "foreign" cannot be opened, "crashing" has an interpreter that
// exits, and "newer" needs Python 3.12.
func withEnvironments(ownEnvironmentErr error) (Settings, *atomic.Int32) {
	s, _ := onDemand(ownEnvironmentErr)
	s.Environment = map[string]string{fakeVersionEnv: "3.11.7"}
	held := new(atomic.Int32)

	s.Python.OpenEnvironment = func(_ context.Context, _ *delivery.Fetcher, id string, _ []string) (*SentEnvironment, error) {
		sent := &SentEnvironment{
			Version:   "3.11",
			Command:   withPython().Python.Command,
			Variables: func(env []string) []string { return env },
			Close:     func() error { held.Add(-1); return nil },
		}

		switch id {
		case "foreign":
			return nil, errors.New("built for another platform")
		case "crashing":
			sent.Command = func(context.Context, string, []string) (string, []string, error) {
				return "/bin/sh", []string{"-c", "echo no dask >&2; exit 1"}, nil
			}
		case "newer":
			sent.Version = "3.12"
		}

		held.Add(1)
		return sent, nil
	}
	return s, held
}

func taskOf(key, program string) *wire.ComputeTask {
	task := pythonTask(key)
	task.Runtime = exec.RuntimePython
	task.Program = program
	return task
}

func expectReturned(t *testing.T, session *fakescheduler.Session, key, program string) {
	t.Helper()

	session.Send(taskOf(key, program))
	if m := fakescheduler.Receive[*wire.Reschedule](session); m.Key != wire.StrKey(key) || m.Death != nil {
		t.Fatalf("got %+v, want task %s of %q to be rescheduled without blame", m, key, program)
	}
}

func expectReport(t *testing.T, s scheduler, name, want string) {
	t.Helper()
	if got, _ := lastRuntimeUpdate(s, name); !strings.Contains(got.Text(), want) {
		t.Errorf("the scheduler was told %s=%q, want %q", name, got.Text(), want)
	}
}

func TestBinding_FirstTaskDecides(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	settings, held := withEnvironments(nil)

	var served atomic.Value
	settings.Execute = func(ctx context.Context, r *exec.Run) (any, error) {
		served.Store(r.Program())
		return r.Invoke(ctx)
	}

	w, session := s.start(settings)
	if m := session.Registration; !m.Environments || m.Binding != "" {
		t.Errorf("registered with environments %t and binding %q", m.Environments, m.Binding)
	}

	for _, key := range []string{"starts the process", "finds it running"} {
		session.Send(taskOf(key, "python:3.11:a"))
		waitFinished(t, session, key)
		if served.Load() != "a" {
			t.Errorf("the program of the task that %s is %q", key, served.Load())
		}
	}

	for _, program := range []string{"python:3.11:b", "python:3.11", ""} {
		expectReturned(t, session, "of "+program, program)
		expectReport(t, s, "binding", "a")
	}

	s.CloseConns()
	if m := s.NextSession().Registration; m.Binding != "a" {
		t.Errorf("registered again with binding %q", m.Binding)
	}

	if err := w.Stop(t.Context(), "test"); err != nil || held.Load() != 0 {
		t.Errorf("stopped with %v, holding %d environments", err, held.Load())
	}
}

func TestBinding_OtherPythonVersion(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	settings, _ := withEnvironments(nil)
	settings.Environment[interpreter.BaseEnv] = "base"
	settings.Execute = func(ctx context.Context, r *exec.Run) (any, error) {
		if r.Program() != "base" {
			t.Errorf("the program of a task in the cluster's environment is %q", r.Program())
		}
		return r.Invoke(ctx)
	}
	_, session := s.start(settings)

	expectReturned(t, session, "before the start", "python:3.12")
	expectReturned(t, session, "after it", "python:3.12")
	if versions, _ := lastRuntimeUpdate(s, "versions"); minorVersion(versions) != "3.11" {
		t.Errorf("the scheduler was told the version %q", minorVersion(versions))
	}

	session.Send(taskOf("same", "python:3.11"))
	waitFinished(t, session, "same")
}

func TestBinding_FailedStartLeavesWorkerFree(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	settings, held := withEnvironments(errors.New("no interpreter"))
	_, session := s.start(settings)

	expectReturned(t, session, "own", "python:3.11")
	expectReport(t, s, "error", "no interpreter")

	for id, reason := range map[string]string{"foreign": "another platform", "crashing": "no dask", "newer": "Python 3.12"} {
		expectReturned(t, session, id, "python:3.11:"+id)
		expectReport(t, s, "refused", id)
		expectReport(t, s, "reason", reason)
	}

	session.Send(taskOf("good", "python:3.11:a"))
	waitFinished(t, session, "good")
	if held.Load() != 1 {
		t.Errorf("holding %d environments", held.Load())
	}
}

func TestBinding_SuccessorFallsBackToOwn(t *testing.T) {
	for binding, want := range map[string][2]string{"a": {"a", ""}, "crashing": {wire.OwnEnvironment, "crashing"}} {
		t.Run(binding, func(t *testing.T) {
			settings, _ := withEnvironments(nil)
			settings.Python.Required = true
			settings.Environment[BindingEnv] = binding

			_, session := newScheduler(t, tcpTransport(t)).start(settings)
			if m := session.Registration; [2]string{m.Binding, m.Refused} != want {
				t.Errorf("registered with binding %q, refusing %q: %s", m.Binding, m.Refused, m.Refusal)
			}
		})
	}
}

func TestSwitch_AsksNannyOnlyForUsableEnvironment(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	asked := make(chan string, 3)
	nanny := fakescheduler.Serve(t, s.set, "tcp://127.0.0.1:0", func(_ *wire.Conn, in wire.Incoming) any {
		binding, _ := in.Msgs[0].(*wire.UnknownMsg).Map.Field("binding")
		asked <- binding.Text()
		return wire.FailureOf(errors.New("a result cannot be pickled"))
	})

	settings, held := withEnvironments(nil)
	settings.Nanny = nanny.Address
	w, session := s.start(settings)
	session.Send(taskOf("x", "python:3.11"))
	waitFinished(t, session, "x")

	for _, id := range []string{"foreign", "newer"} {
		if _, refused := errors.AsType[*refusalError](w.python.switchTo(t.Context(), id)); !refused {
			t.Errorf("environment %s was not refused", id)
		}
	}

	err := w.python.switchTo(t.Context(), "b")
	if got := <-asked; got != "b" || err == nil || !strings.Contains(err.Error(), "pickled") || held.Load() != 0 {
		t.Errorf("asked for %q and got %v, holding %d environments", got, err, held.Load())
	}

	session.Send(&wire.SwitchEnvironment{Binding: wire.OwnEnvironment})
	if got := <-asked; got != wire.OwnEnvironment {
		t.Errorf("asked for %q", got)
	}
}

func TestDownload_ReportsOutcome(t *testing.T) {
	s := newScheduler(t, tcpTransport(t))
	settings, held := withEnvironments(nil)
	_, session := s.start(settings)

	for id, field := range map[string]string{"b": "downloaded", "foreign": "refused"} {
		session.Send(&wire.DownloadEnvironment{ID: id})
		testprofile.Eventually(t, "the worker reports "+field, func() bool {
			reported, _ := lastRuntimeUpdate(s, field)
			return reported.Text() == id
		})
	}
	if n := held.Load(); n != 0 {
		t.Errorf("it holds %d environments", n)
	}
}
