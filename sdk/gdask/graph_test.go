package gdask_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

var order = gdask.Func[string]("order", noteOrder)

// noteOrder returns its task's priority.
func noteOrder(ctx context.Context, _ ...string) (string, error) {
	info, err := gdask.CurrentTask(ctx)
	return fmt.Sprint(info.Priority), err
}

// computeInside computes a graph from inside a task, using a client created by NewClient.
func computeInside(ctx context.Context, depth int) (int, error) {
	if depth == 0 {
		return 1, nil
	}

	w, err := gdask.CurrentWorker(ctx)
	if err != nil {
		return 0, err
	}

	c, err := gdask.NewClient(ctx, w.Scheduler(), gdask.ClientOptions{NotDefault: true})
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	return add.Delay(computed.Delay(depth-1), inc.Delay(depth)).Compute(ctx, c)
}

func TestGraphs(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			o.Workers = 1
			o.Threads = 1

			c := newClient(t, ctx, o)
			t.Run("delayed", func(t *testing.T) { testDelayed(t, ctx, c) })
			t.Run("keys", func(t *testing.T) { testGraphWithKeys(t, ctx, c) })
			t.Run("mistakes", func(t *testing.T) { testInvalidGraphs(t, ctx, c) })
			t.Run("order", func(t *testing.T) { testGraphOrder(t, ctx, c) })
			t.Run("inside a task", func(t *testing.T) { testGraphInTask(t, ctx, c) })
		})
	}
}

func testDelayed(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := inc.Submit(c, 100)
	var level []*gdask.Delayed[int]
	for i := range 8 {
		level = append(level, add.Delay(f, inc.Delay(i)))
	}

	for len(level) > 1 {
		var next []*gdask.Delayed[int]
		for p := range slices.Chunk(level, 2) {
			next = append(next, add.Delay(p[0], p[1]))
		}
		level = next
	}

	if got, err := level[0].Compute(ctx, c); err != nil || got != 8*101+36 {
		t.Errorf("%d, %v", got, err)
	}
	if a, b := inc.Delay(1), inc.Delay(1); a.Key() != b.Key() || !strings.HasPrefix(a.Key(), "inc-") {
		t.Errorf("keys of equal calls: %s, %s", a.Key(), b.Key())
	}

	//lint:ignore gdask the mistakes are what is tested
	parts := map[string]any{"X": tenfold.Delay(map[string]any{}), "Y": 1.0}

	//lint:ignore gdask the mistakes are what is tested
	if _, err := tenfold.Delay(parts).Compute(ctx, c); err == nil {
		t.Error("a map became a struct")
	}

	held := gdask.Persist(c, inc.Delay(1), inc.Delay(2))
	if got, err := gdask.Gather(ctx, held); err != nil || !slices.Equal(got, []int{2, 3}) {
		t.Errorf("%v, %v", got, err)
	}
	if holders, err := c.Admin().WhoHas(ctx, held[0]); err != nil || len(holders[held[0].Key()]) != 1 {
		t.Errorf("persisted at %v, %v", holders, err)
	}

	a, err := newTally.Delay(5).Persist(c).Result(ctx)
	if n, err2 := gdask.Call[int](ctx, a, "Add", 1).Result(ctx); err != nil || err2 != nil || n != 6 {
		t.Errorf("a delayed actor: %d, %v, %v", n, err, err2)
	}
}

func testGraphWithKeys(t *testing.T, ctx context.Context, c *gdask.Client) {
	g := gdask.NewGraph()
	g.Set("total", sum.Delay(gdask.KeyOf[int]("y"), gdask.KeyOf[int]("x"), 1))
	g.Set("y", inc.Delay(gdask.KeyOf[int]("x")))
	g.Set("x", inc.With(gdask.Options{Impure: true}).Delay(1))
	g.Set("text", wordsOf.Delay("one three"))
	g.Set("unused", fail.Delay("nobody wants this"))

	got, err := g.Get(ctx, c, "total", "x", "text")
	if err != nil || got[0] != 6 || got[1] != 2 || got[2].(map[string]int)["three"] != 5 {
		t.Errorf("%v, %v", got, err)
	}

	fs, err := g.Persist(c, "y")
	if err != nil {
		t.Fatal(err)
	}
	if v, err := fs[0].Result(ctx); err != nil || fmt.Sprint(v) != "3" || fs[0].Key() != "y" {
		t.Errorf("%v, %v", v, err)
	}
	gdask.Release(fs...)
}

//lint:ignore gdask the mistakes are what is tested
func testInvalidGraphs(t *testing.T, ctx context.Context, c *gdask.Client) {
	circle, twice := gdask.NewGraph(), gdask.NewGraph()
	circle.Set("p", inc.Delay(gdask.KeyOf[int]("q")))
	circle.Set("q", inc.Delay(gdask.KeyOf[int]("p")))
	twice.Set("p", inc.Delay(1))
	twice.Set("p", inc.Delay(2))

	for want, err := range map[string]error{
		"dependency cycle: p -> q -> p":                    errorOf(circle.Get(ctx, c, "p")),
		"has no key r":                                     errorOf(circle.Get(ctx, c, "r")),
		"duplicate key p in graph":                         errorOf(twice.Get(ctx, c, "p")),
		"depends on nowhere":                               errorOf(inc.Delay(gdask.KeyOf[int]("nowhere")).Compute(ctx, c)),
		"is a future of float64, expected gdask_test.pair": errorOf(tenfold.Delay(gdask.KeyOf[float64]("x")).Compute(ctx, c)),
		"takes 1 argument":                                 errorOf(add.Delay(inc.Delay(), 1).Compute(ctx, c)),
		"invalid Retries -1":                               errorOf(inc.With(gdask.Options{Retries: -1}).Delay(1).Compute(ctx, c)),
		"it broke":                                         errorOf(inc.Delay(fail.Delay("it broke")).Compute(ctx, c)),
	} {
		if err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), "gdask.pair", "pair"), want) {
			t.Errorf("%v; want an error with %q", err, want)
		}
	}

	if f := inc.Delay(gdask.KeyOf[int]("nowhere")).Persist(c); f.Status() != gdask.Erred {
		t.Error(f)
	}
}

// The third element of the priority is the task's position in the graph order.
func testGraphOrder(t *testing.T, ctx context.Context, c *gdask.Client) {
	leaf := func(name string) *gdask.Delayed[string] { return order.With(gdask.Options{Key: name}).Delay() }
	a := order.With(gdask.Options{Key: "oa"}).Delay(leaf("oa1"))
	b := order.With(gdask.Options{Key: "ob"}).Delay(leaf("ob1"))
	got, err := gdask.Compute(ctx, c, a, b)
	if err != nil || !strings.HasSuffix(got[0], " 1]") || !strings.HasSuffix(got[1], " 3]") {
		t.Errorf("%q, %v", got, err)
	}
}

// Nested tasks wait for each other on a single-threaded worker.
func testGraphInTask(t *testing.T, ctx context.Context, c *gdask.Client) {
	if got, err := computed.Submit(c, 5).Result(ctx); err != nil || got != 1+2+3+4+5+6 {
		t.Errorf("%d, %v", got, err)
	}
}
