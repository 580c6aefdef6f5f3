package gdask_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

func TestEndToEnd(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			c := newClient(t, ctx, o)
			t.Run("one task", func(t *testing.T) { testOneTask(t, ctx, c) })
			t.Run("map", func(t *testing.T) { testMap(t, ctx, c) })
			t.Run("graph", func(t *testing.T) { testTreeOfFutures(t, ctx, c) })
			t.Run("errors", func(t *testing.T) { testErrors(t, ctx, c) })
			t.Run("misuse", func(t *testing.T) { testInvalidArguments(t, ctx, c) })
			t.Run("values", func(t *testing.T) { testValueTypes(t, ctx, c) })
			t.Run("cancel", func(t *testing.T) { testCancel(t, ctx, c) })
			t.Run("waiting", func(t *testing.T) { testWaiting(t, ctx, c) })
			t.Run("release", func(t *testing.T) { testRelease(t, ctx, c) })
			t.Run("scatter", func(t *testing.T) { testScatter(t, ctx, c) })
			t.Run("options", func(t *testing.T) { testOptions(t, ctx, c) })
			t.Run("tasks submit tasks", func(t *testing.T) { testTasksSubmitTasks(t, ctx, c) })
		})
	}
}

func testOneTask(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := add.Submit(c, 1, 2)
	if got, err := f.Result(ctx); err != nil || got != 3 {
		t.Fatalf("%d, %v", got, err)
	}
	if f.Status() != gdask.Finished || !strings.HasPrefix(f.Key(), "add-") || f.Exception(ctx) != nil {
		t.Error(f)
	}

	again := add.Submit(c, 1, 2)
	if again.Key() != f.Key() {
		t.Errorf("keys of equal calls: %s, %s", f.Key(), again.Key())
	}
	if got := f.String(); !strings.HasPrefix(got, "<Future: finished, type: int, key: add-") {
		t.Error(got)
	}
	if err := c.WaitForWorkers(ctx, 2); err != nil || !strings.Contains(c.String(), "processes=2 threads=2") {
		t.Error(c, err)
	}
}

func testMap(t *testing.T, ctx context.Context, c *gdask.Client) {
	xs := make([]int, 5000)
	for i := range xs {
		xs[i] = i
	}

	fs := add.Map(c, xs, 1)
	got, err := gdask.Gather(ctx, fs)
	if err != nil {
		t.Fatal(err)
	}

	for i, x := range got {
		if x != i+1 {
			t.Fatalf("result %d is %d", i, x)
		}
	}
	gdask.Release(fs...)
}

func testTreeOfFutures(t *testing.T, ctx context.Context, c *gdask.Client) {
	level := inc.Map(c, []int{0, 1, 2, 3, 4, 5, 6, 7})
	for len(level) > 1 {
		var next []*gdask.Future[int]
		for pair := range slices.Chunk(level, 2) {
			next = append(next, add.Submit(c, pair[0], pair[1]))
		}
		level = next
	}

	if got, err := level[0].Result(ctx); err != nil || got != 36 {
		t.Errorf("tree: %d, %v", got, err)
	}

	chain := inc.Submit(c, 1000)
	for range 50 {
		chain = inc.Submit(c, chain)
	}
	if got, err := chain.Result(ctx); err != nil || got != 1051 {
		t.Errorf("chain: %d, %v", got, err)
	}

	args := make([]any, 0, 101)
	for _, f := range inc.Map(c, slices.Repeat([]any{chain}, 100)) {
		args = append(args, f)
	}
	if got, err := sum.Submit(c, append(args, 1)...).Result(ctx); err != nil || got != 105201 {
		t.Errorf("fan in: %d, %v", got, err)
	}
}

func testErrors(t *testing.T, ctx context.Context, c *gdask.Client) {
	var te *gdask.TaskError
	bad := fail.Submit(c, "it broke")
	if _, err := bad.Result(ctx); !errors.As(err, &te) || te.Message != "it broke" {
		t.Errorf("error: %v", err)
	}
	if bad.Status() != gdask.Erred {
		t.Error(bad)
	}

	_, err := explode.Submit(c).Result(ctx)
	if !errors.As(err, &te) || !strings.Contains(te.Message, "too deep") || !strings.Contains(te.Stack, "functions_test.go") {
		t.Errorf("panic: %v\n%s", err, te.Stack)
	}
	if _, err := inc.Submit(c, bad).Result(ctx); !errors.As(err, &te) || te.Message != "it broke" {
		t.Errorf("dependent of an error: %v", err)
	}

	ok := inc.Submit(c, 1)
	if _, err := gdask.Gather(ctx, []*gdask.Future[int]{ok, bad}); err == nil {
		t.Error("Gather returns no error")
	}
	if got, err := gdask.Gather(ctx, []*gdask.Future[int]{ok, bad}, gdask.SkipErrors); err != nil ||
		!slices.Equal(got, []int{2}) {
		t.Errorf("Gather with SkipErrors: %v, %v", got, err)
	}
}

