package worker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/internal/layer"
)

// An arrangement starts a worker that has the classes, and the functions in reg.
type arrangement func(t *testing.T, reg *task.Registry, classes ...*Class) (*Running, *fakescheduler.Session)

// forArrangements runs a test with its classes in one process, and as layers. They must behave the same.
func forArrangements(t *testing.T, test func(t *testing.T, start arrangement)) {
	t.Helper()

	t.Run("chain", func(t *testing.T) {
		test(t, func(t *testing.T, reg *task.Registry, classes ...*Class) (*Running, *fakescheduler.Session) {
			s := newScheduler(t)
			r := s.start(Chain("chain", classes, Functions(reg)), StartOptions{})
			return r, s.NextSession()
		})
	})

	t.Run("layers", func(t *testing.T) { test(t, startLayers) })

	t.Run("chain as a layer", func(t *testing.T) {
		test(t, func(t *testing.T, reg *task.Registry, classes ...*Class) (*Running, *fakescheduler.Session) {
			return startLayers(t, reg, Chain("chain", classes))
		})
	})
}

func startLayers(t *testing.T, reg *task.Registry, classes ...*Class) (*Running, *fakescheduler.Session) {
	t.Helper()

	var layers []Layer
	for _, c := range classes {
		layers = append(layers, serveLayer(t, func(conn net.Conn) { _ = c.serveLayer(context.Background(), conn) }, c.Name()))
	}
	return startEngineFor(t, reg, layers...)
}

func startEngineFor(t *testing.T, reg *task.Registry, layers ...Layer) (*Running, *fakescheduler.Session) {
	t.Helper()

	s := newScheduler(t)
	layers = append(layers, Layer{Name: "engine", HasEngine: true})
	r := s.start(New[struct{}]("engine", nil, Functions(reg)), StartOptions{Layers: layers})
	return r, s.NextSession()
}

// serveLayer passes the engine's connection to serve.
func serveLayer(t *testing.T, serve func(net.Conn), name string) Layer {
	t.Helper()

	dir, err := os.MkdirTemp("", "layer") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}

	listener, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}

	var serving sync.WaitGroup
	serving.Go(func() {
		if conn, err := listener.Accept(); err == nil {
			serve(conn)
		}
	})

	t.Cleanup(func() {
		listener.Close()
		serving.Wait()
		os.RemoveAll(dir)
	})
	return Layer{Name: name, Version: "1.0.0", Socket: listener.Addr().String()}
}

type executeFunc func(ctx context.Context, t Task) (Result, error)

func (f executeFunc) Execute(ctx context.Context, t Task) (Result, error) { return f(ctx, t) }

func classWith(name string, ex Executor, options ...ClassOption) *Class {
	return New(name, func(*struct{}) (Executor, error) { return ex, nil }, options...)
}

// outcomeOf runs a task, and returns the type of its result or why it has none.
func outcomeOf(t *testing.T, ss *fakescheduler.Session, m *wire.ComputeTask) (typename, failure string) {
	t.Helper()

	ss.Send(m)
	ss.WaitFor("an outcome", func(m wire.Msg) bool {
		switch m := m.(type) {
		case *wire.TaskFinished:
			typename = m.Typename
		case *wire.TaskErred:
			failure = m.ExceptionText
		case *wire.Reschedule:
			failure = "rescheduled"
		default:
			return false
		}
		return true
	})
	return typename, failure
}

type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) add(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, fmt.Sprintf(format, args...))
}

func (j *journal) check(t *testing.T, want ...string) {
	t.Helper()
	j.mu.Lock()
	defer j.mu.Unlock()

	if !slices.Equal(j.lines, want) {
		t.Errorf("got\n\t%s\nwant\n\t%s", strings.Join(j.lines, "\n\t"), strings.Join(want, "\n\t"))
	}
	j.lines = nil
}

type journaling struct {
	name string
	*journal
}

