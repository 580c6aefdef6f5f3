//go:build unix

package plugins

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/clusterplugin"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/testing/testsignals"
)

// queue is a cluster manager that stores its jobs as lines in a file, so they outlive its
// process as in a batch system.
type queue struct {
	File string `json:"file"`
}

func serveQueue() {
	sdk.Serve(clustermanager.New("queue", func(q *queue) (*queue, error) { return q, nil }))
}

func (q *queue) read() ([]string, error) {
	text, err := os.ReadFile(q.File)
	return strings.Fields(string(text)), err
}

func (q *queue) Submit(_ context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	lines, err := q.read()
	for _, j := range jobs {
		if line := pool.ID + "/" + j.ID; !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return errors.Join(err, os.WriteFile(q.File, []byte(strings.Join(lines, "\n")), 0o600))
}

func (q *queue) List(_ context.Context, pool string) (jobs []clustermanager.JobStatus, err error) {
	lines, err := q.read()
	for _, line := range lines {
		if id, ok := strings.CutPrefix(line, pool+"/"); ok {
			jobs = append(jobs, clustermanager.JobStatus{ID: id, State: clustermanager.Queued, Deadline: time.UnixMilli(1e12)})
		}
	}
	return jobs, err
}

func (q *queue) Cancel(_ context.Context, pool string, ids []string, grace time.Duration) error {
	return fmt.Errorf("the queue does not let go of %s %v within %v", pool, ids, grace)
}

func (q *queue) Watch(ctx context.Context, changed func()) error {
	changed()
	<-ctx.Done()
	return ctx.Err()
}

func newManagers(t *testing.T, change func(s *Settings, m *ManagerSettings)) (*ClusterManagers, error) {
	t.Helper()

	runtime, err := os.MkdirTemp("/tmp", "gm") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(runtime) })

	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(runtime, "queue")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	s := Settings{
		Environ: append(os.Environ(), "XDG_RUNTIME_DIR="+runtime, "XDG_DATA_HOME="+runtime),
		Logger:  hclog.NewNullLogger(),
	}

	m := ManagerSettings{ClassSettings: ClassSettings{
		Command: exe,
		MTLS:    "off",
		Config:  map[string]any{"file": file},
		Restart: supervise.Policy{FirstDelay: 10 * time.Millisecond},
	}}
	if change != nil {
		change(&s, &m)
	}

	s.Managers = map[string]ManagerSettings{"queue": m}
	c, err := NewClusterManagers(s)
	if err != nil {
		return nil, err
	}

	c.frozenAfter = 300 * time.Millisecond
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()

		if err := c.Close(ctx); err != nil {
			t.Error(err)
		}
		if left, _ := os.ReadDir(filepath.Join(runtime, "gdask")); len(left) > 0 {
			t.Errorf("left %v behind", left)
		}
	})
	return c, nil
}

func startQueue(t *testing.T) *clusterplugin.Manager {
	t.Helper()

	c, err := newManagers(t, nil)
	if err != nil {
		t.Fatal(err)
	}

	m, err := c.Manager(t.Context(), "queue")
	if err != nil {
		t.Fatal(err)
	}
	if again, err := c.Manager(t.Context(), "queue"); err != nil || again != m {
		t.Errorf("the second call returned another manager, %v", err)
	}
	return m.(*clusterplugin.Manager)
}

func TestClusterManager_JobsSurviveCrash(t *testing.T) {
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "frozen": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			m := startQueue(t)
			if err := m.Submit(t.Context(), clustermanager.Pool{ID: "p"}, []clustermanager.Job{{ID: "1"}, {ID: "2"}}); err != nil {
				t.Fatal(err)
			}

			watching, stop := context.WithCancel(t.Context())
			updates := make(chan struct{}, 10)
			watched := make(chan error, 1)
			go func() { watched <- m.Watch(watching, func() { updates <- struct{}{} }) }()

			select { // wait until the watch is active, so that it sees the exit
			case <-updates:
			case <-t.Context().Done():
			case err := <-watched:
				t.Fatalf("Watch ended with %v", err)
			}

			pid := m.Pid()
			if err := syscall.Kill(pid, signal); err != nil {
				t.Fatal(err)
			}
			if signal == syscall.SIGSTOP { // a running thread could still respond
				testprofile.Eventually(t, "the stop of all threads", func() bool { return testsignals.IsStopped(t, pid) })
			}

			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()

			var jobs []clustermanager.JobStatus
			testprofile.Eventually(t, "the answer of another process", func() bool {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()

				var err error
				jobs, err = m.List(ctx, "p")
				if err != nil && !errors.Is(err, context.DeadlineExceeded) {
					t.Fatal(err)
				}
				return err == nil
			})

			deadline := time.UnixMilli(1e12)
			want := []clustermanager.JobStatus{
				{ID: "1", State: clustermanager.Queued, Deadline: deadline},
				{ID: "2", State: clustermanager.Queued, Deadline: deadline},
			}
			if !reflect.DeepEqual(jobs, want) || m.Pid() == pid {
				t.Errorf("process %d, formerly %d, lists %+v", m.Pid(), pid, jobs)
			}

			select {
			case <-updates:
			case <-ctx.Done():
				t.Error("the death of the process was no news")
			}

			stop()
			if err := <-watched; !errors.Is(err, context.Canceled) {
				t.Errorf("Watch ended with %v", err)
			}
		})
	}
}

func TestClusterManager_Errors(t *testing.T) {
	m := startQueue(t)
	if err := m.Check(t.Context(), clustermanager.Pool{}); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a manager without Check says %v", err)
	}

	err := m.Cancel(t.Context(), "p", []string{"1"}, time.Minute)
	if want := "cluster manager queue: cancel: the queue does not let go of p [1] within 1m0s"; err == nil ||
		err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestClusterManager_ValidatesConfig(t *testing.T) {
	builtin := func(s *Settings, m *ManagerSettings) {
		s.BuiltinManagers = []*clustermanager.Class{clustermanager.New("queue", func(q *queue) (*queue, error) { return q, nil })}
		m.ClassSettings = ClassSettings{Config: m.Config}
	}

	for name, c := range map[string]struct {
		change func(s *Settings, m *ManagerSettings)
		says   string
	}{
		"good":             {nil, ""},
		"good and builtin": {builtin, ""},
		"field":            {func(_ *Settings, m *ManagerSettings) { m.Config = map[string]any{"fil": 1} }, `did you mean "file"`},
		"field of builtin": {func(s *Settings, m *ManagerSettings) {
			builtin(s, m)
			m.Config = map[string]any{"fil": 1}
		}, `did you mean "file"`},
		"args of builtin": {func(s *Settings, m *ManagerSettings) {
			builtin(s, m)
			m.Args = []string{"x"}
		}, `Run to "process"`},
		"replaces builtin": {func(s *Settings, m *ManagerSettings) {
			c := m.Command
			builtin(s, m)
			m.Command = c
		}, "would replace the built-in"},
		"plugin with a run": {func(s *Settings, m *ManagerSettings) {
			c := m.Command
			builtin(s, m)
			m.Command = c
			m.Override = true
			m.Run = RunProcess
		}, "; remove it"},
	} {
		t.Run(name, func(t *testing.T) {
			managers, err := newManagers(t, c.change)
			if err == nil {
				err = managers.Validate(t.Context(), "queue")
			}
			if (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
				t.Errorf("got %v, want %q", err, c.says)
			}
		})
	}
}
