//go:build unix

package plugins

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/worker"
)

func TestSettings_RequireLogger(t *testing.T) {
	if _, err := NewWorkerClasses(Settings{}); err == nil || !strings.Contains(err.Error(), "Settings.Logger") {
		t.Errorf("got %v", err)
	}
}

func TestResolve_ByName(t *testing.T) {
	f := newFixture(t, nil)
	for _, name := range []string{worker.Threadpool, worker.Subprocess} {
		if e, err := f.Resolve(name); err != nil || e.Name != name || !e.Builtin {
			t.Errorf("%s: %+v, %v", name, e, err)
		}
	}
	if _, err := f.Resolve("mycustm"); err == nil || !strings.Contains(err.Error(), `did you mean "mycustom"?`) {
		t.Errorf("got %v", err)
	}
	if got := f.List(); len(got) != 3 {
		t.Errorf("listed are %+v", got)
	}
}

func TestStartWorker_ExternalAndBuiltin(t *testing.T) {
	f := newFixture(t, nil)
	for _, class := range []string{"mycustom", worker.Subprocess} {
		w := f.start(t, class, fakeclass.Plain)
		if w.Name() != fakeclass.Plain || w.Pid() == os.Getpid() ||
			w.Address() != fmt.Sprintf("tcp://127.0.0.1:%d", w.Pid()) || w.Err() != nil {
			t.Errorf("%s: worker %q at %s in process %d: %v", class, w.Name(), w.Address(), w.Pid(), w.Err())
		}
		if err := w.Stop(t.Context(), "test"); err != nil {
			t.Errorf("%s: %v", class, err)
		}

		done(t, w)
		if err := w.Err(); err != nil {
			t.Errorf("%s: %v", class, err)
		}

		gone(t, w.Pid())
		if err := w.Stop(t.Context(), "again"); err != nil {
			t.Errorf("%s: %v", class, err)
		}
	}

	if len(f.reports) != 0 {
		t.Errorf("reported %+v", <-f.reports)
	}
}

// A built-in class's process re-executes this program and is given its ID. An external
// plugin's process is not.
func TestStartWorker_PassesProgram(t *testing.T) {
	id, err := program.Self()
	if err != nil {
		t.Fatal(err)
	}

	lines := make(chan string, 1000)
	f := newFixture(t, func(s *Settings, _ *ClassSettings) {
		s.Logger = hclog.New(&hclog.LoggerOptions{Output: lineWriter(lines)})
	})

	for class, want := range map[string]string{worker.Subprocess: "program=" + id, "mycustom": `program=""`} {
		f.start(t, class, fakeclass.Plain)

		for line := ""; !strings.Contains(line, "worker starts with a warning"); {
			select {
			case line = <-lines:
			case <-time.After(limit):
				t.Fatalf("%s has logged nothing", class)
			}
			if strings.Contains(line, "worker starts with a warning") && !strings.Contains(line, want) {
				t.Errorf("%s: %q, want %s in it", class, line, want)
			}
		}
	}
}

// lineWriter receives a logger's lines.
type lineWriter chan string

func (w lineWriter) Write(b []byte) (int, error) {
	w <- string(b)
	return len(b), nil
}

func TestStartWorker_NameDefaultsToAddress(t *testing.T) {
	f := newFixture(t, func(_ *Settings, c *ClassSettings) { c.MTLS = "on" })
	w := f.start(t, "mycustom", "")
	if w.Name() != w.Address() || w.Name() == "" {
		t.Errorf("called %q at %q", w.Name(), w.Address())
	}
}

func TestRestart_KilledWorker(t *testing.T) {
	f := newFixture(t, nil)
	w := f.start(t, "mycustom", fakeclass.Plain)
	pid := w.Pid()
	address := w.Address()

	process, err := os.FindProcess(pid)
	if err != nil {
		t.Fatal(err)
	}
	if err := process.Kill(); err != nil {
		t.Fatal(err)
	}

	e := f.report(t)
	if e.Class != "mycustom" || e.Address != address || e.Pid != pid || e.Code != -1 || e.Signal != "killed" ||
		e.OOM || e.Ending {
		t.Errorf("reported %+v", e)
	}
	if text := strings.Join(e.LastLog, "\n"); !strings.Contains(text, "worker plain of mycustom starts") {
		t.Errorf("the last lines are %q", text)
	}

	testprofile.Eventually(t, "the restart", func() bool { return w.Pid() != pid })
	if w.Address() == address || w.Err() != nil {
		t.Errorf("now at %s: %v", w.Address(), w.Err())
	}
	gone(t, pid)
}