func (j journaling) Setup(ctx context.Context) error {
	j.add("setup %s after %q", j.name, InfoFrom(ctx).Getenv("STACK_TEST"))
	return os.Setenv("STACK_TEST", j.name)
}

func (j journaling) Resources() map[string]float64 { return map[string]float64{j.name: 1} }

func (j journaling) Execute(ctx context.Context, t Task) (Result, error) {
	j.add("enter %s", j.name)
	defer j.add("leave %s", j.name)
	return t.RunWith(ctx, map[string]string{j.name: "yes", "last": j.name})
}

func (j journaling) Teardown(context.Context) error {
	j.add("teardown %s", j.name)
	return nil
}

func TestStack_Order(t *testing.T) {
	forArrangements(t, func(t *testing.T, start arrangement) {
		t.Setenv("STACK_TEST", "")
		j := &journal{}
		reg, f := registry(t, "f", func(ctx context.Context) int {
			j.add("run with %v", FromContext(ctx).Assigned())
			return 1
		})

		r, ss := start(t, reg, classWith("a", journaling{"a", j}), classWith("b", journaling{"b", j}))
		if got := ss.Registration.Resources; got["a"] != 1 || got["b"] != 1 {
			t.Errorf("resources are %v, want those of both classes", got)
		}
		if typename, failure := outcomeOf(t, ss, assignment(t, "x", f)); typename != "int" {
			t.Errorf("got %q, %q", typename, failure)
		}

		stop(t, r)
		j.check(t, `setup a after ""`, `setup b after "a"`, "enter a", "enter b", "run with map[a:yes b:yes last:b]",
			"leave b", "leave a", "teardown b", "teardown a")
	})
}

func TestStack_Outcomes(t *testing.T) {
	errOwn := errors.New("refused")
	cases := map[string]struct {
		inner             executeFunc
		typename, failure string
	}{
		"replaced": {inner: func(context.Context, Task) (Result, error) { return Result{"text"}, nil }, typename: "string"},
		"refused":  {inner: func(context.Context, Task) (Result, error) { return Result{}, errOwn }, failure: "refused"},
		"panic":    {inner: func(context.Context, Task) (Result, error) { panic("ouch") }, failure: "ouch"},
		"empty":    {inner: func(context.Context, Task) (Result, error) { return Result{}, nil }, failure: "empty Result"},
		"elsewhere": {
			inner: func(context.Context, Task) (Result, error) {
				return Result{}, fmt.Errorf("busy: %w", task.ErrReschedule)
			},
			failure: "rescheduled",
		},
		"wrapped": {failure: "in the class: file does not exist", inner: func(ctx context.Context, t Task) (Result, error) {
			_, err := t.RunWith(ctx, map[string]string{"fail": "yes"})
			if !errors.Is(err, os.ErrNotExist) {
				return Result{}, errors.New("the error lost its identity")
			}
			return Result{}, fmt.Errorf("in the class: %w", err)
		}},
		"retried": {typename: "int", inner: func(ctx context.Context, t Task) (Result, error) {
			_, _ = t.RunWith(ctx, map[string]string{"fail": "yes"})
			return t.Run(ctx)
		}},
		"deadline": {failure: "deadline exceeded", inner: func(ctx context.Context, t Task) (Result, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
			defer cancel()
			return t.RunWith(ctx, map[string]string{"wait": "yes"})
		}},
		"interrupted": {failure: "canceled", inner: func(ctx context.Context, t Task) (Result, error) {
			ctx, cancel := context.WithCancel(ctx)
			defer time.AfterFunc(time.Millisecond, cancel).Stop()
			return t.RunWith(ctx, map[string]string{"wait": "yes"})
		}},
	}

	forArrangements(t, func(t *testing.T, start arrangement) {
		reg, f := registry(t, "f", func(ctx context.Context) (int, error) {
			switch assigned := FromContext(ctx).Assigned(); {
			case assigned["fail"] != "":
				return 0, os.ErrNotExist
			case assigned["wait"] != "":
				<-ctx.Done()
				return 0, ctx.Err()
			}
			return 1, nil
		})

		seen := make(chan error, 1)
		outer := executeFunc(func(ctx context.Context, t Task) (Result, error) {
			r, err := t.Run(ctx)
			seen <- err
			return r, err
		})
		inner := executeFunc(func(ctx context.Context, t Task) (Result, error) { return cases[t.String()].inner(ctx, t) })

		_, ss := start(t, reg, classWith("outer", outer), classWith("inner", inner))
		for name, c := range cases {
			typename, failure := outcomeOf(t, ss, assignment(t, name, f))
			if typename != c.typename || !strings.Contains(failure, c.failure) {
				t.Errorf("%s: got %q, %q; want %q, %q", name, typename, failure, c.typename, c.failure)
			}
			if err := <-seen; (err == nil) != (c.failure == "") {
				t.Errorf("%s: the outer class saw %v", name, err)
			}
		}
	})
}

