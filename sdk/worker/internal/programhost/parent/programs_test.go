package parent

import (
	"bytes"
	"context"
	"errors"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// newPrograms returns a Programs that runs the fake program host for every program.
func newPrograms(t *testing.T, s Settings) *Programs {
	t.Helper()

	if s.Open == nil {
		s.Open = func(_ context.Context, id string) (*program.Executable, error) {
			path, err := os.Executable()
			if err != nil {
				return nil, err
			}
			f, err := os.Open(path)
			return &program.Executable{ID: id, Name: "fake", Path: path, File: f, OS: runtime.GOOS}, err
		}
	}

	s.Slots = max(s.Slots, 1)
	s.Welcome = func() programhost.Welcome { return programhost.Welcome{} }

	if s.HandleRequest == nil {
		s.HandleRequest = func(context.Context, string, *programhost.Request) (wire.Opaque, error) {
			return wire.Opaque{}, errors.New("no answer")
		}
	}

	if s.OnExit == nil {
		s.OnExit = func() {}
	}
	if s.Logger == nil {
		s.Logger = hclog.NewNullLogger()
	}

	p := New(s)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()

		p.Close(ctx)
		if p.socket != nil {
			if _, err := os.Stat(p.socket.dir); !os.IsNotExist(err) {
				t.Errorf("the directory of the socket is left over: %v", err)
			}
		}
	})
	return p
}

