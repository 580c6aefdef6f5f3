package gdask_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/randomvalues"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

var randomCount = flag.Uint64("random", 150, "number of random types whose values go through a worker process")

// meeting contains times and interface fields that hold typed values.
type meeting struct {
	At     time.Time
	ByTime map[time.Time]string
	Any    any
	Notes  map[string]any
	Err    error
	Data   []byte
}

// scan is a value that can be spilled to disk.
type scan struct {
	At   time.Time
	Data []byte
}

var (
	sameScan    = gdask.Func[scan]("values.scan", func(v scan) scan { return v })
	sameAny     = gdask.Func[any]("values.any", func(v any) any { return v })
	sameMeeting = gdask.Func[meeting]("values.meeting", func(v meeting) meeting { return v })
	recode      = gdask.Func[[]byte]("values.recode", decodeAndEncode)
	calendar    = gdask.Func[[]string]("values.calendar", calendarOf)
	inspect     = gdask.Func[string]("values.error", func(err error, others []error) string {
		return fmt.Sprint(err, err == io.EOF, len(others), errors.Is(others[0], fs.ErrNotExist), others[1] == nil) //nolint:errorlint // checks identity on purpose
	})
	encodeBadly = gdask.Func[any]("values.bad", func() any { return secretive{7} })
	openMirror  = gdask.ActorFunc[*mirror]("values.mirror", func() *mirror { return &mirror{} })
)

type mirror struct{ last any }

func (m *mirror) Show(v any) any {
	m.last = v
	return m.last
}

// decodeAndEncode round-trips a value of the random type generated from seed. This
// process cannot look that type up by name.
func decodeAndEncode(seed uint64, data []byte) ([]byte, error) {
	v, err := task.DecodeValue(wire.Opaque{Raw: data}, randomvalues.New(seed).Type)
	if err != nil {
		return nil, err
	}

	o, err := task.EncodeLarge(v)
	if err != nil {
		return nil, err
	}
	return o.Msgpack()
}

// calendarOf returns the properties of each time that a program can observe.
func calendarOf(times []time.Time) []string {
	var out []string
	for _, t := range times {
		for _, u := range []time.Time{t, t.AddDate(0, 6, 0), t.AddDate(1, 0, 0), time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, t.Location())} {
			out = append(out, u.Format(time.RFC3339Nano+" MST Monday"), fmt.Sprint(u.Unix(), u.YearDay(), u.IsDST()))
		}
	}
	return out
}

// inOtherZones reruns the test in a subprocess whose time zone differs from its workers'.
// It returns true in the parent and false in the subprocess.
func inOtherZones(t *testing.T) bool {
	t.Helper()

	const zone = "America/New_York"
	if os.Getenv("TZ") == zone {
		if name := time.Now().Location().String(); name != zone { // forces TZ to be read
			t.Fatalf("the local time zone is %s", name)
		}
		t.Setenv("TZ", "Asia/Tokyo")
		t.Setenv("LC_ALL", "tr_TR.UTF-8")
		return false
	}

	again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", fmt.Sprintf("-random=%d", *randomCount))
	again.Env = append(os.Environ(), "TZ="+zone)
	if out, err := again.CombinedOutput(); err != nil || !strings.Contains(string(out), "PASS") {
		t.Errorf("%v: %s", err, out)
	}
	return true
}

func timesOfAllZones() (times []time.Time) {
	for _, l := range randomvalues.Zones() {
		for _, month := range []time.Month{1, 7} {
			times = append(times, time.Date(2026, month, 31, 22, 30, 0, 5, l))
		}
	}
	return append(times, time.Time{}, time.Now(), time.Now().UTC())
}

func TestValues_WorkerInOtherTimeZone(t *testing.T) {
	if inOtherZones(t) {
		return
	}

	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, oneWorkerProcess())
	times := timesOfAllZones()
	got, err := calendar.Submit(c, times).Result(ctx)
	if want := calendarOf(times); err != nil || !slices.Equal(got, want) {
		t.Errorf("workers see\n%v, %v, want\n%v", got, err, want)
	}

	for _, at := range times {
		v := meeting{At: at.Round(0), ByTime: map[time.Time]string{at.Round(0): "x"}, Any: at.Round(0)}
		back, err := sameMeeting.Submit(c, v).Result(ctx)
		if err != nil || !reflect.DeepEqual(back, v) || back.ByTime[v.At] != "x" || back.At != v.At {
			t.Errorf("%v came back as %v, %v", v, back, err)
		}
	}
}

// TestValues_RandomRoundTrip uses a worker with a different time zone and
// locale from this process.
func TestValues_RandomRoundTrip(t *testing.T) {
	if inOtherZones(t) {
		return
	}

	ctx := testContext(t, 5*time.Minute)
	c := newClient(t, ctx, oneWorkerProcess())
	for seed := range *randomCount {
		g := randomvalues.New(seed)
		v := g.Value()
		o, err := task.EncodeLarge(v)
		if _, lost := errors.AsType[*task.LostDataError](err); lost && g.Refused {
			continue
		}

		data, err2 := o.Msgpack()
		must(t, errors.Join(err, err2))
		if data, err = recode.Submit(c, seed, data).Result(ctx); err != nil {
			t.Fatalf("seed %d, a %T: %v", seed, v, err)
		}

		got, err := task.DecodeValue(wire.Opaque{Raw: data}, g.Type)
		if err != nil || !randomvalues.Same(reflect.ValueOf(&v).Elem(), reflect.ValueOf(&got).Elem()) {
			t.Fatalf("seed %d, a %T:\n%+v\ncame back as\n%+v, %v", seed, v, v, got, err)
		}
	}
}