//lint:ignore gdask the mistakes are what is tested
func testInvalidArguments(t *testing.T, ctx context.Context, c *gdask.Client) {
	for name, f := range map[string]*gdask.Future[int]{
		"wrong type":      add.Submit(c, "a", 1),
		"too few":         add.Submit(c, 1),
		"wrong future":    inc.Submit(c, fail.With(gdask.Options{}).Submit(c), wordsOf.Submit(c, "x")),
		"failed argument": inc.Submit(c, add.Submit(c)),
		"no slice":        inc.Map(c, 1)[0],
	} {
		if _, err := f.Result(ctx); err == nil || f.Status() != gdask.Erred {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func testValueTypes(t *testing.T, ctx context.Context, c *gdask.Client) {
	big := blob.Submit(c, 20<<20, byte('x'))
	if n, err := length.Submit(c, big).Result(ctx); err != nil || n != 20<<20 {
		t.Errorf("length of a big value: %d, %v", n, err)
	}
	if b, err := big.Result(ctx); err != nil || len(b) != 20<<20 || bytes.Count(b, []byte("x")) != len(b) {
		t.Errorf("big value: %d bytes, %v", len(b), err)
	}
	if n, err := length.Submit(c, bytes.Repeat([]byte("y"), 5<<20)).Result(ctx); err != nil || n != 5<<20 {
		t.Errorf("big argument: %d, %v", n, err)
	}
	if m, err := wordsOf.Submit(c, "a bc def").Result(ctx); err != nil || len(m) != 3 || m["def"] != 3 {
		t.Errorf("map: %v, %v", m, err)
	}
	if x, err := tenfold.Submit(c, pair{1, 2}).Result(ctx); err != nil || x != 30 {
		t.Errorf("struct: %v, %v", x, err)
	}

	if p, err := point.Submit(c).Result(ctx); err != nil || p == nil {
		t.Errorf("pointer: %v, %v", p, err)
	}
}

func testCancel(t *testing.T, ctx context.Context, c *gdask.Client) {
	var ce *gdask.CancelledError
	running := sleep.With(gdask.Options{Impure: true}).Submit(c, 60000, 1)
	after := inc.Submit(c, running)

	running.Cancel()
	if _, err := running.Result(ctx); !errors.As(err, &ce) {
		t.Errorf("cancelled: %v", err)
	}
	if _, err := after.Result(ctx); err == nil {
		t.Error("a dependent of a cancelled task has a result")
	}
	if got, err := inc.Submit(c, 77).Result(ctx); err != nil || got != 78 {
		t.Errorf("after the cancellation: %d, %v", got, err)
	}
}

func testWaiting(t *testing.T, ctx context.Context, c *gdask.Client) {
	quickAreDone := gdask.NewEvent(c, "")
	slow := waitForEvent.With(gdask.Options{Impure: true}).Submit(c, quickAreDone.Name(), 1)
	quick := inc.Map(c, []int{5, 6, 7})
	all := append([]*gdask.Future[int]{slow}, quick...)
	if first, err := gdask.AsCompleted(all...).Next(ctx); err != nil || first == slow {
		t.Errorf("the first future that is done is %v, %v", first, err)
	}

	var order []*gdask.Future[int]
	for f, err := range gdask.AsCompleted(all...).All(ctx) {
		if err != nil {
			t.Fatal(err)
		}

		order = append(order, f)
		if len(order) == len(quick) {
			if err := quickAreDone.Set(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}

	if len(order) != 4 || order[3] != slow {
		t.Errorf("completed in order %v", order)
	}
	if err := gdask.Wait(ctx, all...); err != nil {
		t.Error(err)
	}

	called := make(chan int, 1)
	slow.AddDoneCallback(func(f *gdask.Future[int]) {
		x, _ := f.Result(ctx)
		called <- x
	})
	if x := <-called; x != 1 {
		t.Errorf("callback: %d", x)
	}

	short, stop := context.WithTimeout(ctx, time.Millisecond)
	defer stop()

	endless := waitForEvent.With(gdask.Options{Impure: true}).Submit(c, gdask.NewEvent(c, "").Name(), 1)
	defer endless.Release()

	if err := gdask.Wait(short, endless); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("bounded wait: %v", err)
	}
}

func testRelease(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := inc.Submit(c, 123456)
	if err := gdask.Wait(ctx, f); err != nil {
		t.Fatal(err)
	}

	f.Release()
	if _, err := f.Result(ctx); !errors.Is(err, gdask.ErrReleased) {
		t.Errorf("result of a released future: %v", err)
	}

	again := inc.Submit(c, 123456)
	if got, err := again.Result(ctx); err != nil || got != 123457 {
		t.Errorf("submitted again: %d, %v", got, err)
	}
}

func testScatter(t *testing.T, ctx context.Context, c *gdask.Client) {
	fs, err := gdask.Scatter(ctx, c, []int{10, 20, 30}, gdask.ScatterOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := sum.Submit(c, fs[0], fs[1], fs[2]).Result(ctx); err != nil || got != 60 {
		t.Errorf("sum of scattered values: %d, %v", got, err)
	}
	if got, err := gdask.Gather(ctx, fs); err != nil || !slices.Equal(got, []int{10, 20, 30}) {
		t.Errorf("scattered values: %v, %v", got, err)
	}

	everywhere, err := gdask.Scatter(ctx, c, [][]byte{make([]byte, 1<<20)}, gdask.ScatterOptions{Broadcast: true})
	if err != nil {
		t.Fatal(err)
	}

	holders, err := c.Admin().WhoHas(ctx, everywhere[0])
	if err != nil || len(holders[everywhere[0].Key()]) != 2 {
		t.Errorf("broadcast: %v, %v", holders, err)
	}
}

func testOptions(t *testing.T, ctx context.Context, c *gdask.Client) {
	named := inc.With(gdask.Options{Key: "my-key", Priority: 5, Retries: 1}).Submit(c, 1)
	if got, err := named.Result(ctx); err != nil || got != 2 || named.Key() != "my-key" {
		t.Errorf("%s: %d, %v", named.Key(), got, err)
	}

	fs := inc.With(gdask.Options{Key: "part"}).Map(c, []int{1, 2})
	if _, err := gdask.Gather(ctx, fs); err != nil || fs[1].Key() != "part-1" {
		t.Errorf("%s: %v", fs[1].Key(), err)
	}

	impure := inc.With(gdask.Options{Impure: true})
	if a, b := impure.Submit(c, 1), impure.Submit(c, 1); a.Key() == b.Key() {
		t.Errorf("impure calls share the key %s", a.Key())
	}

	_, err := sleep.With(gdask.Options{Timeout: 50 * time.Millisecond, Impure: true}).Submit(c, 60000, 1).Result(ctx)
	if err == nil {
		t.Error("a task ran for longer than its timeout")
	}
}

func testTasksSubmitTasks(t *testing.T, ctx context.Context, c *gdask.Client) {
	if got, err := nested.Submit(c, 10).Result(ctx); err != nil || got != 55 {
		t.Errorf("%d, %v", got, err)
	}
}

func TestTasks_RunInExpectedProcess(t *testing.T) {
	for name, o := range clusterKinds {
		ctx := testContext(t, 60*time.Second)
		c := newClient(t, ctx, o)
		pids, err := gdask.Gather(ctx, pid.With(gdask.Options{Impure: true}).Map(c, make([]int, 100)))
		if err != nil {
			t.Fatal(err)
		}

		own := slices.Contains(pids, os.Getpid())
		if own != (name == "threads") {
			t.Errorf("%s: own process %d, workers' %v", name, os.Getpid(), slices.Compact(pids))
		}
	}
}

func TestValues_ByReferenceInProcess(t *testing.T) {
	ctx := testContext(t, 30*time.Second)
	c := newClient(t, ctx, clusterKinds["threads"])
	p, err := point.Submit(c).Result(ctx)
	if err != nil || p != &shared {
		t.Errorf("%p, %v; want %p", p, err, &shared)
	}
}

func TestDefaultClient(t *testing.T) {
	ctx := testContext(t, 30*time.Second)
	if _, err := gdask.DefaultClient(); err == nil {
		t.Error("there is a default client although none is open")
	}

	a := newClient(t, ctx, clusterKinds["threads"])
	b, err := gdask.NewClient(ctx, a.Cluster())
	if err != nil {
		t.Fatal(err)
	}

	quiet, err := gdask.NewClient(ctx, a.Cluster(), gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	if d, _ := gdask.DefaultClient(); d != b {
		t.Error("the newest client is not the default")
	}

	for _, c := range []*gdask.Client{quiet, b} {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
	if d, _ := gdask.DefaultClient(); d != a {
		t.Error("the client before is not the default again")
	}
	if got, err := inc.Submit(a, 1).Result(ctx); err != nil || got != 2 {
		t.Errorf("closing another client has closed the cluster: %d, %v", got, err)
	}
}
