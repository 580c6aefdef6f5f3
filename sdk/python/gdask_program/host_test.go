//go:build python

package gdaskprogram_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/programhost"
	gdaskprogram "github.com/gdask/gdask/sdk/python/gdask_program"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func TestConformance(t *testing.T) {
	conformance.ProgramHost(t, conformance.Program{Path: executable(t, "testdata/conformance.py")})
}

func TestFunctionsAreThoseOfTheFile(t *testing.T) {
	p := start(t, "testdata/functions.py")
	if p.hello.Language != "python" || p.hello.MaxRuns != 1 || p.hello.Version != 1 {
		t.Errorf("got %+v", p.hello)
	}
	if !slices.Contains(p.hello.Functions, programhost.Function{Name: "total", Signature: "total(x: numpy.ndarray)"}) {
		t.Errorf("got %v", p.hello.Functions)
	}
}

func TestValuesArriveAndComeBack(t *testing.T) {
	p := start(t, "testdata/functions.py")
	if v := of[int](p, "add", 2, 40); v != 42 {
		t.Errorf("got %v", v)
	}
	large := make([]float64, 100_000)
	large[7] = 7
	for _, v := range []any{nil, true, 1 << 40, -5, 1.5, "grüße", "\xff\x00", strings.Repeat("x", 70_000), []byte("abc"), make([]byte, 300_000),
		[]any{1, "a", []any{}}, map[string]any{"a": []any{1.5}, "b": nil}, large, []string{"a", "b"},
		map[string]any{"text": strings.Repeat("ü", 70_000), "bytes": make([]byte, 70_000), "more": []any{strings.Repeat("x", 300_000)}},
		slices.Repeat([]string{"many", strings.Repeat("x", 1000)}, 300), append(slices.Repeat([]string{"many"}, 100_000), strings.Repeat("x", 70_000))} {
		as := reflect.TypeOf(v)
		if _, ok := v.([]any); ok {
			as = nil // decoding with a type would change the types of nested numbers
		}
		if got := p.value(p.run(p.call("echo", v))[0], as); !reflect.DeepEqual(got, v) {
			t.Errorf("%T: got a %T, which is not equal", v, got)
		}
	}
	for _, n := range []int{2, 100_000} { // regardless of size
		if k := of[string](p, "kind", make([]float64, n)); k != "list" {
			t.Errorf("%d numbers arrive as %s", n, k)
		}
		if k := of[string](p, "kind_of_array", make([]float64, n)); !strings.HasPrefix(k, "ndarray float64 ") {
			t.Errorf("%d numbers arrive as %s", n, k)
		}
	}
}

func TestTimesKeepTheirZone(t *testing.T) {
	p := start(t, "testdata/functions.py")
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	noon := time.Date(2026, 7, 1, 12, 0, 0, 5000, time.UTC)
	for want, at := range map[string]time.Time{"12:00 UTC": noon, "14:00 CEST": noon.In(berlin), "07:00 EST": noon.In(time.FixedZone("EST", -5*3600))} {
		if got := of[string](p, "clock", at); got != want {
			t.Errorf("Python sees %s, want %s", got, want)
		}
		if got := of[time.Time](p, "echo", at); !got.Equal(at) || got.Format("15:04 MST") != want {
			t.Errorf("%v came back as %v", at, got)
		}
	}
}

func TestArraysStayInTheProgramAndAreRead(t *testing.T) {
	p := start(t, "testdata/functions.py")
	r := p.run(p.call("ramp", 1_000_000))[0]
	if !r.Kept || r.Nbytes < 8_000_000 || r.Type != "numpy.ndarray" || r.Start == 0 || r.Stop < r.Start {
		t.Errorf("got %+v", r)
	}
	sum := p.call("total", wire.StrKey("x"))
	sum.Inputs = []programhost.Input{{Key: wire.StrKey("x"), Handle: r.Run}}
	if v := p.value(p.run(sum)[0], reflect.TypeFor[float64]()); v != 499999500000.0 {
		t.Errorf("the sum is %v", v)
	}
	if v, _ := p.value(r, reflect.TypeFor[[]float64]()).([]float64); len(v) != 1_000_000 || v[999_999] != 999_999 {
		t.Errorf("got %d numbers", len(v))
	}
	p.send(p.control, &programhost.ToHost{Release: []uint64{r.Run}})
	p.send(p.control, &programhost.ToHost{Request: &programhost.Request{ID: 1, Op: programhost.OpCallStack}})
	p.receive(p.control) // the reply confirms that the release was handled
	p.send(p.work, &programhost.ToHost{Get: []uint64{r.Run}})
	if v := p.receive(p.work).Values[0]; !strings.Contains(v.Error, "no value") {
		t.Errorf("the value is there after its release: %v", v.Error)
	}
}