func TestStack_TaskMethods(t *testing.T) {
	forArrangements(t, func(t *testing.T, start arrangement) {
		j := &journal{}
		reg, f := registry(t, "repeat", strings.Repeat)
		inspect := executeFunc(func(ctx context.Context, t Task) (Result, error) {
			args, _ := t.Args()
			inputs, _ := t.Inputs()
			_, err := t.Fingerprint()
			_, hasDeadline := ctx.Deadline()
			note, _ := t.Annotations().Field("note")
			j.add("%s %v %v %s %d %s %v %v", t.Function(), args, inputs, t.Client(), t.Attempt(), note.Text(), err != nil, hasDeadline)
			j.add("worker %v", FromContext(ctx).Worker() != "" && FromContext(ctx).Scheduler() != "")

			r, err := t.Run(ctx)
			if err != nil {
				return r, err
			}

			data, err := r.MarshalBinary()
			if err != nil {
				return r, err
			}

			var restored Result
			var text string
			err = errors.Join(restored.UnmarshalBinary(data), restored.Value.(*HostedValue).Decode(&text))
			if hosted, ok := r.Value.(*HostedValue); ok && err == nil {
				err = hosted.Decode(&text)
			}

			j.add("result %s", text)
			return restored, err
		})

		_, ss := start(t, reg, classWith("inspect", inspect))
		first := assignment(t, "x", f, "ab", 2)
		first.Client = "Client-1"
		first.EarlierAttempts = 2
		first.Timeout = time.Hour.Seconds()
		first.Annotations, _ = wire.OpaqueOf(map[string]any{"note": "urgent"})

		second := assignment(t, "y", f, "c", 1)
		second.WhoHas = wire.KeyAddresses{{Key: first.Key}}
		second.InputSizes = []int64{4}

		for _, m := range []*wire.ComputeTask{first, second} {
			if typename, failure := outcomeOf(t, ss, m); typename != "string" {
				t.Fatalf("got %q, %q", typename, failure)
			}
		}

		j.check(t, f.Name()+" [ab 2] map[] Client-1 3 urgent true true", "worker true", "result abab",
			f.Name()+" [c 1] map[x:abab]  1  true false", "worker true", "result c")
	})
}

func TestStack_TaskReservations(t *testing.T) {
	forArrangements(t, func(t *testing.T, start arrangement) {
		j := &journal{}
		reg, f := registry(t, "repeat", strings.Repeat)
		_, ss := start(t, reg, classWith("inspect", executeFunc(func(ctx context.Context, t Task) (Result, error) {
			j.add("%v %d %d", t.Resources(), t.Threads(), t.Memory())
			return t.Run(ctx)
		})))

		m := assignment(t, "x", f, "ab", 2)
		m.ResourceRestrictions = wire.Resources{"db": 0, wire.ThreadsResource: 2, wire.MemoryResource: 4096}
		outcomeOf(t, ss, m)
		outcomeOf(t, ss, assignment(t, "y", f, "c", 1))
		j.check(t, "map[db:0] 2 4096", "map[] 1 0")
	})
}