func TestRestart_FrozenWorker(t *testing.T) {
	f := newFixture(t, nil)
	f.frozenAfter = 500 * time.Millisecond
	w := f.start(t, "mycustom", fakeclass.Plain)
	pid := w.Pid()

	freeze(t, pid)
	if e := f.report(t); e.Pid != pid || e.Signal != "killed" {
		t.Errorf("reported %+v", e)
	}

	testprofile.Eventually(t, "the restart", func() bool { return w.Pid() != pid })
	gone(t, pid)
}

// A failing worker is restarted until it reaches the restart limit.
func TestRestart_OnlyOnFailure(t *testing.T) {
	f := newFixture(t, func(_ *Settings, c *ClassSettings) { c.Restart.MaxRestarts = 1 })
	w := f.start(t, "mycustom", fakeclass.ExitsCleanly)

	done(t, w)
	if w.Err() != nil || len(f.reports) != 0 {
		t.Errorf("ended with %v, %d reports", w.Err(), len(f.reports))
	}
	if len(f.expected) != 1 {
		t.Errorf("%d reports of expected exits", len(f.expected))
	}

	w = f.start(t, "mycustom", fakeclass.Fails)
	done(t, w)
	if err := w.Err(); err == nil || !strings.Contains(err.Error(), fakeclass.ErrFailed.Error()) ||
		!strings.Contains(err.Error(), "giving up after more than 1 exits") {
		t.Errorf("ended with %v", err)
	}

	for range 2 {
		if e := f.report(t); e.Code != -1 || e.Signal != "" || e.OOM {
			t.Errorf("reported %+v", e)
		}
	}
	gone(t, w.Pid())
}

// A failed start is not retried.
func TestStartWorker_ErrorAdvice(t *testing.T) {
	for _, tt := range []struct {
		name   string
		class  string
		worker string
		change func(s *Settings, c *ClassSettings)
		want   []string
	}{
		{"unknown class", "mycustm", fakeclass.Plain, nil, []string{`no worker plugin "mycustm", did you mean "mycustom"?`}},
		{"refuses", "mycustom", fakeclass.Refuse, nil, []string{`"mycustom"`, fakeclass.ErrRefused.Error()}},
		{"dies", "mycustom", fakeclass.Exit, nil, []string{`"mycustom"`, "worker exit of mycustom starts"}},
		{"unknown key", "mycustom", fakeclass.Plain, func(_ *Settings, c *ClassSettings) {
			c.Config = map[string]any{"modell": 1}
		},
			[]string{`"mycustom"`, `Plugins.Classes[mycustom].Config.modell: unknown key`, `did you mean "model"?`}},
		{"value of another type", "mycustom", fakeclass.Plain, func(_ *Settings, c *ClassSettings) {
			c.Config = map[string]any{"size": "big"}
		},
			[]string{`"mycustom"`, "size"}},
		{"no checksum", "mycustom", fakeclass.Plain, func(s *Settings, _ *ClassSettings) { s.Strict = true },
			[]string{"plugins.strict", "has no checksum", "gdask plugin verify mycustom"}},
		{"another checksum", "mycustom", fakeclass.Plain, func(s *Settings, c *ClassSettings) {
			s.Strict = true
			c.Checksum = "sha256:" + strings.Repeat("0", 64)
		}, []string{"checksum mismatch", "sha256:000", "gdask plugin verify"}},
		{"relative command", "mycustom", fakeclass.Plain, func(_ *Settings, c *ClassSettings) { c.Command = "x/y" }, []string{"is not an absolute path"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t, tt.change)
			_, err := f.try(t, tt.class, tt.worker)
			if err == nil {
				t.Fatal("it started")
			}

			for _, w := range tt.want {
				if !strings.Contains(err.Error(), w) {
					t.Errorf("%q is missing in %v", w, err)
				}
			}

			if tt.name == "dies" { // a task may have caused it
				if e := f.report(t); e.Code != 7 || e.Pid == 0 {
					t.Errorf("reported %+v", e)
				}
			}
			if len(f.reports) != 0 {
				t.Errorf("reported %+v", <-f.reports)
			}
		})
	}
}

func TestStartWorker_ValidChecksum(t *testing.T) {
	f := newFixture(t, func(s *Settings, c *ClassSettings) {
		var err error
		if c.Checksum, err = process.Checksum(c.Command); err != nil {
			t.Fatal(err)
		}
		s.Strict = true
		c.Config = map[string]any{"model": "small", "size": 3}
	})
	f.start(t, "mycustom", fakeclass.Plain)
	f.start(t, worker.Subprocess, fakeclass.Plain) // built-in classes need no checksum
}

