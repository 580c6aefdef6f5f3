package worker

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

// recordingExecutor implements every optional interface and records the calls.
type recordingExecutor struct {
	mu        sync.Mutex
	calls     []string
	changed   chan struct{} // receives once per recorded call
	reactions map[string]func() error
	execute   func(ctx context.Context, t Task) (Result, error)
}

func newRecordingExecutor() *recordingExecutor {
	return &recordingExecutor{changed: make(chan struct{}, 100), reactions: map[string]func() error{}}
}

func (e *recordingExecutor) note(what string) error {
	e.mu.Lock()
	e.calls = append(e.calls, what)
	react := e.reactions[what]
	e.mu.Unlock()

	e.changed <- struct{}{}
	if react != nil {
		return react()
	}
	return nil
}

func (e *recordingExecutor) notes() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return strings.Join(e.calls, ", ")
}

func (e *recordingExecutor) Setup(context.Context) error    { return e.note("setup") }
func (e *recordingExecutor) Teardown(context.Context) error { return e.note("teardown") }
func (e *recordingExecutor) Pause(paused bool)              { _ = e.note(fmt.Sprint("paused ", paused)) }
func (*recordingExecutor) Resources() map[string]float64 {
	return map[string]float64{"GPU": 1, "disk": 2}
}

func (e *recordingExecutor) Execute(ctx context.Context, t Task) (Result, error) {
	_ = e.note("execute " + t.Key().String())
	if e.execute != nil {
		return e.execute(ctx, t)
	}
	return t.Run(ctx)
}

func classOf(e *recordingExecutor, options ...ClassOption) *Class {
	return New("everything", func(*struct{}) (Executor, error) { return e, e.note("build") }, options...)
}

func registry(t *testing.T, name string, fn any) (*task.Registry, *task.Function) {
	t.Helper()

	reg := task.NewRegistry()
	f, err := reg.Add(name, fn)
	if err != nil {
		t.Fatal(err)
	}
	return reg, f
}

func assignment(t *testing.T, key string, f *task.Function, args ...any) *wire.ComputeTask {
	t.Helper()

	c, err := f.NewCall(args...)
	if err != nil {
		t.Fatal(err)
	}

	o, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return &wire.ComputeTask{Key: wire.StrKey(key), RunID: 1, Runtime: "go", RunSpec: o}
}

