package gdask_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

var (
	halfOf   = gdask.Func[float64]("args.half", func(x float64) float64 { return x / 2 })
	twice    = gdask.Func[int]("args.twice", func(x int) int { return 2 * x })
	countAll = gdask.Func[int]("args.countall", func(xs []int, more ...int) int { return len(xs) + len(more) })
	gate     = gdask.Func[string]("args.gate", func(string) string { return "open" })
	spoil    = gdask.Func[int]("args.spoil", func(b []byte) int {
		b[0]++
		return len(b)
	})
	secret  = gdask.Func[any]("args.secret", func() any { return secretive{1} })
	explain = gdask.Func[string]("args.explain", func(ctx context.Context, p pair) (string, error) {
		if _, err := gdask.CurrentTask(ctx); err != nil {
			return "", err
		}
		return "", nil
	})
)

// logged returns a client and a function that safely reads the warnings it has logged.
func logged(t *testing.T, ctx context.Context) (*gdask.Client, func() string) {
	t.Helper()

	var text bytes.Buffer
	var mu sync.Mutex

	options := cluster.LocalOptions{
		WorkerClass: worker.Threadpool,
		Workers:     1,
		Scheduler:   scheduler.Options{DashboardAddress: "none"},
	}

	c, err := gdask.NewClient(ctx, withProfile(options),
		gdask.ClientOptions{Logger: hclog.New(&hclog.LoggerOptions{Output: &text, Mutex: &mu})})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })

	return c, func() string {
		mu.Lock()
		defer mu.Unlock()
		return text.String()
	}
}

//lint:ignore gdask the mistakes are what is tested
func TestArguments_RejectWrongFutureType(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c, _ := logged(t, ctx)
	never := gate.With(gdask.Options{Key: "never", Resources: map[string]float64{"nothing has this": 1}}).Submit(c, "x")
	for name, f := range map[string]gdask.AnyFuture{
		"an argument":          twice.Submit(c, never),
		"an element":           countAll.Submit(c, []any{1, never}),
		"a list of futures":    countAll.Submit(c, []gdask.AnyFuture{never}),
		"a variadic argument":  countAll.Submit(c, []int{1}, 2, never),
		"Map":                  twice.Map(c, []gdask.AnyFuture{never})[0],
		"Delay":                twice.Delay(never).Persist(c),
		"a delayed call":       twice.Delay(gate.Delay("x")).Persist(c),
		"a list for a number":  twice.Submit(c, wordsOf.Submit(c, "a")),
		"an empty list":        countAll.Submit(c, []*gdask.Future[string]{}),
		"an actor":             twice.Submit(c, newTally.Submit(c, 1)),
		"an actor's key":       twice.Delay(gdask.KeyOf[gdask.Actor[*tally]]("x")).Persist(c),
		"a future that is nil": twice.Submit(c, (*gdask.Future[int])(nil)),
		"no actor":             addTo.Submit(c, gdask.Actor[*tally]{}, 1),
	} {
		if f.Status() != gdask.Erred { // fails immediately, without waiting for its dependencies
			t.Errorf("%s: %v", name, f)
			continue
		}
		if err := f.Exception(ctx); !strings.Contains(err.Error(), "is a future") &&
			!strings.Contains(err.Error(), "is a nil future") && !strings.Contains(err.Error(), "does not refer to a task") {
			t.Errorf("%s: %v", name, err)
		}
	}

	gdask.Cancel(never)
}

func TestArguments_WarnOnceOfPossibleMismatch(t *testing.T) {
	gdask.ForgetWarnings()

	ctx := testContext(t, time.Minute)
	c, log := logged(t, ctx)
	for x, want := range map[float64]string{18: "", 5: "is 2.5, which does not fit in int"} {
		for way, err := range map[string]error{
			"Submit":  errorOf(twice.Submit(c, halfOf.Submit(c, x)).Result(ctx)),
			"Map":     errorOf(gdask.Gather(ctx, twice.Map(c, halfOf.Map(c, []float64{x})))),
			"Delay":   errorOf(twice.Delay(halfOf.Delay(x)).Compute(ctx, c)),
			"in list": errorOf(countAll.Submit(c, halfOf.Map(c, []float64{x})).Result(ctx)),
			"more":    errorOf(countAll.Submit(c, nil, 1, 2, halfOf.Submit(c, x)).Result(ctx)),
		} {
			if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
				t.Errorf("%s of %v: %v", way, x, err)
			}
		}
	}

	for _, line := range []string{
		"function=args.twice parameter=1 type=int future=float64",
		"function=args.countall parameter=1 type=int future=float64",
		"function=args.countall parameter=2 type=int future=float64",
	} {
		if n := strings.Count(log(), line); n != 1 {
			t.Errorf("%d warnings with %q in\n%s", n, line, log())
		}
	}

	if _, err := twice.Submit(c, add.Submit(c, 1, 2)).Result(ctx); err != nil || strings.Count(log(), "future type differs") != 3 {
		t.Errorf("%v; logged\n%s", err, log())
	}
}