func TestStartWorker_InProcessRequiresBuiltin(t *testing.T) {
	f := newFixture(t, nil)
	for _, class := range []string{"mycustom", worker.Subprocess} {
		_, err := f.StartWorker(t.Context(), class, true, options("x"))
		want := fmt.Sprintf("worker class %q requires a separate process; enable processes, or use threadpool", class)
		if err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()

	if _, err := f.StartWorker(ctx, worker.Threadpool, true, options("x")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a worker joined a scheduler that is not there: %v", err)
	}
}

func TestClose_LeaksNothing(t *testing.T) {
	t.Parallel() // it mostly waits

	f := newFixture(t, nil)
	var pids []int
	for _, name := range []string{fakeclass.Plain, fakeclass.IgnoresStop, fakeclass.Plain, fakeclass.ExitsCleanly} {
		w := f.start(t, "mycustom", name)
		pids = append(pids, w.Pid())
	}
	freeze(t, pids[2])

	// Given a deadline, Close would kill the deaf worker just before it and then have to
	// finish in the remaining time.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	defer time.AfterFunc(limit, cancel).Stop()

	if err := f.Close(ctx); err != nil {
		t.Error(err)
	}

	for _, pid := range pids {
		gone(t, pid)
	}

	f.checkCleanedUp(t)
	if len(f.reports) != 0 {
		t.Errorf("reported %+v", <-f.reports)
	}
	if _, err := f.try(t, "mycustom", fakeclass.Plain); !errors.Is(err, ErrClosed) {
		t.Errorf("a worker has started after Close: %v", err)
	}
}

func TestRunDir_CreatedLazily(t *testing.T) {
	f := newFixture(t, nil)
	f.end(t)
	if _, err := os.Stat(f.base); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s: %v", f.base, err)
	}
}

func TestClose_CancelsStarts(t *testing.T) {
	started := make(chan struct{})
	f := newFixture(t, func(s *Settings, _ *ClassSettings) {
		s.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: lines(func(line string) {
			if strings.Contains(line, "worker hang of mycustom starts") {
				close(started)
			}
		})})
	})

	got := make(chan error, 1)
	go func() {
		_, err := f.StartWorker(context.Background(), "mycustom", false, options(fakeclass.Hang))
		got <- err
	}()

	select {
	case <-started:
	case err := <-got:
		t.Fatal(err)
	}

	f.end(t)
	if err := <-got; !errors.Is(err, ErrClosed) {
		t.Errorf("the start says %v", err)
	}
}

// A worker killed during startup may already have created its local directory, which is
// removed even if no other worker was started.
func TestClose_RemovesUnjoinedWorkerDir(t *testing.T) {
	f := newFixture(t, nil)
	local := t.TempDir()
	for _, name := range []string{"worker-abc123.lock", "worker-abc123/result"} {
		path := filepath.Join(local, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	o := options(fakeclass.Refuse)
	o.LocalDirectory = local
	if _, err := f.StartWorker(t.Context(), "mycustom", false, o); err == nil {
		t.Fatal("the worker has started")
	}

	f.end(t)
	if left, err := os.ReadDir(local); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}

// lines is a log writer that calls a function for each line.
type lines func(line string)

func (f lines) Write(p []byte) (int, error) {
	f(string(p))
	return len(p), nil
}

// The memory watcher can also terminate processes.
func TestMemoryLimit_WatchesAllProcesses(t *testing.T) {
	watched := make(chan WatchedProcess, 10)
	f := newFixture(t, func(s *Settings, _ *ClassSettings) {
		s.Memory = func(ctx context.Context, p WatchedProcess, terminate func(kill bool)) {
			watched <- p
			if len(watched) == 1 { // first process
				terminate(false)
			}
			<-ctx.Done()
		}
	})
	f.start(t, "mycustom", fakeclass.ExitsCleanly) // no memory limit
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()

	o := options(fakeclass.Plain)
	o.MemoryLimit = 1000

	w, err := f.StartWorker(ctx, "mycustom", false, o)
	if err != nil {
		t.Fatal(err)
	}

	announced, done := f.report(t), f.report(t)
	if !announced.Ending || !announced.OOM || done.Ending || !done.OOM || announced.Pid != done.Pid {
		t.Errorf("reported %+v, then %+v", announced, done)
	}
	testprofile.Eventually(t, "the restart", func() bool { return w.Pid() != done.Pid })

	memory := worker.DefaultMemory()
	for _, pid := range []int{done.Pid, w.Pid()} {
		if p := <-watched; p != (WatchedProcess{fakeclass.Plain, pid, 1000, memory.Terminate, memory.Interval}) {
			t.Errorf("watched %+v, want process %d", p, pid)
		}
	}
}
