package scheduler

import (
	"context"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// after returns the options of a scheduler that succeeds s, using the given state directory.
func after(s *Scheduler, directory string) func(*Options) {
	address := s.Address()
	return func(o *Options) { o.Listen, o.StateDirectory = []string{address}, directory }
}

func withState(t *testing.T) (s *Scheduler, directory string) {
	t.Helper()
	directory = t.TempDir()
	return start(t, func(o *Options) { o.StateDirectory = directory }), directory
}

func suspend(t *testing.T, s *Scheduler) {
	t.Helper()
	if err := s.Suspend(t.Context(), time.Minute); err != nil {
		t.Fatal(err)
	}
}

func wantResponse(t *testing.T, s *Scheduler, want any, op string, fields ...any) {
	t.Helper()
	if got := mustRequest(t, s, op, fields...); !reflect.DeepEqual(got, want) {
		t.Errorf("%s = %#v, want %#v", op, got, want)
	}
}

func TestRecover_AcknowledgedRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, directory := withState(t)
		newClient(t, s, "survivor") // plugins apply only if their session has one
		for _, name := range []string{"kept", "deleted"} {
			mustRequest(t, s, "publish_put", "name", name, "keys", keysOf(), "data", 1)
			mustRequest(t, s, "register_worker_plugin", "name", name, hook.PluginField, []byte("call"), hook.ProgramField, "id")
		}
		mustRequest(t, s, "publish_delete", "name", "deleted")
		mustRequest(t, s, "unregister_worker_plugin", "name", "deleted", "gdask", true)
		mustRequest(t, s, "set_metadata", "keys", keysOf("a", "replaced"), "value", "x")
		mustRequest(t, s, "set_metadata", "keys", keysOf("a"), "value", message.OrderedMap{{"b", "old"}, {"c", "kept"}})
		mustRequest(t, s, "set_metadata", "keys", keysOf("a", "b"), "value", "new")

		next := after(s, directory)
		losePower(t, s)
		s = start(t, next)
		newClient(t, s, "survivor")
		wantResponse(t, s, []any{"kept"}, "publish_list")
		wantResponse(t, s, map[string]any{"b": "new", "c": "kept"}, "get_metadata", "keys", keysOf("a"))
		_, reply := register(t, s, &wire.RegisterWorker{Address: "tcp://127.0.0.1:1", NThreads: 1, Runtimes: []string{"go"}})
		if got := reply["gdask_plugin_programs"]; !reflect.DeepEqual(got, map[string]any{"kept": "id"}) {
			t.Errorf("a new worker gets the plugins %v", got)
		}
		if log := strings.Join(s.Logs(), "\n"); !strings.Contains(log, "crashed or was killed") {
			t.Errorf("the log does not mention the crash:\n%s", log)
		}
	})
}

func TestRecover_FailedStartKeepsState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, directory := withState(t)
		mustRequest(t, s, "publish_put", "name", "d", "keys", keysOf(), "data", 1)
		next := after(s, directory)
		suspend(t, s)

		o := testOptions(t)
		next(&o)
		o.DashboardAddress = "127.0.0.1:not-a-port"
		failing := newScheduler(t, o)
		if err := failing.Start(t.Context()); err == nil {
			t.Fatal("the scheduler started")
		}
		wantResponse(t, start(t, next), []any{"d"}, "publish_list")
	})
}

func TestRecover_WaitsForPreviousScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		useDisk(t)
		s, directory := withState(t)
		next := after(s, directory)
		suspend(t, s)
		s = start(t, next) // now with a fixed port, like its successor
		mustRequest(t, s, "publish_put", "name", "d", "keys", keysOf(), "data", 1)
		suspended := make(chan error, 1)
		go func() { suspended <- s.Suspend(context.WithoutCancel(t.Context()), time.Minute) }()

		wantResponse(t, start(t, next), []any{"d"}, "publish_list")
		if err := <-suspended; err != nil {
			t.Error(err)
		}
	})
}

func TestClose_DeletesState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		useDisk(t)
		s, directory := withState(t)
		mustRequest(t, s, "publish_put", "name", "d", "keys", keysOf(), "data", 1)

		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if left, err := filepath.Glob(filepath.Join(directory, "*", "*")); err != nil || len(left) > 0 {
			t.Errorf("files left: %v, %v", left, err)
		}
	})
}
