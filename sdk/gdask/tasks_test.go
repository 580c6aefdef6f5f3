package gdask_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/gdask"
)

var (
	describeTask     = gdask.Func[map[string]any]("inside", inspectTask)
	rescheduleOnce   = gdask.Func[string]("again", runAgain)
	secedeUntilFile  = gdask.Func[int]("stepaside", secedeAndRejoin)
	touchFile        = gdask.Func[int]("touchfile", touch)
	succeedThirdTime = gdask.Func[int]("thirdtime", failTwice)
	returnNoFuture   = gdask.Func[*gdask.Future[int]]("returnNoFuture", func(ctx context.Context) (*gdask.Future[int], error) {
		return nil, ctx.Err()
	})
)

// These functions submit themselves, so registering them in their declarations would be
// an initialization cycle.
var deepNest, computed *gdask.Function[int]

func init() {
	deepNest = gdask.Func[int]("deepnest", nestDeeply)
	computed = gdask.Func[int]("computed", computeInside)
}

// inspectTask returns the information available to a task about itself and its worker.
func inspectTask(ctx context.Context) (map[string]any, error) {
	w, err := gdask.CurrentWorker(ctx)
	if err != nil {
		return nil, err
	}

	info, err := gdask.CurrentTask(ctx)
	return map[string]any{
		"key":         info.Key,
		"priority":    info.Priority[0],
		"generation":  info.Priority[1],
		"annotations": info.Annotations,
		"name":        w.Name(),
		"address":     w.Address(),
		"scheduler":   w.Scheduler(),
		"directory":   w.LocalDirectory(),
	}, err
}

// nestDeeply submits itself recursively. The second element of the priority decreases at
// each level.
func nestDeeply(ctx context.Context, depth int) (int, error) {
	info, err := gdask.CurrentTask(ctx)
	if err != nil || depth == 0 {
		return 0, err
	}

	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()

	inner, err := describeTask.With(gdask.Options{Impure: true}).Submit(c).Result(ctx)
	if err != nil {
		return 0, err
	}
	if g, ok := inner["generation"].(float64); !ok || g >= min(info.Priority[1], 0) {
		return 0, fmt.Errorf("generation %v inside of %v", inner["generation"], info.Priority)
	}

	n, err := deepNest.Submit(c, depth-1).Result(ctx)
	return n + 1, err
}

// runAgain asks to be rescheduled on its first run, when its file does not exist yet.
func runAgain(ctx context.Context, path string) (string, error) {
	if _, err := os.Stat(path); err == nil {
		w, err := gdask.CurrentWorker(ctx)
		if err != nil {
			return "", err
		}
		return w.Name(), nil
	}

	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return "", err
	}
	return "", fmt.Errorf("not here: %w", gdask.ErrReschedule)
}

// secedeAndRejoin secedes and waits for another task on the same worker to write the file.
func secedeAndRejoin(ctx context.Context, path string) (int, error) {
	if err := gdask.Secede(ctx); err != nil {
		return 0, err
	}
	if err := fileAppears(ctx, path); err != nil {
		return 0, err
	}
	return 1, gdask.Rejoin(ctx)
}

func touch(path string) (int, error) { return 0, os.WriteFile(path, nil, 0o600) }

func failTwice(path string) (int, error) {
	b, _ := os.ReadFile(path) // the file does not exist on the first run
	if len(b) < 2 {
		return 0, errors.Join(errors.New("not yet"), os.WriteFile(path, append(b, 'x'), 0o600))
	}
	return len(b) + 1, nil
}

func TestTasks(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			o.Workers = 1
			o.Threads = 1

			c := newClient(t, ctx, o)
			t.Run("annotations", func(t *testing.T) { testAnnotations(t, ctx, c) })
			t.Run("options", func(t *testing.T) { testInvalidOptions(t, ctx, c) })
			t.Run("nesting", func(t *testing.T) { testNestedTasks(t, ctx, c) })
			t.Run("slots", func(t *testing.T) { testSecedeAndReschedule(t, ctx, c) })
			t.Run("retries", func(t *testing.T) { testRetries(t, ctx, c) })
			t.Run("forgotten", func(t *testing.T) { testFireAndForget(t, ctx, c) })
			t.Run("map", func(t *testing.T) { testMapOptions(t, ctx, c) })
			t.Run("completed", func(t *testing.T) { testAsCompleted(t, ctx, c) })
			t.Run("cancelled", func(t *testing.T) { testWaitForCancelledFutures(t, ctx, c) })
			t.Run("futures as data", func(t *testing.T) { testFuturesAsData(t, ctx, c) })
			t.Run("recreated", func(t *testing.T) { testRecreate(t, ctx, c) })
			t.Run("progress", func(t *testing.T) { testProgress(t, ctx, c) })
		})
	}
}

