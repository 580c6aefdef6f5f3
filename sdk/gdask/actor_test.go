package gdask_test

import (
	"context"
	"errors"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// tally is the actor used by these tests.
type tally struct {
	N     int
	Names []string
	busy  int
	peer  gdask.Actor[*tally]
}

var newTally = gdask.ActorFunc[*tally]("tally", func(n int) (*tally, error) {
	if n < 0 {
		return nil, errors.New("no tally below 0")
	}
	return &tally{N: n}, nil
})

func (t *tally) Add(n int) int {
	t.N += n
	return t.N
}

func (t *tally) Name(s string) { t.Names = append(t.Names, s) }

func (t *tally) Pid() int { return os.Getpid() }

func (t *tally) Fail() (int, error) { return 0, errors.New("cannot count") }

func (t *tally) Panic() int { panic("lost count") }

func (t *tally) Slice() []string { return t.Names }

// Alone fails if two calls run concurrently.
func (t *tally) Alone(ctx context.Context) error {
	t.busy++
	if t.busy > 1 {
		return errors.New("two calls at once")
	}

	for range 100 {
		runtime.Gosched()
	}

	t.busy--
	return ctx.Err()
}

func (t *tally) Hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func (t *tally) SetPeer(p gdask.Actor[*tally]) { t.peer = p }

// Relay calls the peer, which may be the calling actor.
func (t *tally) Relay(ctx context.Context, method string) (int, error) {
	if method == "Add" {
		return gdask.Call[int](ctx, t.peer, "Add", 100).Result(ctx)
	}
	return gdask.Call[int](ctx, t.peer, "Relay", "Add").Result(ctx)
}

var (
	addTo  = gdask.Func[int]("addto", addToTally)
	makeIn = gdask.Func[int]("makeactor", makeTally)
	handOn = gdask.Func[gdask.Actor[*tally]]("handon", func(a gdask.Actor[*tally]) gdask.Actor[*tally] { return a })
)

func addToTally(ctx context.Context, a gdask.Actor[*tally], n int) (int, error) {
	return gdask.Call[int](ctx, a, "Add", n).Result(ctx)
}

// makeTally creates an actor from inside a task.
func makeTally(ctx context.Context, n int) (int, error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()

	a, err := newTally.Submit(c, n).Result(ctx)
	if err != nil {
		return 0, err
	}
	return gdask.Call[int](ctx, a, "Add", 1).Result(ctx)
}

func TestActors(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			c := newClient(t, ctx, o)
			t.Run("calls", func(t *testing.T) { testActorCalls(t, ctx, c) })
			t.Run("failures", func(t *testing.T) { testActorErrors(t, ctx, c) })
			t.Run("one at a time", func(t *testing.T) { testActorCallsAreSerial(t, ctx, c) })
			t.Run("in tasks", func(t *testing.T) { testActorsInTasks(t, ctx, c) })
			t.Run("call each other", func(t *testing.T) { testActorsCallActors(t, ctx, c) })
			t.Run("as data", func(t *testing.T) { testActorsAsData(t, ctx, c) })
			t.Run("spread", func(t *testing.T) { testActorsSpread(t, ctx, c) })
			t.Run("end", func(t *testing.T) { testActorRelease(t, ctx, c) })
		})
	}
}