func borrow(t *testing.T, p *Programs, program string) *Connection {
	t.Helper()
	s, err := p.Borrow(t.Context(), program, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func prepare(t *testing.T, s *Connection, call string, inputs ...any) programhost.Run {
	t.Helper()

	r := programhost.Run{ID: s.NewID(), Key: wire.StrKey("x"), Call: wire.StringOpaque(call)}
	for _, v := range inputs {
		in, err := s.Input(wire.StrKey("in"), v)
		if err != nil {
			t.Fatal(err)
		}
		r.Inputs = append(r.Inputs, in)
	}
	return r
}

// call executes calls in one of the program's hosts and returns the stored result of each.
func call(t *testing.T, p *Programs, program string, calls ...string) []any {
	t.Helper()

	s := borrow(t, p, program)
	defer s.Return()

	runs := make([]programhost.Run, len(calls))
	for i, c := range calls {
		runs[i] = prepare(t, s, c)
	}
	return do(t, s, runs...)
}

// run calls report for each result.
func run(s *Connection, runs []programhost.Run, report func(*programhost.Result)) error {
	return s.Run(runs, func(results []programhost.Result) {
		for i := range results {
			report(&results[i])
		}
	})
}

func do(t *testing.T, s *Connection, runs ...programhost.Run) (stored []any) {
	t.Helper()

	err := run(s, runs, func(r *programhost.Result) {
		if r.Run != runs[len(stored)].ID || r.Failure != nil {
			t.Errorf("result %d is %+v", len(stored), r)
		}
		stored = append(stored, s.Stored(r))
	})
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

func TestRuns_Grouped(t *testing.T) {
	p := newPrograms(t, Settings{})
	if got := call(t, p, "a", "return 1", "return 2", "return 3"); !slices.Equal(got, []any{1, 2, 3}) {
		t.Errorf("got %v", got)
	}
	if a, b := call(t, p, "a", "pid"), call(t, p, "a", "pid"); a[0] != b[0] {
		t.Errorf("the program has the processes %v and %v", a, b)
	}
	if a, b := call(t, p, "a", "pid"), call(t, p, "b", "pid"); a[0] == b[0] {
		t.Error("two programs share a process")
	}
}

// The program host stores 1 but sends 2 as the inline copy.
func TestValues_PreferLocalCopy(t *testing.T) {
	p := newPrograms(t, Settings{})
	vs := []*Value{call(t, p, "a", "copy")[0].(*Value), call(t, p, "a", "keep 1000")[0].(*Value)}
	if v, err := vs[0].As(reflect.TypeFor[int]()); v != 2 || err != nil {
		t.Errorf("got %v, %v", v, err)
	}

	fetched := Fetch(vs, nil)
	if !bytes.Equal(fetched[0].Value.Raw, []byte{2}) || fetched[1].Value.Nbytes() < 1000 {
		t.Errorf("fetched %+v", fetched)
	}

	vs[0].Release()
	vs[1].Release()
	awaitNoValues(t, p)
}

func TestValues_StayInHost(t *testing.T) {
	p := newPrograms(t, Settings{})
	v := call(t, p, "a", "keep 100000")[0].(*Value)
	if v.Nbytes != 100000 || v.Type != "[]uint8" {
		t.Errorf("the worker knows %+v", v)
	}

	s := borrow(t, p, "a")
	if got := do(t, s, prepare(t, s, "lengths", v, v)); got[0] != 200000 {
		t.Errorf("the same program host read %v bytes", got)
	}
	s.Return()

	other := borrow(t, p, "b")
	defer other.Return()

	if got := do(t, other, prepare(t, other, "lengths", v)); got[0] != 100000 {
		t.Errorf("another program host read %v bytes", got)
	}

	v.Retain()
	v.Release()
	if got := call(t, p, "a", "handles"); got[0] != 1 {
		t.Errorf("the program host has %v values", got)
	}

	v.Release()
	if got := call(t, p, "a", "handles"); got[0] != 0 {
		t.Errorf("the program host has still %v values", got)
	}
}

func TestValues_FetchMany(t *testing.T) {
	p := newPrograms(t, Settings{})
	kept := call(t, p, "a", "keep 1", "keep 22", "keep 70000000", "keep 3")
	kept = append(kept, call(t, p, "b", "keep 5")...)

	vs := make([]*Value, len(kept))
	for i, v := range kept {
		vs[i] = v.(*Value)
		defer vs[i].Release()
	}

	for i, f := range Fetch(vs, nil) {
		got, err := task.DecodeValue(f.Value, nil)
		if b, _ := got.([]byte); err != nil || f.Err != nil || int64(len(b)) != vs[i].Nbytes {
			t.Errorf("value %d has %d bytes, %v, %v", i, len(b), err, f.Err)
		}
	}
}

func TestInputs_LargeSentOnce(t *testing.T) {
	p := newPrograms(t, Settings{})
	o, err := task.EncodeValue(make([]byte, 100000))
	if err != nil {
		t.Fatal(err)
	}

	v := values.NewEncoded(o)
	first, second := borrow(t, p, "a"), borrow(t, p, "a")
	defer first.Return()
	defer second.Return()

	early := prepare(t, first, "lengths", v, v)
	if in := prepare(t, second, "lengths", v).Inputs[0]; in.Handle != 0 || in.Value.IsZero() {
		t.Errorf("another connection sends %+v before the program host has the value", in)
	}
	if got := do(t, first, early); got[0] != 200000 {
		t.Errorf("the program host read %v bytes", got)
	}
	if in := prepare(t, second, "lengths", v).Inputs[0]; in.Handle != early.Inputs[0].Handle || !in.Value.IsZero() {
		t.Errorf("the value is sent again: %+v", in)
	}

	second.dropInputs()
	h := first.programHost

	h.handles.expireInputs(time.Now())
	if got := do(t, first, prepare(t, first, "handles")); got[0] != 1 {
		t.Errorf("the program host has %v inputs", got)
	}

	h.handles.expireInputs(time.Now().Add(inputTTL))
	if got := do(t, first, prepare(t, first, "handles")); got[0] != 0 {
		t.Errorf("the program host has still %v inputs", got)
	}
}

func TestInputs_ReleasedUnderMemoryPressure(t *testing.T) {
	p := newPrograms(t, Settings{})
	o, err := task.EncodeValue(make([]byte, 100000))
	if err != nil {
		t.Fatal(err)
	}

	s := borrow(t, p, "a")
	defer s.Return()

	do(t, s, prepare(t, s, "lengths", values.NewEncoded(o)))
	used := prepare(t, s, "lengths", values.NewEncoded(o))

	p.ReleaseUnusedInputs()
	if n := len(s.programHost.handles.inputs); n != 1 {
		t.Errorf("the worker keeps %d inputs, want that of the next run", n)
	}

	do(t, s, used)
	p.ReleaseUnusedInputs()

	_, _ = p.Request(t.Context(), "a", "ping", wire.Opaque{}) // any response proves that the release was read
	if got := do(t, s, prepare(t, s, "handles")); got[0] != 0 {
		t.Errorf("the program host has still %v inputs", got)
	}
}

func TestRuns_Cancel(t *testing.T) {
	p := newPrograms(t, Settings{})
	s := borrow(t, p, "a")
	defer s.Return()

	waiting := prepare(t, s, "wait")
	s.Cancel(waiting.ID, "timeout")

	err := run(s, []programhost.Run{waiting}, func(r *programhost.Result) {
		if r.Outcome != programhost.Failed || r.Failure.Text != "timeout" {
			t.Errorf("got %+v", r)
		}
	})
	if err != nil {
		t.Error(err)
	}
}

// A seceded run keeps its connection, so the program host opens more.
func TestConnections_AddedOnSecede(t *testing.T) {
	p := newPrograms(t, Settings{Slots: 1})
	const n = 5
	done := make(chan error, n)
	connections := make(chan *Connection, n)
	var runs []uint64
	for range n {
		s := borrow(t, p, "a")
		seceding := prepare(t, s, "secede")
		runs = append(runs, seceding.ID)

		go func() {
			defer s.Return()
			done <- run(s, []programhost.Run{seceding}, func(r *programhost.Result) {
				if r.Outcome == programhost.Seceded {
					connections <- s
				}
			})
		}()
		<-connections
	}

	s := borrow(t, p, "a")
	defer s.Return()

	for _, id := range runs {
		s.Cancel(id, "cancelled")
	}

	for range n {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func TestHost_RestartsAfterExit(t *testing.T) {
	p := newPrograms(t, Settings{})
	kept := call(t, p, "a", "keep 10")[0].(*Value)
	s := borrow(t, p, "a")
	finished := 0
	err := run(s, []programhost.Run{prepare(t, s, "exit 3"), prepare(t, s, "return 1")}, func(*programhost.Result) { finished++ })
	s.Return()

	exit, ok := errors.AsType[*ExitError](err)
	if !ok || exit.Code != 3 || finished != 0 || !strings.Contains(err.Error(), "exit code 3") ||
		!strings.Contains(err.Error(), "giving up") {
		t.Errorf("got %v", err)
	}
	if _, err := kept.Encode(); !errors.Is(err, exit) || !errors.Is(kept.Lost(), exit) {
		t.Errorf("a lost value: %v", err)
	}
	if got := call(t, p, "a", "return 1"); got[0] != 1 {
		t.Errorf("the next program host returned %v", got)
	}

	s = borrow(t, p, "a")
	defer s.Return()

	if _, err := s.Input(wire.StrKey("k"), kept); !errors.Is(err, exit) {
		t.Errorf("a lost input: %v", err)
	}
}

func TestHost_ReportsSignal(t *testing.T) {
	p := newPrograms(t, Settings{})
	s := borrow(t, p, "a")
	defer s.Return()

	_ = syscall.Kill(s.programHost.process.Pid(), syscall.SIGKILL)
	err := run(s, []programhost.Run{prepare(t, s, "wait")}, func(*programhost.Result) {})
	if err == nil || !strings.Contains(err.Error(), "signal: killed") {
		t.Errorf("got %v", err)
	}
}

func TestHost_StartFailures(t *testing.T) {
	for _, tt := range []struct {
		start string
		want  []string
	}{
		{"exit", []string{`program "fake" failed to start`, "exit code 127; does its main function start", "libx.so"}},
		{"old", []string{`program "fake" failed to start`, "supports versions 0 to 0", "build both with the same version of gdask"}},
		{"silent", []string{`program "fake" failed to start`, "did not connect: process", "has been idle for 100ms"}},
		{"killed", []string{`program "fake" failed to start`, "exited before connecting: signal: killed"}},
		{"late", []string{`program "fake" failed to start`, "socket directory was removed"}},
	} {
		t.Run(tt.start, func(t *testing.T) {
			t.Setenv(startEnv, tt.start)
			s := Settings{}
			if tt.start == "silent" {
				s.StartTimeout = 100 * time.Millisecond
			}

			p := newPrograms(t, s)
			_, err := p.Borrow(t.Context(), "a", nil)
			if start, ok := errors.AsType[*StartError](err); !ok ||
				(start.Death() != nil) != slices.Contains([]string{"silent", "killed", "late"}, tt.start) {
				t.Errorf("whether it may start at another time is wrong in %#v", err)
			}

			for _, want := range tt.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q in it", err, want)
				}
			}
		})
	}
}

// Scripts are not Go programs, so the hint does not apply.
func TestHost_MainHintOnlyForBinaries(t *testing.T) {
	if hint := mainHint(&program.Executable{}); hint != "" {
		t.Errorf("a script is asked: %s", hint)
	}
}

// A language that runs one function at a time per process gets multiple processes.
func TestMaxRuns(t *testing.T) {
	t.Setenv(maxRunsEnv, "1")

	p := newPrograms(t, Settings{Slots: 3})
	pids := map[any]bool{}
	var held []*Connection
	for range 3 {
		s := borrow(t, p, "a")
		held = append(held, s)
		pids[do(t, s, prepare(t, s, "pid"))[0]] = true
	}

	if len(pids) != 3 {
		t.Errorf("three runs at a time have %d processes", len(pids))
	}

	v := do(t, held[0], prepare(t, held[0], "keep 1000"))[0].(*Value)
	defer v.Release()

	if got := do(t, held[1], prepare(t, held[1], "lengths", v)); got[0] != 1000 {
		t.Errorf("another process of the program read %v bytes", got)
	}

	for _, s := range held {
		s.Return()
	}

	s, err := p.Borrow(t.Context(), "a", v)
	if err != nil || s.programHost != v.programHost {
		t.Errorf("another process is chosen than that with the input, %v", err)
	}

	s.Return()
	if got := call(t, p, "a", "pid"); !pids[got[0]] {
		t.Error("a further process was started although others are free")
	}
}

// A program host with too many open files cannot open another connection.
func TestConnections_BoundedWait(t *testing.T) {
	t.Setenv(maxWorkEnv, "1")
	p := newPrograms(t, Settings{})
	v := call(t, p, "a", "keep 100000")[0].(*Value)
	defer v.Release()

	c := borrow(t, p, "a")
	p.settings.StartTimeout = 100 * time.Millisecond // now applies only to new connections
	if _, err := v.Encode(); err == nil || !strings.Contains(err.Error(), "ulimit -n") {
		t.Errorf("got %v", err)
	}

	c.Return()
	if _, err := v.Encode(); err != nil {
		t.Error(err)
	}
}