//lint:ignore gdask the mistakes are what is tested
func TestArguments_LogUnobservedRejections(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c, log := logged(t, ctx)
	if _, err := twice.Submit(c, "nine").Result(ctx); err == nil {
		t.Error("a text became a number")
	}

	gdask.FireAndForget(add.Submit(c, 1))
	gate.Map(c, []int{1, 2, 3})
	sum.Delay(inc.Delay("one"), 2).Persist(c)
	must(t, c.Close()) // close before the grace period for retrieving the error expires

	text := log()
	for _, want := range []string{
		"function=add calls=1", "takes 2 arguments, got 1", "function=args.gate calls=3", "function=sum calls=1", "function \\\"inc\\\"",
	} {
		if !strings.Contains(strings.ReplaceAll(text, "of \\\"inc", "function \\\"inc"), want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}

	if strings.Contains(text, "args.twice") || strings.Count(text, "rejected calls") != 3 {
		t.Errorf("logged\n%s", text)
	}
}

func TestDelayed_ActorArguments(t *testing.T) {
	for kind, o := range clusterKinds {
		t.Run(kind, func(t *testing.T) {
			ctx := testContext(t, time.Minute)
			c := newClient(t, ctx, o)
			future := newTally.Submit(c, 10)
			actor, err := future.Result(ctx)
			must(t, err)

			g := gdask.NewGraph()
			g.Set("sum", add.Delay(gdask.KeyOf[int]("one"), 100))
			g.Set("one", addTo.Delay(actor, 1))

			for _, step := range []struct {
				name string
				got  func() (any, error)
				want any
			}{
				{"an actor", func() (any, error) { return addTo.Delay(actor, 2).Compute(ctx, c) }, 12},
				{"its future", func() (any, error) { return addTo.Delay(future, 3).Compute(ctx, c) }, 15},
				{"persist", func() (any, error) { return addTo.Delay(actor, 4).Persist(c).Result(ctx) }, 19},
				{"inside of a graph", func() (any, error) { return add.Delay(addTo.Delay(actor, 5), 100).Compute(ctx, c) }, 124},
				{"a delayed actor", func() (any, error) { return addTo.Delay(newTally.Delay(1), 5).Compute(ctx, c) }, 6},
				{"graph with keys", func() (any, error) {
					all, err := g.Get(ctx, c, "sum")
					return fmt.Sprint(all), err
				}, "[125]"},
			} {
				if got, err := step.got(); got != step.want || err != nil {
					t.Errorf("%s: %v, %v; want %v", step.name, got, err, step.want)
				}
			}
		})
	}
}

// A delayed call may hold the program's only reference to a future.
func TestDelayed_RetainsFutures(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, clusterKinds["threads"])
	collected := make(chan struct{})
	delayed := func() *gdask.Delayed[int] {
		other := add.Submit(c, 3, 4)
		must(t, gdask.Wait(ctx, other))
		runtime.AddCleanup(other, func(done chan struct{}) { close(done) }, collected)
		return inc.Delay(add.Submit(c, 1, 2))
	}()

	for waiting := true; waiting; { // wait for the dropped future to be garbage collected
		runtime.GC()
		select {
		case <-collected:
			waiting = false
		case <-ctx.Done():
			t.Fatal("nothing is collected")
		default:
		}
	}

	if got, err := delayed.Compute(ctx, c); got != 4 || err != nil {
		t.Errorf("%d, %v", got, err)
	}
}

//lint:ignore gdask the mistakes are what is tested
func TestCall_ValidatesLikeCluster(t *testing.T) {
	ctx := t.Context()
	if got, err := twice.Call(ctx, 4.0); got != 8 || err != nil {
		t.Errorf("%d, %v", got, err)
	}
	if got, err := tenfold.Call(ctx, pair{1, 2}); got != 30 || err != nil {
		t.Errorf("%v, %v", got, err)
	}
	if got, err := wordsOf.Call(ctx, "one three"); got["three"] != 5 || err != nil {
		t.Errorf("%v, %v", got, err)
	}

	large := make([]byte, 1<<20)
	for want, err := range map[string]error{
		"has type string, expected int":         errorOf(twice.Call(ctx, "nine")),
		"which does not fit in int":             errorOf(twice.Call(ctx, 2.5)),
		"takes 1 argument, got 2":               errorOf(twice.Call(ctx, 1, 2)),
		"pass the value instead":                errorOf(twice.Call(ctx, gdask.KeyOf[int]("x"))),
		"field age of gdask_test.secretive":     errorOf(takeSecret.Call(ctx, secretive{1})),
		"result of \"args.secret\"":             errorOf(secret.Call(ctx)),
		"it broke":                              errorOf(fail.Call(ctx, "it broke")),
		"panic: ":                               errorOf(explode.Call(ctx)),
		"modified an argument":                  errorOf(spoil.Call(ctx, large)),
		"requires the context passed to a task": errorOf(explain.Call(ctx, pair{})),
		"creates an actor":                      errorOf(newTally.Call(ctx, 1)),
		"belongs to another program":            errorOf(gdask.FuncOf[int](gdask.WorkerProgram, "devices").Call(ctx)),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want an error with %q", err, want)
		}
	}

	if large[0] != 0 {
		t.Error("the function has changed the caller's value")
	}
	if _, err := explode.Call(ctx); !errors.As(err, new(*task.PanicError)) {
		t.Errorf("%T", err)
	}
}