func testActorCalls(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := newTally.Submit(c, 10)
	a, err := f.Result(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if got := a.String(); got != "<Actor: *gdask_test.tally, key: "+f.Key()+">" {
		t.Error(got)
	}

	var calls []*gdask.ActorFuture[int]
	for range 20 {
		calls = append(calls, gdask.Call[int](ctx, a, "Add", 1))
	}

	for i, call := range calls { // calls run in submission order
		if n, err := call.Result(ctx); err != nil || n != 11+i || !call.Done() {
			t.Errorf("call %d: %d, %v", i, n, err)
		}
	}
	if n, err := gdask.Attribute[int](ctx, a, "N"); err != nil || n != 30 {
		t.Errorf("attribute: %d, %v", n, err)
	}

	for _, s := range []string{"x", "y"} {
		if _, err := gdask.Call[any](ctx, a, "Name", s).Result(ctx); err != nil {
			t.Error(err)
		}
	}

	names, err := gdask.Call[[]string](ctx, a, "Slice").Result(ctx)
	if err != nil || !slices.Equal(names, []string{"x", "y"}) {
		t.Error(names, err)
	}

	names[0] = "mine" // must not affect the actor's copy
	names, _ = gdask.Attribute[[]string](ctx, a, "Names")
	if names[0] != "x" {
		t.Error("the caller changed the actor's state")
	}

	b := newTally.Submit(c, 10)
	if b.Key() == f.Key() {
		t.Error("two actors have one key")
	}

	again, err := f.Result(ctx)
	if n, err2 := gdask.Call[int](ctx, again, "Add", 0).Result(ctx); err != nil || err2 != nil || n != 30 {
		t.Errorf("a second Actor of the same object: %d, %v, %v", n, err, err2)
	}
}

func testActorErrors(t *testing.T, ctx context.Context, c *gdask.Client) {
	var te *gdask.TaskError
	if _, err := newTally.Submit(c, -1).Result(ctx); !errors.As(err, &te) || te.Message != "no tally below 0" {
		t.Errorf("constructor: %v", err)
	}

	a, err := newTally.Submit(c, 0).Result(ctx)
	if err != nil {
		t.Fatal(err)
	}

	var ce *gdask.ActorCallError
	if _, err := gdask.Call[int](ctx, a, "Fail").Result(ctx); !errors.As(err, &ce) || ce.Message != "cannot count" ||
		ce.Method != "Fail" {
		t.Errorf("method: %v", err)
	}
	if _, err := gdask.Call[int](ctx, a, "Panic").Result(ctx); !errors.As(err, &ce) ||
		!strings.Contains(ce.Stack, "actor_test.go") {
		t.Errorf("panic: %v", err)
	}

	pending := inc.Submit(c, 5)

	//lint:ignore gdask the mistakes are what is tested
	for want, err := range map[string]error{
		"no method Ad;":                 errorOf(gdask.Call[int](ctx, a, "Ad", 1).Result(ctx)),
		"takes 1 argument, got 0":       errorOf(gdask.Call[int](ctx, a, "Add").Result(ctx)),
		"has type string, expected int": errorOf(gdask.Call[int](ctx, a, "Add", "one").Result(ctx)),
		"returns int, not string":       errorOf(gdask.Call[string](ctx, a, "Add", 1).Result(ctx)),
		"contains a future":             errorOf(gdask.Call[int](ctx, a, "Add", pending).Result(ctx)),
		"no exported field busy":        errorOf(gdask.Attribute[int](ctx, a, "busy")),
		"is not bound to a client":      errorOf(gdask.Call[int](ctx, gdask.Actor[*tally]{}, "Add", 1).Result(ctx)),
		"argument 1 of \"addto\"":       errorOf(addTo.Submit(c, scatterAny(t, ctx, c, 5), 1).Result(ctx)),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want an error with %q", err, want)
		}
	}

	short, cancel := context.WithCancel(ctx)
	hung := gdask.Call[any](short, a, "Hang")

	cancel()
	if _, err := hung.Result(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled call: %v", err)
	}
}

func testActorCallsAreSerial(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := newTally.Submit(c, 0)
	var calls []*gdask.ActorFuture[any]
	for range 4 {
		a, err := f.Result(ctx) // calls through different Actors are unordered
		if err != nil {
			t.Fatal(err)
		}
		for range 5 {
			calls = append(calls, gdask.Call[any](ctx, a, "Alone"))
		}
	}

	for _, call := range calls {
		if _, err := call.Result(ctx); err != nil {
			t.Error(err)
		}
	}
}

