package child

import (
	"context"
	"errors"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// result refers to the result of another task.
type result struct{ key wire.Key }

func (r result) TaskKey() wire.Key      { return r.key }
func (r result) TaskType() reflect.Type { return nil }

func TestResults_SentOrHosted(t *testing.T) {
	w := startProgramHost(t, map[string]any{
		"add":   func(a, b int) int { return a + b },
		"large": func(n int) []int { return make([]int, n) },
		"count": func(s []int) int { return len(s) },
	})
	if r := w.result(w.run("add", 1, 2)); r.Kept || decode[int](t, r.Value) != 3 || r.Type != "int" ||
		r.Start == 0 || r.Stop < r.Start {
		t.Errorf("got %+v, want 3 with the answer", r)
	}

	large := w.run("large", 100_000)
	if r := w.result(large); !r.Kept || r.Nbytes < 800_000 || r.Type != "[]int" || !r.Value.IsZero() {
		t.Errorf("got %+v, want a value that stays", r)
	}

	count := w.run("count", result{large.Key})
	count.Inputs = []programhost.Input{{Key: large.Key, Handle: large.ID}}
	if r := w.result(count); decode[int](t, r.Value) != 100_000 {
		t.Errorf("got %+v", r)
	}
	if s := fetch[[]int](w, large.ID); len(s) != 100_000 {
		t.Errorf("got %d numbers", len(s))
	}

	w.send(w.work, &programhost.ToHost{Release: []uint64{large.ID}, Get: []uint64{large.ID}})
	if m := w.receive(w.work); len(m.Values) != 1 || !strings.Contains(m.Values[0].Error, "released") {
		t.Errorf("got %+v for a released value", m)
	}

	missing := w.run("count", result{large.Key})
	missing.Inputs = []programhost.Input{{Key: large.Key, Handle: large.ID}}
	if r := w.result(missing); r.Outcome != programhost.Failed || !strings.Contains(r.Failure.Text, "released") {
		t.Errorf("got %+v for a released input", r)
	}
}

// An input is sent once and decoded on first use.
func TestInputs_KeptByHandle(t *testing.T) {
	seen := make(chan []int, 10)
	w := startProgramHost(t, map[string]any{
		"see": func(s []int) int {
			seen <- s
			return len(s)
		},
		"none": func() {},
	})

	value, err := task.EncodeValue([]int{1, 2, 3})
	if err != nil {
		t.Fatal(err)
	}

	key := wire.StrKey("x")
	for i := range 3 {
		run := w.run("see", result{key})
		run.Inputs = []programhost.Input{{Key: key, Handle: 1000}}
		if i == 0 {
			run.Inputs[0].Value = value
		}
		if r := w.result(run); r.Outcome != "" || decode[int](t, r.Value) != 3 {
			t.Fatalf("got %+v", r)
		}
	}

	if a, b := <-seen, <-seen; &a[0] != &b[0] {
		t.Error("the value was decoded more than once")
	}

	once := w.run("see", result{key})
	once.Inputs = []programhost.Input{{Key: key, Value: value}}
	if r := w.result(once); r.Outcome != "" {
		t.Errorf("got %+v for an input without a handle", r)
	}
}

func TestRuns_IsolateFailures(t *testing.T) {
	w := startProgramHost(t, map[string]any{
		"fail":       func() error { return errors.New("no luck") },
		"panic":      func() { panic("oh") },
		"goexit":     func() { runtime.Goexit() },
		"reschedule": func() error { return task.ErrReschedule },
		"slow": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
		"fine": func() int { return 1 },
	})

	slow := w.run("slow")
	slow.Timeout = 0.001

	unknown := w.run("fine")
	var err error
	if unknown.Call, err = (&task.Call{Name: "unknown"}).Encode(); err != nil {
		t.Fatal(err)
	}

	runs := []programhost.Run{w.run("fail"), w.run("panic"), w.run("goexit"), w.run("reschedule"), slow, unknown, w.run("fine")}
	for i, want := range []string{"no luck", "panic: oh", "runtime.Goexit", "", "timeout of 0.001 s", `"unknown"`} {
		r := w.result(runs[i])
		if i == 3 {
			if r.Outcome != programhost.Reschedule {
				t.Errorf("got %+v, want the run to be rescheduled", r)
			}
			continue
		}

		if r.Outcome != programhost.Failed || !strings.Contains(r.Failure.Text, want) {
			t.Errorf("got %+v, want a failure with %q", r, want)
		}
		if known := errors.Join(knownerrors.Decode(r.Failure.Errors)...); errors.Is(known, context.DeadlineExceeded) != (i == 4) {
			t.Errorf("%q has the known errors %v", r.Failure.Text, known)
		}
		if i == 1 && !strings.Contains(r.Failure.Traceback, "work_test.go") {
			t.Errorf("the traceback of a panic is %q", r.Failure.Traceback)
		}
	}

	if r := w.result(runs[6]); r.Outcome != "" {
		t.Errorf("got %+v after failures", r)
	}
}

// A message with many short runs gets a single response.
func TestRuns_GroupShortReplies(t *testing.T) {
	called := make(chan int, 50)
	w := startProgramHost(t, map[string]any{"next": func(i int) { called <- i }})
	runs := make([]programhost.Run, 50)
	for i := range runs {
		runs[i] = w.run("next", i)
	}

	done := 0
	for _, r := range w.results(runs...) {
		if r.Outcome == "" {
			done++
		}
	}
	if done != len(called) {
		t.Errorf("%d runs have ended, %d functions were called", done, len(called))
	}

	for i := range done {
		if n := <-called; n != i {
			t.Fatalf("run %d was called as number %d", n, i)
		}
	}
}

// Runs queued behind a long one are returned, and earlier results are sent.
func TestRuns_ReturnedBehindLongRun(t *testing.T) {
	goOn := make(chan struct{})
	w := startProgramHost(t, map[string]any{
		"short": func() int { return 1 },
		"long": func() int {
			<-goOn
			return 2
		},
	})

	short, long, behind := w.run("short"), w.run("long"), w.run("short")
	w.send(w.work, &programhost.ToHost{Runs: []programhost.Run{short, long, behind}})

	early := w.finalResults(2)
	if early[short.ID].Outcome != "" || early[behind.ID].Outcome != programhost.NotBegun {
		t.Errorf("got %+v", early)
	}

	close(goOn)
	if r := w.finalResults(1)[long.ID]; decode[int](t, r.Value) != 2 {
		t.Errorf("got %+v", r)
	}
}

func TestRuns_Cancel(t *testing.T) {
	started := make(chan struct{}, 1)
	w := startProgramHost(t, map[string]any{"wait": func(ctx context.Context) error {
		started <- struct{}{}
		<-ctx.Done()
		return ctx.Err()
	}})

	running, never := w.run("wait"), w.run("wait")
	w.send(w.work, &programhost.ToHost{Runs: []programhost.Run{running}})
	<-started

	w.send(w.control, &programhost.ToHost{Cancel: []programhost.Cancel{{Run: running.ID, Cause: "cancelled"}, {Run: never.ID, Cause: "cancelled"}}})
	if r := w.finalResults(1)[running.ID]; r.Outcome != programhost.Failed ||
		!strings.Contains(r.Failure.Text, "context canceled") {
		t.Errorf("got %+v", r)
	}
	if r := w.result(never); r.Outcome != programhost.NotBegun {
		t.Errorf("got %+v for a run that was cancelled before it arrived", r)
	}
}

func TestRuns_SecedeAndRejoin(t *testing.T) {
	w := startProgramHost(t, map[string]any{
		"secede": func(ctx context.Context) error {
			run := exec.FromContext(ctx)
			run.Secede()
			return run.Rejoin(ctx)
		},
		"behind": func() {},
	})

	run, behind := w.run("secede"), w.run("behind")
	w.send(w.work, &programhost.ToHost{Runs: []programhost.Run{run, behind}})

	outcomes := map[uint64]string{}
	for len(outcomes) < 2 {
		for _, r := range w.receive(w.work).Results {
			outcomes[r.Run] = r.Outcome
		}
	}
	if outcomes[run.ID] != programhost.Seceded || outcomes[behind.ID] != programhost.NotBegun {
		t.Errorf("got %v", outcomes)
	}

	ask := w.nextRequest(programhost.OpRejoin)
	if ask.Run != run.ID {
		t.Errorf("run %d rejoins, want %d", ask.Run, run.ID)
	}

	w.send(w.control, &programhost.ToHost{Answer: &programhost.Answer{ID: ask.ID}})
	if r := w.finalResults(1)[run.ID]; r.Outcome != "" {
		t.Errorf("got %+v", r)
	}
}