func testAnnotations(t *testing.T, ctx context.Context, c *gdask.Client) {
	outer := c.Annotate(gdask.Options{Priority: 3, Annotations: map[string]any{"colour": "red", "size": 1}})
	view := outer.Annotate(gdask.Options{Annotations: map[string]any{
		"size": 2,
		"name": func(key string) any { return "of " + key },
	}})

	got, err := describeTask.With(gdask.Options{Key: "noted", Priority: 7}).Submit(view).Result(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if s := fmt.Sprint(got["annotations"]); s != "map[colour:red name:of noted size:2]" ||
		fmt.Sprint(got["priority"]) != "-7" || got["key"] != "noted" {
		t.Errorf("%v", got)
	}

	for _, what := range []string{"name", "address", "scheduler", "directory"} {
		if got[what] == "" {
			t.Errorf("no %s: %v", what, got)
		}
	}

	got, err = describeTask.Delay().Compute(ctx, outer)
	if s := fmt.Sprint(got["annotations"], got["priority"]); err != nil || s != "map[colour:red size:1] -3" {
		t.Errorf("delayed: %s, %v", s, err)
	}

	got, err = describeTask.With(gdask.Options{Impure: true}).Submit(c).Result(ctx)
	if notes, _ := got["annotations"].(map[string]any); err != nil || len(notes) > 0 || got["priority"] != 0.0 {
		t.Errorf("plain: %v, %v", got, err)
	}
	if _, err := gdask.CurrentTask(ctx); err == nil {
		t.Error("CurrentTask returns a task outside of tasks")
	}
}

func testInvalidOptions(t *testing.T, ctx context.Context, c *gdask.Client) {
	for want, o := range map[string]gdask.Options{
		"invalid Retries -1":   {Retries: -1},
		"invalid Timeout -1s":  {Timeout: -time.Second},
		"invalid Threads -1":   {Threads: -1},
		"invalid Memory -1":    {Memory: -1},
		"requires Workers":     {AllowOtherWorkers: true},
		"-1 for resource GPU":  {Resources: map[string]float64{"GPU": -1}},
		"Keys is only for Map": {Keys: []string{"a"}},
		"annotations of":       {Annotations: map[string]any{"f": make(chan int)}},
	} {
		if _, err := inc.With(o).Submit(c, 1).Result(ctx); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want an error with %q", err, want)
		}
	}
}

// Eight levels of nested tasks wait for each other on a single-threaded worker.
func testNestedTasks(t *testing.T, ctx context.Context, c *gdask.Client) {
	if got, err := deepNest.Submit(c, 8).Result(ctx); err != nil || got != 8 {
		t.Errorf("%d, %v", got, err)
	}
}

func testSecedeAndReschedule(t *testing.T, ctx context.Context, c *gdask.Client) {
	path := filepath.Join(t.TempDir(), "there")
	first := secedeUntilFile.Submit(c, path)
	second := touchFile.Submit(c, path)
	if got, err := gdask.Gather(ctx, []*gdask.Future[int]{first, second}); err != nil || got[0] != 1 {
		t.Errorf("%v, %v", got, err)
	}
	if err := errors.Join(gdask.Secede(ctx), gdask.Rejoin(ctx)); err == nil ||
		strings.Count(err.Error(), "context passed to a task") != 2 {
		t.Errorf("outside of tasks: %v", err)
	}
	if _, err := rescheduleOnce.Submit(c, filepath.Join(t.TempDir(), "once")).Result(ctx); err != nil {
		t.Errorf("rescheduled: %v", err)
	}
}