func TestValuesAreTheSameInAnotherProcess(t *testing.T) {
	a, b := start(t, "testdata/functions.py"), start(t, "testdata/functions.py")
	for _, c := range []struct{ function, then, want string }{
		{"matrix", "kind_of_array", "ndarray int64 (2, 3)"}, {"parts", "kind", "dict"}, {"matrix", "is_writeable", "false"},
		{"large_matrix", "kind_of_array", "ndarray float32 (300, 200)"}, {"large_matrix", "is_writeable", "false"},
	} {
		r := a.run(a.call(c.function))[0]
		moved := r.Value // small values are sent with the result
		if r.Kept {
			moved = a.encoded(r.Run)
		}
		for _, p := range []*program{a, b} {
			use := p.call(c.then, wire.StrKey("x"))
			use.Inputs = []programhost.Input{{Key: wire.StrKey("x"), Handle: r.Run}}
			if p == b || !r.Kept {
				use.Inputs[0] = programhost.Input{Key: wire.StrKey("x"), Handle: 1 << 40, Value: moved}
			}
			v := p.value(p.run(use)[0], nil)
			if s := fmt.Sprint(v); s != c.want {
				t.Errorf("%s of %s: got %s, want %s", c.then, c.function, s, c.want)
			}
		}
	}
	model := a.run(a.call("train", 3))[0]
	use := b.call("predict", wire.StrKey("m"), 5)
	use.Inputs = []programhost.Input{{Key: wire.StrKey("m"), Value: a.encoded(model.Run)}}
	if v := b.value(b.run(use)[0], reflect.TypeFor[int]()); v != 15 {
		t.Errorf("an object of the program's own class gives %v", v)
	}
	if _, err := task.DecodeValue(a.encoded(model.Run), nil); err == nil || !strings.Contains(err.Error(), "Python object") {
		t.Errorf("Go reads it with the error %v", err)
	}
}

func TestGoReadsArrays(t *testing.T) {
	p := start(t, "testdata/functions.py")
	if v := of[[][]int](p, "matrix"); !reflect.DeepEqual(v, [][]int{{0, 1, 2}, {3, 4, 5}}) {
		t.Errorf("got %v", v)
	}
	type parts struct {
		Scores []float64 `msgpack:"scores"`
		Pair   []any     `msgpack:"pair"`
		Flags  []bool    `msgpack:"flags"`
	}
	if v := of[parts](p, "parts"); !reflect.DeepEqual(v, parts{[]float64{0.5, 1.5}, []any{1, "two"}, []bool{true, false}}) {
		t.Errorf("got %#v", v)
	}
}

func TestErrorsSayWhatHappened(t *testing.T) {
	p := start(t, "testdata/functions.py")
	for _, c := range []struct {
		run  programhost.Run
		want string
	}{
		{p.call("fail", "no such file"), "ValueError: no such file"},
		{p.call("fail_strangely"), "ValueError: ?"},
		{p.call("leave"), "SystemExit: no more"},
		{p.call("ad", 1, 2), `no function 'ad'; did you mean 'add'? available: Model, add`},
		{p.call("add", 1), "missing 1 required positional argument"},
		{p.call("add", wire.StrKey("gone")), "gone"},
	} {
		r := p.run(c.run)[0]
		if r.Outcome != programhost.Failed || !strings.Contains(r.Failure.Text, c.want) {
			t.Errorf("got %q %+v, want %s", r.Outcome, r.Failure, c.want)
		}
	}
	actor := p.call("train", 1)
	actor.Actor = true
	if r := p.run(actor)[0]; r.Outcome != programhost.Failed || !strings.Contains(r.Failure.Text, "do not support actors") {
		t.Errorf("got %+v", r)
	}
	r := p.run(p.call("fail", "x"))[0]
	if tb := r.Failure.Traceback; !strings.Contains(tb, `File "functions.py", line`) ||
		!strings.Contains(tb, "raise ValueError(text)") || strings.Contains(tb, "host.py") {
		t.Errorf("the traceback is %s", tb)
	}
	if r := p.run(p.call("again"))[0]; r.Outcome != programhost.Reschedule {
		t.Errorf("got %+v", r)
	}
}

