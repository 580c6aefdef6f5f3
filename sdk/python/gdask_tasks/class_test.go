//go:build python

// This test requires GDASK_PYTHON to point to a Python with Dask. See "make interop".

package gdasktasks_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
)

func TestMain(m *testing.M) { cluster.RunTests(m) }

var (
	errTooEarly = gdask.RegisterError("tooEarly", errors.New("too early"))

	inWorker = gdask.Func[string]("attempt", func(ctx context.Context, needed string) (string, error) {
		task, err := gdask.CurrentTask(ctx)
		if err == nil && task.Assigned["attempt"] != needed {
			err = errTooEarly
		}
		return os.Getenv("SET_BY_CLASS"), err
	})
	inProgram = gdask.FuncOf[string](gdask.PythonProgram("program.py", gdask.PythonOptions{Files: os.DirFS("testdata")}), "attempt")

	secede = gdask.Func[bool]("secede", func(ctx context.Context) (bool, error) {
		if err := gdask.Secede(ctx); err != nil {
			return false, err
		}
		return true, gdask.Rejoin(ctx)
	})

	block = gdask.Func[bool]("block", func(ctx context.Context) (bool, error) {
		<-ctx.Done()
		return false, ctx.Err()
	})
)

// The worker is limited to the go runtime, which must not switch its class off.
func TestPythonClass_RunsGoTasks(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PYTHONPATH", filepath.Dir(here))

	const class = "testdata.guard.Guard"
	directory := t.TempDir()
	options := cluster.LocalOptions{
		WorkerClass: class,
		Workers:     1,
		Threads:     1,
		Scheduler:   scheduler.Options{DashboardAddress: "none"},
		Plugins:     plugins.Settings{Classes: map[string]plugins.ClassSettings{class: {Config: map[string]any{"directory": directory}}}},
	}
	options.Worker.Runtimes = []string{"go"}

	c, err := gdask.NewClient(ctx, options)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if err := block.With(gdask.Options{Timeout: 50 * time.Millisecond}).Submit(c).Exception(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a task with a timeout failed with %v", err)
	}
	for _, test := range []struct {
		action, needed, text string
		is                   error
	}{
		{action: "run", needed: "1"},
		{action: "retry", needed: "2"},
		{action: "run", needed: "2", text: "too early"},
		{action: "deny", needed: "1", text: "go task attempt is not allowed", is: fs.ErrPermission},
		{action: "replace", needed: "1", text: "it must return the result of the same task's run method"},
	} {
		with := gdask.Options{Impure: true, Annotations: map[string]any{"action": test.action}}
		for _, f := range []*gdask.Future[string]{inWorker.With(with).Submit(c, test.needed), inProgram.With(with).Submit(c, test.needed)} {
			switch got, err := f.Result(ctx); {
			case test.text == "" && (err != nil || got == ""):
				t.Errorf("%+v: got %q, %v; want the variable that setup set", test, got, err)
			case test.text != "" && (err == nil || !strings.Contains(err.Error(), test.text) ||
				(test.is != nil && !errors.Is(err, test.is))):
				t.Errorf("%+v: got %q, %v", test, got, err)
			}
		}
	}
	if err := inWorker.Submit(c, "3").Exception(ctx); !errors.Is(err, errTooEarly) {
		t.Errorf("the function's own error became %v", err)
	}
	if _, err := secede.With(gdask.Options{Annotations: map[string]any{"action": "secede"}}).Submit(c).Result(ctx); err != nil {
		t.Errorf("a task that secedes failed with %v", err)
	}
	reserving := gdask.Options{Impure: true, Memory: 4096, Annotations: map[string]any{"action": "reserve"}}
	if _, err := inWorker.With(reserving).Submit(c, "1").Result(ctx); err != nil {
		t.Errorf("a task with a reservation failed with %v", err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"cancelled", "torn down"} {
		if _, err := os.Stat(filepath.Join(directory, name)); err != nil {
			t.Error(err)
		}
	}
}