func testRetries(t *testing.T, ctx context.Context, c *gdask.Client) {
	path := filepath.Join(t.TempDir(), "tries")
	if got, err := succeedThirdTime.Submit(c.Annotate(gdask.Options{Retries: 2}), path).Result(ctx); err != nil || got != 3 {
		t.Errorf("%d, %v", got, err)
	}

	path = filepath.Join(t.TempDir(), "by hand")
	if err := os.WriteFile(path, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}

	f := succeedThirdTime.Submit(c, path)
	if err := f.Exception(ctx); err == nil {
		t.Error("the task succeeds the second time")
	}

	if err := f.Retry(ctx); err != nil {
		t.Fatal(err)
	}

	if got, err := f.Result(ctx); err != nil || got != 3 {
		t.Errorf("by hand: %d, %v", got, err)
	}
	if text, err := explode.Submit(c).Traceback(ctx); err != nil || !strings.Contains(text, "functions_test.go") {
		t.Errorf("traceback %q, %v", text, err)
	}
	if f := inc.Submit(c, 1); f.Client() != c || f.Exception(ctx) != nil || f.Type() != "int" || f.Cancelled() {
		t.Error(f)
	}
}

func testFireAndForget(t *testing.T, ctx context.Context, c *gdask.Client) {
	path := filepath.Join(t.TempDir(), "fired")
	gate := sleep.With(gdask.Options{Impure: true}).Submit(c, 20, 1)
	f := touchFile.With(gdask.Options{Impure: true, Priority: -1}).Submit(c, path)
	gdask.FireAndForget(f)
	gdask.Release(f)
	gate.Release()
	waitForFile(t, ctx, path)
}

func testMapOptions(t *testing.T, ctx context.Context, c *gdask.Client) {
	fs := inc.With(gdask.Options{Keys: []string{"k-a", "k-b", "k-c"}, BatchSize: 2}).Map(c, []int{1, 2, 3})
	if got, err := gdask.Gather(ctx, fs); err != nil || !slices.Equal(got, []int{2, 3, 4}) || fs[2].Key() != "k-c" {
		t.Errorf("%v, %v", got, err)
	}

	for want, o := range map[string]gdask.Options{
		"1 keys for 3 calls":   {Keys: []string{"a"}},
		"duplicate key \"a\"":  {Keys: []string{"a", "b", "a"}},
		"invalid BatchSize -1": {BatchSize: -1},
	} {
		if err := inc.With(o).Map(c, []int{1, 2, 3})[0].Exception(ctx); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want an error with %q", err, want)
		}
	}
}

func testAsCompleted(t *testing.T, ctx context.Context, c *gdask.Client) {
	slow := sleep.With(gdask.Options{Impure: true}).Submit(c, 30, 9)
	first := inc.Submit(c, 1)
	defer first.Release() // it is used again while the only thread is busy

	done := gdask.AsCompleted(first, slow, inc.Submit(c, 2))
	var got []int
	for f, err := range done.All(ctx) {
		if err != nil {
			t.Fatal(err)
		}

		v, err := f.Result(ctx)
		if err != nil {
			t.Fatal(err)
		}

		got = append(got, v)
		if len(got) == 1 {
			if err := done.Add(inc.Submit(c, 3)); err != nil {
				t.Fatal(err)
			}
		}
	}

	slices.Sort(got)
	if !slices.Equal(got, []int{2, 3, 4, 9}) || done.Len() != 0 {
		t.Errorf("%v, %d left", got, done.Len())
	}
	if _, err := done.Next(ctx); !errors.Is(err, gdask.ErrNoneLeft) {
		t.Errorf("next future when none is left: %v", err)
	}

	endless := untilCancelled.With(gdask.Options{Impure: true}).Submit(c, 1)
	defer endless.Cancel()

	_ = done.Add(endless, inc.Submit(c, 1))
	for fs, err := range done.Batches(ctx) {
		if err != nil || len(fs) != 1 || done.Len() != 1 {
			t.Errorf("batch %v, %v", fs, err)
		}
		break
	}

	if _, err := done.Next(shortContext(t, ctx)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("time ran out: %v", err)
	}

	done.Clear()
	for range done.Batches(ctx) {
		t.Error("there is a future after Clear")
	}
}