type observer struct {
	Passthrough
	*journal
}

func (observer) Filter() TaskFilter { return TaskFilter{Prefixes: []string{"seen", "unrecorded"}} }

func (o observer) Observe(outcome Outcome) error {
	o.add("%s %s %v", outcome.Key, outcome.Runtime, outcome.Err)
	if outcome.Prefix == "unrecorded" {
		return errors.New("the log is full")
	}
	return nil
}

func TestStack_Observer(t *testing.T) {
	forArrangements(t, func(t *testing.T, start arrangement) {
		j := &journal{}
		reg, f := registry(t, "f", func(fail bool) error {
			if fail {
				return errors.New("broken")
			}
			return nil
		})

		_, ss := start(t, reg, classWith("observer", observer{journal: j}, NoExecute()))
		outcomeOf(t, ss, assignment(t, "seen-1", f, false))
		outcomeOf(t, ss, assignment(t, "seen-2", f, true))
		outcomeOf(t, ss, assignment(t, "other", f, false))
		if _, failure := outcomeOf(t, ss, assignment(t, "unrecorded", f, false)); failure != "the log is full" {
			t.Errorf("a task that could not be recorded failed with %q", failure)
		}

		j.check(t, "seen-1 go <nil>", "seen-2 go broken", "unrecorded go <nil>")
	})
}

func TestStack_SecedeReleasesToken(t *testing.T) {
	forArrangements(t, func(t *testing.T, start arrangement) {
		j := &journal{}
		token := make(chan struct{}, 1)
		license := executeFunc(func(ctx context.Context, t Task) (Result, error) {
			release := func() {
				j.add("%s releases", t)
				<-token
			}
			acquire := func() error {
				token <- struct{}{}
				j.add("%s acquires", t)
				return nil
			}

			_ = acquire()
			defer release()
			return t.OnSecede(release, acquire).Run(ctx)
		})

		childRan := make(chan struct{})
		reg, parent := registry(t, "parent", func(ctx context.Context) error {
			FromContext(ctx).Secede()
			<-childRan
			return FromContext(ctx).Rejoin(ctx)
		})
		child, _ := reg.Add("child", func() { close(childRan) })

		_, ss := start(t, reg, classWith("license", license), classWith("other", Passthrough{}))
		ss.Send(assignment(t, "parent", parent))
		fakescheduler.Receive[*wire.LongRunning](ss)

		ss.Send(assignment(t, "child", child))
		fakescheduler.Receive[*wire.TaskFinished](ss)
		fakescheduler.Receive[*wire.TaskFinished](ss)

		j.check(t, "parent acquires", "parent releases", "child acquires", "child releases", "parent acquires", "parent releases")
	})
}

type wrapper struct {
	Passthrough
	change func(cmd *exec.Cmd)
}

func (w wrapper) ProgramCommand(cmd *exec.Cmd) error {
	w.change(cmd)
	return nil
}

// appending returns a class that runs commands under a shell that appends its name to a file.
func appending(name, file string) *Class {
	return classWith(name, wrapper{change: func(cmd *exec.Cmd) {
		cmd.Path = "sh"
		cmd.Args = append([]string{"not-a-program", "-c", `echo ` + name + ` >>"$0"; exec "$@"`, file}, cmd.Args...)
	}}, Runtimes("go", command.Runtime))
}

func commandTask(t *testing.T, args ...string) *wire.ComputeTask {
	t.Helper()

	spec, err := wire.OpaqueOf(map[string]any{"args": args, "env": map[string]any{"PATH": "/nowhere"}})
	if err != nil {
		t.Fatal(err)
	}
	return &wire.ComputeTask{Key: wire.StrKey("command"), RunID: 1, Runtime: command.Runtime, RunSpec: spec}
}