func testActorsInTasks(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := newTally.Submit(c, 0)
	a, err := f.Result(ctx)
	if err != nil {
		t.Fatal(err)
	}

	// Pass the actor as a future, as an Actor, and as the future of a task that returns
	// an Actor.
	fs := []*gdask.Future[int]{addTo.Submit(c, f, 1), addTo.Submit(c, a, 10), addTo.Submit(c, handOn.Submit(c, f), 100)}
	fs = append(fs, addTo.With(gdask.Options{Impure: true}).Map(c, a, slices.Repeat([]int{1000}, 20))...)
	if _, err := gdask.Gather(ctx, fs); err != nil {
		t.Error(err)
	}
	if n, err := gdask.Attribute[int](ctx, a, "N"); err != nil || n != 20111 {
		t.Errorf("%d, %v", n, err)
	}

	moved, err := handOn.Submit(c, a).Result(ctx)
	if n, err2 := gdask.Call[int](ctx, moved, "Add", 1).Result(ctx); err != nil || err2 != nil || n != 20112 {
		t.Errorf("an Actor that a task has returned: %d, %v, %v", n, err, err2)
	}
	if n, err := makeIn.Submit(c, 41).Result(ctx); err != nil || n != 42 {
		t.Errorf("made by a task: %d, %v", n, err)
	}
}

func testActorsCallActors(t *testing.T, ctx context.Context, c *gdask.Client) {
	made, err := gdask.Gather(ctx, newTally.Map(c, []int{1, 2}))
	if err != nil {
		t.Fatal(err)
	}

	for i, a := range made {
		if _, err := gdask.Call[any](ctx, a, "SetPeer", made[1-i]).Result(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := gdask.Call[int](ctx, made[0], "Relay", "Add").Result(ctx); err != nil || n != 102 {
		t.Errorf("%d, %v", n, err)
	}
	if n, err := gdask.Call[int](ctx, made[0], "Relay", "Relay").Result(ctx); err == nil ||
		!strings.Contains(err.Error(), "would deadlock") {
		t.Errorf("an actor that waits for itself: %d, %v", n, err)
	}
}

// An Actor or future read from a queue is bound to the client that reads it.
func testActorsAsData(t *testing.T, ctx context.Context, c *gdask.Client) {
	type letter struct {
		To gdask.Actor[*tally]
		By *gdask.Future[int]
	}

	other, err := gdask.NewClient(ctx, c.SchedulerAddress(), gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = other.Close() }()

	a, err := newTally.Submit(c, 5).Result(ctx)
	if err != nil {
		t.Fatal(err)
	}

	by := inc.Submit(c, 6)
	if err := by.Exception(ctx); err != nil { // ensures the scheduler knows the task
		t.Fatal(err)
	}

	in := gdask.NewQueue[letter](c, "letters", 0)
	out := gdask.NewQueue[letter](other, "letters", 0)
	if err := in.Put(ctx, letter{a, by}); err != nil {
		t.Fatal(err)
	}

	got, err := out.Get(ctx)
	if err != nil {
		t.Fatal(err)
	}

	n, err := got.By.Result(ctx)
	total, err2 := gdask.Call[int](ctx, got.To, "Add", n).Result(ctx)
	if err != nil || err2 != nil || total != 12 || gdask.ActorClient(got.To) != other || got.By.Client() != other {
		t.Errorf("%d, %v, %v", total, err, err2)
	}
	if err := errors.Join(in.Close(), out.Close()); err != nil {
		t.Error(err)
	}
}

func testActorsSpread(t *testing.T, ctx context.Context, c *gdask.Client) {
	made, err := gdask.Gather(ctx, newTally.Map(c, []int{1, 2, 3, 4}))
	if err != nil {
		t.Fatal(err)
	}

	on := map[string]int{}
	for _, a := range made {
		on[a.Worker()]++
	}
	if len(on) != 2 {
		t.Errorf("all on one worker: %v", on)
	}
}

func testActorRelease(t *testing.T, ctx context.Context, c *gdask.Client) {
	f := newTally.Submit(c, 7)
	a, err := f.Result(ctx)
	if err != nil {
		t.Fatal(err)
	}

	f.Release()
	if n, err := gdask.Call[int](ctx, a, "Add", 1).Result(ctx); err != nil || n != 8 {
		t.Fatalf("the Actor does not keep the object alive: %d, %v", n, err)
	}

	gdask.ReleaseActor(a)
	for err == nil {
		_, err = gdask.Call[int](ctx, a, "Add", 1).Result(ctx)
	}
	if lost, ok := errors.AsType[*gdask.ActorLostError](err); !ok ||
		!strings.HasPrefix(lost.Error(), "Worker holding Actor was lost: tally-") {
		t.Errorf("an actor that has ended: %v", err)
	}
}