func testWaitForCancelledFutures(t *testing.T, ctx context.Context, c *gdask.Client) {
	a := untilCancelled.With(gdask.Options{Key: "pa"}).Submit(c, 1)
	b := untilCancelled.With(gdask.Options{Key: "pb"}).Submit(c, 2)
	gdask.Cancel(a, b)

	err := gdask.Wait(ctx, a, inc.Submit(c, 1), b)
	var all *gdask.FuturesCancelledError
	var one *gdask.CancelledError
	if !errors.As(err, &all) || len(all.ByReason["user"]) != 2 || !errors.As(err, &one) ||
		!strings.Contains(err.Error(), "reason user (2): pa pb") {
		t.Errorf("%v", err)
	}
	if !a.Cancelled() {
		t.Error(a)
	}

	lost := inc.With(gdask.Options{Impure: true}).Submit(c, 1)
	endless := untilCancelled.With(gdask.Options{Key: "pc"}).Submit(c, 3)
	defer endless.Cancel()

	if err := gdask.Wait(shortContext(t, ctx), endless, lost); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("time ran out: %v", err)
	}
}

type parcel struct {
	First  *gdask.Future[int]
	Others map[string]*gdask.Future[string]
}

// Futures in results, scattered values and decoded data are bound to the receiving client.
func testFuturesAsData(t *testing.T, ctx context.Context, c *gdask.Client) {
	other, err := gdask.NewClient(ctx, c.SchedulerAddress(), gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = other.Close() }()

	f := inc.Submit(c, 41)
	text := rescheduleOnce.With(gdask.Options{Impure: true}).Submit(c, os.DevNull)
	box, err := gdask.Scatter(ctx, c,
		[]parcel{{First: f, Others: map[string]*gdask.Future[string]{"x": text}}}, gdask.ScatterOptions{NoHash: true})
	if err != nil {
		t.Fatal(err)
	}

	got, err := box[0].Result(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if n, err := got.First.Result(ctx); err != nil || n != 42 || got.First.Key() != f.Key() {
		t.Errorf("%d, %v", n, err)
	}
	if _, err := got.Others["x"].Result(ctx); err != nil {
		t.Error(err)
	}

	var loose gdask.Future[int]
	b, err := f.MarshalBinary()
	if err == nil {
		err = loose.UnmarshalBinary(b)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := loose.Result(ctx); err == nil || !strings.Contains(err.Error(), "is not bound to a client") {
		t.Errorf("a future without a client: %v", err)
	}
	if _, err := inc.Submit(other, &loose).Result(ctx); err == nil {
		t.Error("a future without a client can be an argument")
	}

	gdask.Bind(other, &loose)
	if n, err := loose.Result(ctx); err != nil || n != 42 {
		t.Errorf("bound: %d, %v", n, err)
	}
	if n, err := inc.Submit(other, &loose).Result(ctx); err != nil || n != 43 {
		t.Errorf("argument: %d, %v", n, err)
	}
	if f, err := returnNoFuture.Submit(c).Result(ctx); err != nil || f != nil {
		t.Errorf("no future at all: %v, %v", f, err)
	}
}

// here counts calls to visit in this process.
var here atomic.Int32

var visit = gdask.Func[int]("visit", func(x int) (int, error) {
	here.Add(1)
	if x < 0 {
		return 0, fmt.Errorf("%d is below 0", x)
	}
	return 10 * x, nil
})

func testRecreate(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := visit.Submit(c, inc.Submit(c, 4))
	if _, err := f.Result(ctx); err != nil {
		t.Fatal(err)
	}

	before := here.Load()
	if v, err := f.Recreate(ctx); err != nil || v != 50 || here.Load() != before+1 {
		t.Errorf("%d, %v, %d runs here", v, err, here.Load()-before)
	}

	bad := visit.Submit(c, inc.Submit(c, -9))
	last := inc.Submit(c, bad)
	key, err := last.RecreateError(ctx)
	if key != bad.Key() || err == nil || err.Error() != "-8 is below 0" {
		t.Errorf("%s: %v", key, err)
	}
	if _, err := f.RecreateError(ctx); err == nil || !strings.Contains(err.Error(), "has not failed") {
		t.Errorf("recreate the error of a task that succeeded: %v", err)
	}

	data, err := gdask.Scatter(ctx, c, []int{1}, gdask.ScatterOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := data[0].Recreate(ctx); err == nil || !strings.Contains(err.Error(), "unknown task") {
		t.Errorf("recreate scattered data: %v", err)
	}
}

func testProgress(t *testing.T, ctx context.Context, c *gdask.Client) {
	var text strings.Builder
	var fs []gdask.AnyFuture
	for i := range 10 {
		fs = append(fs, inc.Submit(c, i))
	}

	fs = append(fs, fail.Submit(c, "one"), fail.Submit(c, "two"))
	if err := gdask.Progress(ctx, &text, fs...); err != nil {
		t.Fatal(err)
	}

	lines := strings.Split(strings.TrimSpace(text.String()), "\n")
	if want := "inc 10/10; fail 2/2, 2 failed after "; !strings.HasPrefix(lines[len(lines)-1], want) {
		t.Errorf("the last of %d lines is %q, want %q", len(lines), lines[len(lines)-1], want)
	}

	endless := untilCancelled.With(gdask.Options{Impure: true}).Submit(c, 1)
	defer endless.Cancel()

	if err := gdask.Progress(shortContext(t, ctx), &text, endless); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("time ran out: %v", err)
	}
}

func TestGraphs_LargeWarns(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	var text strings.Builder

	var mu sync.Mutex
	log := hclog.New(&hclog.LoggerOptions{Output: &text, Level: hclog.Warn, Mutex: &mu})
	cluster := newClient(t, ctx, clusterKinds["processes"]).Cluster()
	c, err := gdask.NewClient(ctx, cluster, gdask.ClientOptions{Logger: log, LargeGraphBytes: 1_000_000, NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	count := func() int {
		mu.Lock()
		defer mu.Unlock()
		return strings.Count(text.String(), "large graph")
	}

	length.Submit(c, make([]byte, 900_000)).Release()
	if n := count(); n != 0 {
		t.Errorf("%d warnings about a small graph", n)
	}

	f := weigh.Submit(c, 3, make([]byte, 1_200_000))
	if _, err := f.Result(ctx); err != nil || count() != 1 {
		t.Errorf("%v, %d warnings", err, count())
	}

	for _, want := range []string{"1.14 MiB", "argument 2 of weigh (bytes)", f.Key(), "scatter"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("%q does not say %q", text.String(), want)
		}
	}

	parts := make([][]byte, 30)
	for i := range parts {
		parts[i] = make([]byte, 100_000+i)
	}

	gdask.Release(length.With(gdask.Options{BatchSize: 3}).Map(c, parts)...)
	_, _ = gdask.Compute(ctx, c, add.Delay(length.Delay(parts[0]), weigh.Delay(1, make([]byte, 1_000_000))))
	if n := count(); n != 3 {
		t.Errorf("%d warnings, want 3", n)
	}

	gdask.Release(inc.Map(c, make([]int, 100_000))...) // a few bytes each
	if n := count(); n != 3 {
		t.Errorf("%d warnings, want 3: many small tasks need none", n)
	}
}

var weigh = gdask.Func[int]("weigh", func(n int, b []byte) int { return n * len(b) })

// Workers receive arguments as they were at submission, no matter how late the task starts.
func TestSubmit_ArgumentsMutableAfterward(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	first := waitForEvent.Submit(c, "changed", 1)
	memory := [][]byte{make([]byte, 1000), make([]byte, 100_000), make([]byte, 1_000_000)}
	var fs []*gdask.Future[byte]
	for i, b := range memory {
		fs = append(fs, firstByte.Map(c, [][]byte{b, b}, first)...)
		memory[i][0] = 1
	}
	must(t, gdask.NewEvent(c, "changed").Set(ctx))

	got, err := gdask.Gather(ctx, fs)
	if err != nil || !bytes.Equal(got, make([]byte, len(fs))) {
		t.Errorf("the tasks got %v, %v; want only zeros", got, err)
	}
}