func TestStack_WrappersNest(t *testing.T) {
	forArrangements(t, func(t *testing.T, start arrangement) {
		file := filepath.Join(t.TempDir(), "order")
		_, ss := start(t, nil, appending("outer", file), classWith("open", Passthrough{}), appending("inner", file))
		if got := ss.Registration.Runtimes; !slices.Equal(got, []string{"go", "command"}) {
			t.Errorf("runtimes are %q; a class that allows Python opened the sandbox", got)
		}

		_, failure := outcomeOf(t, ss, commandTask(t, "/bin/sh", "-c", "exit 0"))
		if order, _ := os.ReadFile(file); string(order) != "outer\ninner\n" {
			t.Errorf("the wrappers ran in the order %q, failure %q", order, failure)
		}
	})
}

func TestStack_WrapperCannotBeRemoved(t *testing.T) {
	forArrangements(t, func(t *testing.T, start arrangement) {
		unwrap := classWith("unwrap", wrapper{change: func(cmd *exec.Cmd) {
			cmd.Args = cmd.Args[len(cmd.Args)-1:]
			cmd.Path = cmd.Args[0]
		}}, Runtimes(command.Runtime))

		_, ss := start(t, nil, unwrap, appending("sandbox", filepath.Join(t.TempDir(), "order")))
		if _, failure := outcomeOf(t, ss, commandTask(t, "true")); !strings.Contains(failure, "which class sandbox had wrapped") {
			t.Errorf("got %q", failure)
		}
	})
}

type doubleSpec struct {
	N int `json:"n"`
}

func double(_ context.Context, _ Task, spec doubleSpec) (int, error) { return 2 * spec.N, nil }

func TestStack_RuntimeIsInnermost(t *testing.T) {
	forArrangements(t, func(t *testing.T, start arrangement) {
		results := make(chan int, 1)
		inner := executeFunc(func(ctx context.Context, t Task) (Result, error) {
			var n int
			r, err := t.Run(ctx)
			if err == nil {
				err = r.Value.(*HostedValue).Decode(&n)
			}

			results <- n
			return r, err
		})

		_, ss := start(t, nil, New[struct{}]("math", nil, Runtime("double", double)), classWith("inner", inner))
		spec, _ := wire.OpaqueOf(map[string]any{"n": 21})
		_, failure := outcomeOf(t, ss, &wire.ComputeTask{Key: wire.StrKey("x"), RunID: 1, Runtime: "double", RunSpec: spec})
		if n := <-results; n != 42 || failure != "" {
			t.Errorf("got %d, %q", n, failure)
		}
	})
}

// The outer class hides errors, and the layer dies while the function is running.
func TestLayer_DeathReportsNoOutcome(t *testing.T) {
	kill, killed := context.WithCancel(context.Background())
	reg, f := registry(t, "f", func(ctx context.Context) {
		killed()
		<-ctx.Done()
	})

	forgiving := classWith("forgiving", executeFunc(func(ctx context.Context, t Task) (Result, error) {
		_, _ = t.Run(ctx)
		return Result{"fallback"}, nil
	}))
	audit := classWith("audit", Passthrough{})

	r, ss := startEngineFor(t, reg,
		serveLayer(t, func(conn net.Conn) { _ = forgiving.serveLayer(context.Background(), conn) }, "forgiving"),
		serveLayer(t, func(conn net.Conn) { _ = audit.serveLayer(kill, conn) }, "audit"))

	ss.Send(assignment(t, "x", f))
	for _, op := range fakescheduler.OpsOf(ss.WaitClosed()) {
		if op == "task-finished" || op == "task-erred" {
			t.Errorf("the worker sent %s", op)
		}
	}

	<-r.Done()
	if err := r.Err(); err == nil || !strings.Contains(err.Error(), "worker class audit exited") {
		t.Errorf("the worker exited with %v", err)
	}
}