// A library that is missing from the worker's Python can be installed while the program
// is running.
func TestMissingLibrariesAreNamed(t *testing.T) {
	p := start(t, "testdata/lacking.py")
	r := p.run(p.call("table"))[0]
	if r.Outcome != programhost.Failed || !strings.Contains(r.Failure.Text, "is missing a_missing_library and another; run") {
		t.Errorf("got %+v", r.Failure)
	}
	if err := os.MkdirAll(filepath.Join(p.directory, "another/missing/one"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(p.directory, "a_missing_library.py"), []byte("answer = 42\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if v := of[int](p, "table"); v != 42 {
		t.Errorf("got %d", v)
	}
}

func TestAnOldPythonIsNamed(t *testing.T) {
	python := os.Getenv("GDASK_PYTHON")
	t.Setenv("GDASK_PYTHON", "")
	const asIfOld = `import runpy, sys; sys.version_info = (3, 6, 8); runpy.run_path(sys.argv[1], run_name="__main__")`
	out, err := exec.Command(python, "-c", asIfOld, executable(t, "testdata/functions.py")).CombinedOutput()
	if text := string(out); err == nil || !strings.Contains(text, "require Python "+gdaskprogram.OldestPython+" or newer") ||
		!strings.Contains(text, "is 3.6") {
		t.Errorf("%v: %s", err, out)
	}
}

// The program must connect before importing, or the worker would time out waiting for it.
func TestProgramsThatTakeLongToImport(t *testing.T) {
	t.Parallel()
	p := start(t, "testdata/slow.py") // connected, but still importing
	if len(p.hello.Functions) > 0 {
		t.Errorf("it says that it has %v", p.hello.Functions)
	}
	if err := os.WriteFile(filepath.Join(p.directory, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if v := of[int](p, "answer"); v != 42 {
		t.Errorf("got %d", v)
	}
}

func TestCancelAndTimeoutEndFunctions(t *testing.T) {
	p := start(t, "testdata/functions.py")
	for name, says := range map[string]string{"sleep": "asleep", "spin": "spinning"} {
		run := p.call(name)
		p.send(p.work, &programhost.ToHost{Runs: []programhost.Run{run}})
		p.printed(says)
		p.send(p.control, &programhost.ToHost{Cancel: []programhost.Cancel{{Run: run.ID, Cause: "cancelled"}}})
		if r := p.results(1)[0]; r.Outcome != programhost.Failed || r.Failure.Text != "cancelled" {
			t.Errorf("%s: got %+v", name, r)
		}
		run = p.call(name)
		run.Timeout = 0.01
		if r := p.run(run)[0]; r.Outcome != programhost.Failed || r.Failure.Text != "timeout of 0.01 s exceeded" {
			t.Errorf("%s: got %+v", name, r)
		}
	}
	early := p.call("sleep")
	p.send(p.work, &programhost.ToHost{Cancel: []programhost.Cancel{{Run: early.ID, Cause: "cancelled"}}, Runs: []programhost.Run{early}})
	if r := p.results(1)[0]; r.Outcome != programhost.NotBegun {
		t.Errorf("got %+v for a run that was cancelled before", r)
	}
}

func TestLongFunctionsGiveOthersBack(t *testing.T) {
	p := start(t, "testdata/functions.py")
	long, waiting := p.call("sleep"), p.call("add", 2, 2)
	p.send(p.work, &programhost.ToHost{Runs: []programhost.Run{long, waiting}})
	if got := p.results(1); got[0].Run != waiting.ID || got[0].Outcome != programhost.NotBegun {
		t.Errorf("got %+v", got)
	}
	p.printed("asleep")
	p.send(p.control, &programhost.ToHost{Request: &programhost.Request{ID: 5, Op: programhost.OpCallStack}})
	a := p.receive(p.control).Answer
	stack, err := task.DecodeValue(a.Body, reflect.TypeFor[map[string][]string]())
	if lines := strings.Join(stack.(map[string][]string)["sleep"], ""); err != nil || !strings.Contains(lines, "time.sleep(600)") {
		t.Errorf("the call stack is %v, %v", stack, err)
	}
	p.send(p.control, &programhost.ToHost{Cancel: []programhost.Cancel{{Run: long.ID, Cause: "cancelled"}}})
	p.results(1)
}

func TestProfileShowsWhereFunctionsAre(t *testing.T) {
	p := start(t, "testdata/functions.py")
	long := p.call("sleep")
	p.send(p.work, &programhost.ToHost{Runs: []programhost.Run{long}})
	profileOf := func(key string) *profile.Tree {
		body, err := wire.OpaqueOf(map[string]any{"key": key, "start": 1, "stop": nil})
		if err != nil {
			t.Fatal(err)
		}
		p.send(p.control, &programhost.ToHost{Request: &programhost.Request{ID: 1, Op: programhost.OpProfile, Body: body}})
		tree, err := profile.Decode(p.receive(p.control).Answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		return tree
	}
	found := profileOf("sleep")
	for limit := time.Now().Add(time.Minute); found.Count() == 0; found = profileOf("sleep") {
		if time.Now().After(limit) {
			t.Fatal("there are no samples of a function that runs")
		}
	}
	if name, file, _ := found.Callees()[0].Describe(); name != "sleep" || !strings.HasSuffix(file, "functions.py") {
		t.Errorf("the profile begins with the function %s of %s", name, file)
	}
	if n := profileOf("another").Count(); n != 0 {
		t.Errorf("%d samples of a task that does not run", n)
	}
	p.send(p.control, &programhost.ToHost{Cancel: []programhost.Cancel{{Run: long.ID, Cause: "cancelled"}}})
	p.results(1)
}

func TestProgramEndsWithItsWorker(t *testing.T) {
	idle := start(t, "testdata/functions.py")
	idle.send(idle.control, &programhost.ToHost{Stop: &programhost.Stop{Patience: 60}})
	idle.printed("exit functions run")
	if err := <-idle.ended; err != nil {
		t.Errorf("after a stop: %v", err)
	}
	busy := start(t, "testdata/functions.py")
	busy.send(busy.work, &programhost.ToHost{Runs: []programhost.Run{busy.call("spin")}})
	busy.printed("spinning")
	if err := busy.control.Close(); err != nil {
		t.Fatal(err)
	}
	busy.printed("exit functions run")
	<-busy.ended
}