func TestExecutor_CallOrder(t *testing.T) {
	s := newScheduler(t)
	e := newRecordingExecutor()
	reg, f := registry(t, "f", func(a int) int { return a + 1 })
	r := s.start(classOf(e, Functions(reg)), StartOptions{Name: "w", Options: Options{Resources: map[string]float64{"GPU": 4}}})

	ss := s.NextSession()
	if ss.Registration.Resources["GPU"] != 4 || ss.Registration.Resources["disk"] != 2 {
		t.Errorf("resources %v, want the executor's with what the start options say", ss.Registration.Resources)
	}

	ss.Send(assignment(t, "x", f, 1))
	if m := fakescheduler.Receive[*wire.TaskFinished](ss); m.Key.String() != "x" || m.Typename != "int" {
		t.Errorf("got %+v", m)
	}

	for range 3 {
		<-e.changed // build, setup, execute
	}

	for _, status := range []string{"paused", "running"} {
		ss.Send(&wire.WorkerStatusChange{Status: status})
		<-e.changed
	}

	stop(t, r)
	const want = "build, setup, execute x, paused true, paused false, teardown"
	if got := e.notes(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if r.Status() != "closed" || r.Err() != nil {
		t.Errorf("%s, %v", r.Status(), r.Err())
	}

	over, cancel := context.WithCancel(t.Context())
	cancel()

	for range 20 { // an exited worker never reports a timeout
		if err := errors.Join(r.Stop(over, "again"), r.Drain(over)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWatch_YieldsEachStatus(t *testing.T) {
	s := newScheduler(t)
	r := s.start(New[struct{}]("plain", nil), StartOptions{})
	ss := s.NextSession()
	var seen []string
	for status := range r.Watch(t.Context()) {
		seen = append(seen, status)

		switch len(seen) {
		case 1:
			ss.Send(&wire.WorkerStatusChange{Status: "paused"})
		case 2:
			ss.Send(&wire.WorkerStatusChange{Status: "running"})
		case 3:
			ss.Send(&wire.CloseWorker{})
		}
	}

	if !slices.Equal(seen[:3], []string{"running", "paused", "running"}) || seen[len(seen)-1] != "closed" {
		t.Errorf("saw %v", seen)
	}

	for range r.Watch(t.Context()) {
		seen = append(seen, "after")
	}
	if seen[len(seen)-1] != "after" || seen[len(seen)-2] == "after" {
		t.Errorf("a late watcher saw %v, want the last status once", seen)
	}
}

func TestWatch_ContextDone(t *testing.T) {
	r := newScheduler(t).start(New[struct{}]("plain", nil), StartOptions{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	n := 0
	for range r.Watch(ctx) {
		n++
		cancel()
	}
	if n != 1 {
		t.Errorf("%d statuses", n)
	}
}

func TestStart_CleansUpOnFailure(t *testing.T) {
	bad := func() error { return errors.New("on purpose") }
	for name, k := range map[string]struct {
		failing, refuse, calls string
		text                   string
	}{
		"build":        {"build", "", "build", "worker class everything: on purpose"},
		"setup":        {"setup", "", "build, setup", "worker class everything: setup: on purpose"},
		"join":         {"", "no room", "build, setup, teardown", "no room"},
		"join and end": {"teardown", "no room", "build, setup, teardown", "worker class everything: teardown: on purpose"},
	} {
		s := newScheduler(t)
		e := newRecordingExecutor()
		if k.refuse != "" {
			s.OnRegister = func(*wire.RegisterWorker) any { return &wire.RegisterWorkerReply{Status: "error", Message: k.refuse} }
		}
		if k.failing != "" {
			e.reactions[k.failing] = bad
		}

		o := StartOptions{Scheduler: s.Address, Options: Options{LocalDirectory: t.TempDir()}}
		o.Security.AllowUnauthenticated = !peeruid.IdentifiesTCP() // the fake scheduler has no token
		_, err := classOf(e).Start(t.Context(), o)
		if err == nil || !strings.Contains(err.Error(), k.text) || e.notes() != k.calls {
			t.Errorf("%s: %v after %s", name, err, e.notes())
		}
	}
}

func TestExecutor_RecoversPanics(t *testing.T) {
	s := newScheduler(t)
	e := newRecordingExecutor()
	boom := func() error { panic("hook") }
	e.reactions["teardown"] = boom
	e.reactions["paused true"] = boom

	r := s.start(classOf(e), StartOptions{})
	ss := s.NextSession()
	ss.Send(&wire.WorkerStatusChange{Status: "paused"})

	for range 3 {
		<-e.changed // build, setup, paused
	}

	ss.Send(&wire.CloseWorker{})
	<-r.Done()
	if err := r.Err(); err == nil || !strings.Contains(err.Error(), "panic: hook") {
		t.Errorf("the end says %v", err)
	}
}

func TestExecutor_SeesTaskAndWorker(t *testing.T) {
	s := newScheduler(t)
	e := newRecordingExecutor()
	reg, f := registry(t, "f", func(ctx context.Context, a int, b string) string {
		return fmt.Sprint(FromContext(ctx).Key(), a, b)
	})

	r := s.start(classOf(e, Functions(reg), Runtimes("go", "other")), StartOptions{Name: "w"})
	e.execute = func(ctx context.Context, task Task) (Result, error) {
		sc := FromContext(ctx)
		if sc.Key() != task.Key() || sc.Name() != "w" || sc.Worker() != r.Address() || sc.Scheduler() != s.Address ||
			sc.LocalDirectory() == "" || sc.Transports() == nil {
			t.Errorf("scope %+v", sc)
		}

		note, _ := task.Annotations().Field("note")
		if task.Runtime() == "other" {
			return Result{task.Function() + task.Spec().Text()}, nil
		}

		args, err := task.Args()
		if task.Function() != "f" || err != nil || !reflect.DeepEqual(args, []any{7, "x"}) || note.Text() != "hi" {
			t.Errorf("%s, %v, %v, %q", task.Function(), args, err, note.Text())
		}

		in, err := task.Inputs()
		if err != nil || len(in) != 0 {
			t.Errorf("inputs %v, %v", in, err)
		}

		sc.Secede()
		if err := sc.Rejoin(ctx); err != nil {
			t.Error(err)
		}
		return task.Run(ctx)
	}

	ss := s.NextSession()
	if !slices.Equal(ss.Registration.Runtimes, []string{"go", "other"}) {
		t.Errorf("runtimes %v", ss.Registration.Runtimes)
	}

	m := assignment(t, "k", f, 7, "x")
	m.Annotations, _ = wire.OpaqueOf(map[string]any{"note": "hi"})

	ss.Send(m)
	if got := fakescheduler.Receive[*wire.TaskFinished](ss); got.Key.String() != "k" {
		t.Errorf("got %+v", got)
	}

	ss.Send(&wire.ComputeTask{Key: wire.StrKey("o"), Runtime: "other", RunSpec: wire.StringOpaque("spec")})
	if got := fakescheduler.Receive[*wire.TaskFinished](ss); got.Key.String() != "o" || got.Typename != "string" {
		t.Errorf("got %+v", got)
	}
	if FromContext(t.Context()) != nil {
		t.Error("a task outside of tasks")
	}
}

// Otherwise the client would mistake it for the zero value of the result type.
func TestExecutor_EmptyResult(t *testing.T) {
	s := newScheduler(t)
	e := newRecordingExecutor()
	reg, number := registry(t, "number", func() int { return 7 })
	nothing, err := reg.Add("nothing", func() {})
	if err != nil {
		t.Fatal(err)
	}

	e.execute = func(ctx context.Context, task Task) (Result, error) {
		if task.Runtime() == "go" && task.Key().String() != "not called" {
			if _, err := task.Run(ctx); err != nil {
				return Result{}, err
			}
		}
		return Result{}, nil
	}

	s.start(classOf(e, Functions(reg), Runtimes("go", "other")), StartOptions{})

	ss := s.NextSession()
	for key, f := range map[string]*task.Function{"forgotten": number, "not called": nothing} {
		ss.Send(assignment(t, key, f))
		m := fakescheduler.Receive[*wire.TaskErred](ss)
		want := "worker class everything: Execute returned an empty Result for task " + key + " (function \"" + f.Name() + "\""
		if !strings.Contains(m.ExceptionText, want) {
			t.Errorf("got %q, want %q", m.ExceptionText, want)
		}
	}

	ss.Send(assignment(t, "without result", nothing))
	fakescheduler.Receive[*wire.TaskFinished](ss)
	ss.Send(&wire.ComputeTask{Key: wire.StrKey("of the class's own runtime"), Runtime: "other"})
	fakescheduler.Receive[*wire.TaskFinished](ss)
}

// gdask may do these concurrently.
func TestLogger_SetDuringStart(t *testing.T) {
	s := newScheduler(t)
	c := New[struct{}]("plain", nil)
	var wg sync.WaitGroup
	wg.Go(func() { c.setDefaultLogger(hclog.NewNullLogger()) })
	wg.Go(func() { _ = c.Describe() })

	wg.Go(func() {
		if err := c.Configure([]byte(`{}`)); err != nil {
			t.Error(err)
		}
	})

	s.start(c, StartOptions{})
	wg.Wait()
	mine := hclog.NewNullLogger()
	d := New[struct{}]("plain", nil, Logger(mine))

	d.setDefaultLogger(hclog.Default())
	if d.opts.logger != mine {
		t.Error("the class's own logger was replaced")
	}
}

type hangingSetup struct{ Passthrough }

func (hangingSetup) Setup(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestStart_DeathTimeoutExcludesSetup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		o := StartOptions{Scheduler: "tcp://127.0.0.1:1"} // never dialed
		o.DeathTimeout = time.Second

		began := time.Now()
		_, err := classWith("slow", hangingSetup{}).Start(ctx, o)
		if took := time.Since(began); took != time.Hour || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v after %v, want the context's deadline", err, took)
		}
	})
}

func TestStart_MissingPreload(t *testing.T) {
	t.Setenv("GDASK_PYTHON", "/no/such/python")
	o := StartOptions{
		Scheduler: newScheduler(t).Address,
		Options:   Options{LocalDirectory: t.TempDir(), Preload: hook.Preload{Names: []string{"missing.py"}}},
	}
	for _, o.Runtimes = range [][]string{nil, {"go"}} {
		e := newRecordingExecutor()
		_, err := classOf(e).Start(t.Context(), o)
		if err == nil || !strings.Contains(err.Error(), `"missing.py"`) || !strings.HasSuffix(e.notes(), "teardown") {
			t.Errorf("with runtimes %q: got %v after %q", o.Runtimes, err, e.notes())
		}
	}
}

// The class's own functions receive assigned values just as functions in a program host do.
func TestClass_PassesValuesToFunctions(t *testing.T) {
	s := newScheduler(t)
	e := newRecordingExecutor()
	reg, f := registry(t, "f", func(ctx context.Context) string { return FromContext(ctx).Assigned()["gpu"] })

	values := map[string]string{"gpu": "3"}
	got := make(chan string, 2)
	e.execute = func(ctx context.Context, t Task) (Result, error) {
		r, err := t.RunWith(ctx, values)
		if err != nil {
			return r, err
		}

		first, _ := r.Value.(string)
		got <- first
		r, err = t.Run(ctx)
		second, _ := r.Value.(string)
		got <- second
		return r, err
	}

	s.start(classOf(e, Functions(reg)), StartOptions{})
	s.NextSession().Send(assignment(t, "x", f))
	if first, second := <-got, <-got; first != "3" || second != "" {
		t.Errorf("the function got %q, and %q without RunWith", first, second)
	}
}

// measured is an executor that exports metrics.
type measured struct{ *recordingExecutor }

func (measured) Metrics(context.Context) []Metric {
	return []Metric{{Name: "hits_total", Value: 7, Labels: map[string]string{"gpu": "0"}}}
}

func TestExecutor_MetricsInHeartbeats(t *testing.T) {
	s := newScheduler(t)
	s.start(New("measured", func(*struct{}) (Executor, error) { return measured{newRecordingExecutor()}, nil }), StartOptions{})
	m := s.NextHeartbeat()
	if got := usermetrics.Of(&m.Metrics); len(got) != 1 || got[0].Name != "hits_total" || got[0].Value != 7 ||
		got[0].Labels["gpu"] != "0" {
		t.Errorf("got %+v", got)
	}
}