// Types and time zones are preserved in task and actor arguments and results, and in
// values shared between clients.
func TestValues_KeepTypesAndZones(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	if inOtherZones(t) {
		return
	}

	for _, kind := range []string{"processes", "other program"} {
		t.Run(kind, func(t *testing.T) { testAllPaths(t, clusterKinds[kind]) })
	}
}

func testAllPaths(t *testing.T, o cluster.LocalOptions) {
	ctx := testContext(t, 2*time.Minute)
	c := newClient(t, ctx, o)
	actor, err := openMirror.Submit(c).Result(ctx)
	must(t, err)

	queue := gdask.NewQueue[any](c, "values", 0)
	variable := gdask.NewVariable[any](c, "value")
	here := time.Now().Round(0)
	for _, v := range []any{
		int64(5), []string{"a"}, map[string]int16{"a": 1}, time.Second, here, &meeting{At: here, Any: uint8(3), Data: make([]byte, 3<<20)},
		[]any{meeting{At: here.UTC()}, []float32{1}, nil}, map[string]any{"at": here, "n": int32(1), "list": []int{}}, tallyCount(3),
	} {
		ways := map[string]func() (any, error){
			"argument and result": func() (any, error) { return sameAny.Submit(c, v).Result(ctx) },
			"delayed call":        func() (any, error) { return sameAny.Delay(v).Compute(ctx, c) },
			"result of another task": func() (any, error) {
				first := sameAny.With(gdask.Options{Workers: []string{"0"}}).Submit(c, v)
				return sameAny.With(gdask.Options{Workers: []string{"1"}}).Submit(c, first).Result(ctx)
			},
			"scattered": func() (any, error) { return scatterAny(t, ctx, c, v).Result(ctx) },
			"actor":     func() (any, error) { return gdask.Call[any](ctx, actor, "Show", v).Result(ctx) },
			"item of a queue": func() (any, error) {
				must(t, queue.Put(ctx, v))
				return queue.Get(ctx)
			},
			"variable": func() (any, error) {
				must(t, variable.Set(ctx, v))
				return variable.Get(ctx)
			},
			"dataset": func() (any, error) { return throughDataset(ctx, c, v) },
		}

		for name, send := range ways {
			if got, err := send(); err != nil || !reflect.DeepEqual(got, v) {
				t.Errorf("%s: %.200v, a %T, came back as %.200v, a %T, %v", name, v, v, got, got, err)
			}
		}
	}
}

// tallyCount is a type that appears in no function signature.
type tallyCount uint16

func throughDataset(ctx context.Context, c *gdask.Client, v any) (any, error) {
	f := sameAny.Submit(c, v)
	if err := gdask.Publish(ctx, c, "values", []*gdask.Future[any]{f}, gdask.Override); err != nil {
		return nil, err
	}

	shared, err := gdask.Dataset[any](ctx, c, "values")
	if err != nil {
		return nil, err
	}
	return shared[0].Result(ctx)
}

// TestSpill_KeepsTimeZones checks that spilling a value preserves its time zones.
func TestSpill_KeepsTimeZones(t *testing.T) {
	if inOtherZones(t) {
		return
	}

	ctx := testContext(t, 2*time.Minute)
	o := smallMemoryTarget(t, oneWorkerProcess())
	c := newClient(t, ctx, o)
	here := time.Now().Round(0)
	var futures []*gdask.Future[scan]
	for i := range 12 {
		futures = append(futures, sameScan.Submit(c, scan{At: here.AddDate(0, i, 0), Data: make([]byte, 1<<20)}))
	}

	must(t, gdask.Wait(ctx, futures...))
	testprofile.Eventually(t, "the writing of what is too much", func() bool { return len(filesOnDisk(t, o)) > 0 })
	got, err := gdask.Gather(ctx, futures)
	must(t, err)

	for i, v := range got {
		if v.At != here.AddDate(0, i, 0) {
			t.Errorf("time %d came back as %v", i, v.At)
		}
	}
}

// TestArguments_ErrorValues checks that an error passed as an argument keeps its message and
// matches the errors registered in both processes.
func TestArguments_ErrorValues(t *testing.T) {
	for kind, o := range clusterKinds {
		ctx := testContext(t, time.Minute)
		c := newClient(t, ctx, o)
		_, missing := os.Open("/does/not/exist")
		got, err := inspect.Submit(c, io.EOF, []error{missing, nil}).Result(ctx)
		if want := "EOF true 2 true true"; err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", kind, got, err, want)
		}
	}
}

// TestValues_UnencodableResult checks that errors.As finds the error
// for an unserializable result.
func TestValues_UnencodableResult(t *testing.T) {
	for kind, o := range clusterKinds {
		ctx := testContext(t, time.Minute)
		c := newClient(t, ctx, o)
		_, err := encodeBadly.Submit(c).Result(ctx)
		if lost, ok := errors.AsType[*task.LostDataError](err); !ok || lost.Type != "gdask_test.secretive" {
			t.Errorf("%s: got %v", kind, err)
		}
	}
}