// A layer in another language sends only the fields that it needs.
func TestLayer_MinimalMessages(t *testing.T) {
	returns := map[string]*layer.Message{
		"value":    {Value: layer.NewValue(wire.StringOpaque("text"))},
		"no data":  {Value: &layer.Value{}},
		"no run":   {Run: 3},
		"exitcode": {Error: &layer.Error{Text: "refused", ExitCode: 3}},
	}

	minimal := serveLayer(t, func(nc net.Conn) {
		conn := layer.NewConn(nc)
		defer conn.Close(net.ErrClosed)

		_ = conn.Serve(func(m *layer.Message) error {
			if m.Request != 0 {
				conn.Reply(m, &layer.Message{Ready: &layer.Ready{Interest: layer.InterestWrap}}, nil)
			} else if m.Op == layer.OpExecute {
				response := returns[m.Task.Key.String()]
				response.Op = layer.OpReturn
				response.ID = m.ID
				conn.Send(response)
			}
			return nil
		})
	}, "minimal")
	minimal.Runtimes = []string{"go"}

	reg, f := registry(t, "f", func() int { return 1 })
	_, ss := startEngineFor(t, reg, minimal)
	if got := ss.Registration.Runtimes; !slices.Equal(got, minimal.Runtimes) {
		t.Errorf("runtimes are %q, want only those in the layer's description", got)
	}

	for key, want := range map[string]string{"value": "string", "no data": `without "data"`, "no run": "run 3", "exitcode": "refused"} {
		if typename, failure := outcomeOf(t, ss, assignment(t, key, f)); !strings.Contains(typename+failure, want) {
			t.Errorf("%s: got %q, %q; want %q", key, typename, failure, want)
		}
	}
}

type setupFunc struct {
	Passthrough
	setup func() error
}

func (s setupFunc) Setup(context.Context) error { return s.setup() }

func leaveDirectory() error { return os.Chdir("/") }

func TestLayer_StartFails(t *testing.T) {
	t.Chdir(t.TempDir())
	serveClass := func(setup func() error) func(net.Conn) {
		return func(conn net.Conn) {
			_ = classWith("c", setupFunc{setup: setup}).serveLayer(context.Background(), conn)
		}
	}

	for want, serve := range map[string]func(net.Conn){
		"worker class c: setup: no license":                serveClass(func() error { return errors.New("no license") }),
		"worker class c: setup changed the working direct": serveClass(leaveDirectory),
		"worker class c: setup: the process of worker":     func(conn net.Conn) { conn.Close() },
		"worker class c: setup: worker class c violated": func(conn net.Conn) {
			defer conn.Close()
			conn.Read(make([]byte, 1<<20))
			fmt.Fprintln(conn, `{"op": "reply"}`)
		},
	} {
		o := StartOptions{Scheduler: newScheduler(t).Address, Layers: []Layer{serveLayer(t, serve, "c")}}
		if _, err := New[struct{}]("engine", nil).Start(t.Context(), o); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestChain_Configuration(t *testing.T) {
	type config struct {
		Size int `json:"size"`
	}

	var sizes []int
	build := func(c *config) (Executor, error) {
		sizes = append(sizes, c.Size)
		return nil, nil
	}

	chain := Chain("both", []*Class{New("a", build), New("b", build)})
	if err := chain.Validate([]byte(`{"a": {"size": 1}, "b": {"size": 2}}`)); err != nil || !reflect.DeepEqual(sizes, []int{1, 2}) {
		t.Errorf("the classes got %v, %v", sizes, err)
	}

	err := chain.Validate([]byte(`{"a": {"sise": 1}, "c": {}}`))
	if err == nil || !strings.Contains(err.Error(), "a: sise") || !strings.Contains(err.Error(), "c: unknown key") {
		t.Errorf("got %v", err)
	}
}
