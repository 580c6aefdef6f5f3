// This program contains valid calls and every kind of invalid one.
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/gdask/gdask/cmd/gdask-vet/internal/check/testdata/lib"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

type counter struct {
	Count int
	limit int
}

func (c *counter) Add(_ context.Context, n int) (int, error) { c.Count += n; return c.Count, nil }

func (c *counter) Reset(names ...string) {}

type byteAlias = byte

var (
	twice   = gdask.Func[int]("twice", func(x int) int { return 2 * x })
	half    = gdask.Func[float64]("half", func(x float64) float64 { return x / 2 })
	name    = gdask.Func[string]("name", func(ctx context.Context, b []byte, d time.Duration) string { return "" })
	total   = gdask.Func[int]("total", func(xs []int, labels map[string][]int) int { return 0 })
	small   = gdask.Func[int8]("small", func(x int8, f float32) int8 { return x })
	show    = gdask.Func[string]("show", func(v any) string { return fmt.Sprint(v) })
	open    = gdask.ActorFunc[*counter]("open", func(limit int) (*counter, error) { return &counter{limit: limit}, nil })
	add     = gdask.Func[int]("add", func(c gdask.Actor[*counter], n int) int { return n })
	shout   = gdask.Func[fmt.Stringer]("shout", func() time.Duration { return 0 })
	either  = twice
	started *gdask.Function[int]
	table   = map[string]*gdask.Function[int]{"twice": twice}

	wrongResult = gdask.Func[string]("a", func() int { return 1 })                        // want `"a" returns int but is called as Func\[string\]`
	twoResults  = gdask.Func[int]("b", func() (int, string) { return 1, "" })             // want `"b" returns 2 values`
	lateContext = gdask.Func[int]("c", func(x int, ctx context.Context) int { return x }) // want `"c" takes a context.Context as parameter 2`
	channel     = gdask.Func[int]("d", func(c chan int) int { return 1 })                 // want `parameter 1 of "d" has type chan int`
	noFunction  = gdask.Func[int]("e", 3)                                                 // want `"e" is registered with a value of type int`
	wrongActor  = gdask.ActorFunc[counter]("f", func() *counter { return nil })           // want `returns \*main.counter but is called as Func\[main.counter\]`
)

func init() { started = gdask.Func[int]("started", func(s string) int { return len(s) }) }

func main() { cluster.Main(run) }

func run(ctx context.Context) error {
	c, err := gdask.NewClient(ctx)
	if err != nil {
		return err
	}
	right(ctx, c)
	wrong(ctx, c)
	actors(ctx, c)
	return nil
}

func right(ctx context.Context, c *gdask.Client) {
	half, rest := half.With(gdask.Options{Retries: 1}), []any{1, 2}
	var unknown any = "x"
	var some gdask.AnyFuture = twice.Submit(c, 1)
	twice.Submit(c, 2.0)
	twice.Submit(c, 'a')
	twice.Submit(c, half.Submit(c, 1))
	twice.Submit(c, twice.Delay(1))
	twice.Submit(c, unknown)
	twice.Submit(c, some)
	twice.Submit(c, rest...)
	twice.Submit(c, gdask.KeyOf[float32]("x"))
	twice.Map(c, []float64{1, 2})
	twice.Map(c, twice.Map(c, []int{1}))
	twice.Map(c, []any{1, 2.0, some})
	name.Submit(c, []byteAlias("x"), time.Second)
	name.Submit(c, nil, 3)
	name.Map(c, [][]byte{{1}}, time.Second)
	name.Map(c, []byte{1}, []int{1, 2})
	total.Submit(c, []any{1, some}, nil)
	total.Submit(c, []*gdask.Future[int]{}, map[string]any{"a": []any{some}})
	total.Submit(c, twice.Map(c, []int{1}), map[string][]*gdask.Future[int]{})
	small.Submit(c, 127, 0.5)
	show.Submit(c, []any{some, "x"})
	show.Submit(c, nil)
	shout.Submit(c)
	lib.Move.Submit(c, lib.Point{X: 1}, 2)
	lib.Sum.Submit(c)
	lib.Quick.Submit(c, 1, twice.Submit(c, 1), 3)
	lib.Other.Submit(c, "anything")
	lib.Tree.Submit(c, nil)
	started.Submit(c, "x")
	lib.Set{Move: twice}.Move.Submit(c, 1)
	for _, f := range table {
		f.Submit(c, 1, 2, 3) // the function is not known statically
	}
	several := twice
	if c == nil {
		several = started
	}
	several.Submit(c, "x")
	(*gdask.Function[int]).Submit(twice, c, 1)
	_, _ = twice.Call(ctx, 3)
	_, _ = gdask.Run(ctx, c, twice, gdask.RunOptions{}, 1)
}

func generic[T any](c *gdask.Client, v T, vs []T) {
	twice.Submit(c, v)
	twice.Map(c, vs)
}

func wrong(ctx context.Context, c *gdask.Client) {
	text := "x"
	twice.Submit(c, text) //lint:ignore gdask tests the directive
	//lint:ignore SA1000,gdask tests the directive
	if c != nil {
		twice.Submit(c, text)
	}
	twice.Submit(c)                                            // want `twice \(func\(x int\) int\) takes 1 argument, got 0`
	twice.Submit(c, 1, 2)                                      // want `takes 1 argument, got 2`
	twice.Submit(c, ctx, 1)                                    // want `got 2; do not pass a context, the function receives its own`
	twice.Submit(c, text)                                      // want `argument 1 of twice \(func\(x int\) int\) has type string, want int`
	twice.Submit(c, 2.5)                                       // want `is 2.5, which int cannot represent`
	twice.Submit(c, nil)                                       // want `is nil, want int`
	twice.Submit(c, name.Submit(c, nil, 1))                    // want `is a future of string, want int`
	twice.Submit(c, total.Delay(text, nil))                    // want `has type string, want \[\]int`
	twice.Delay(gdask.KeyOf[string]("x"))                      // want `is a future of string, want int`
	twice.Submit(c, open.Submit(c, 1))                         // want `is a future of gdask.Actor\[\*main.counter\], want int`
	twice.With(gdask.Options{}).Submit(c, text)                // want `has type string`
	twice.Map(c, []string{"x"})                                // want `has an element that has type string, want int`
	twice.Map(c, []float64{1, 2.5})                            // want `has an element that is 2.5, which int cannot represent`
	twice.Map(c, name.Map(c, [][]byte{}, 1))                   // want `has an element that is a future of string, want int`
	twice.Map(c, 3)                                            // want `Map of twice has no slice argument`
	name.Submit(c, text, time.Second)                          // want `has type string, want \[\]byte`
	total.Submit(c, []string{"x"}, nil)                        // want `has type \[\]string, want \[\]int`
	total.Submit(c, []any{1, "x"}, nil)                        // want `has an element that has type string, want int`
	total.Submit(c, name.Map(c, [][]byte{}, 1), nil)           // want `has an element that is a future of string, want int`
	total.Submit(c, nil, map[string][]*gdask.Future[string]{}) // want `has an element that has an element that is a future of string`
	small.Submit(c, 128, 0.5)                                  // want `is 128, which int8 cannot represent`
	small.Submit(c, 1, 0.1)                                    // want `is 0.1, which float32 cannot represent`
	either.Submit(c, text)                                     // want `argument 1 of either`
	started.Submit(c, 1)                                       // want `has type int, want string`
	lib.Move.Submit(c, lib.Point{})                            // want `takes 2 arguments, got 1`
	lib.Move.Submit(c, struct{ X int }{1}, 1)                  // want `want lib.Point`
	lib.Quick.Submit(c, 1, text)                               // want `argument 2 of lib.Quick \(func\(xs ...int\) int\) has type string, want int`
	lib.Tree.Submit(c, []int{1})                               // want `want lib.tree`
	_, _ = twice.Call(ctx, twice.Submit(c, 1))                 // want `is a future; pass its result`
	_, _ = gdask.Run(ctx, c, twice, gdask.RunOptions{}, text)  // want `has type string`
	_, _ = gdask.RunOnScheduler(ctx, c, twice)                 // want `takes 1 argument, got 0`
}

func actors(ctx context.Context, c *gdask.Client) {
	a, _ := open.Submit(c, 1).Result(ctx)
	add.Submit(c, a, 1)
	add.Delay(open.Delay(1), 1)
	gdask.Call[int](ctx, a, "Add", 1)
	gdask.Call[any](ctx, a, "Add", 2.0)
	gdask.Call[any](ctx, a, "Reset")
	_, _ = gdask.Attribute[int](ctx, a, "Count")
	gdask.Call[int](ctx, a, "Sub", 1)              // want `\*main.counter has no exported method Sub`
	gdask.Call[int](ctx, a, "Add")                 // want `method Add \(func\(_ context.Context, n int\) \(int, error\)\) takes 1 argument, got 0`
	gdask.Call[int](ctx, a, "Add", "x")            // want `has type string, want int`
	gdask.Call[int](ctx, a, "Add", twice.Delay(1)) // want `is a future; pass its result`
	gdask.Call[string](ctx, a, "Add", 1)           // want `method Add returns int but is called as Call\[string\]`
	gdask.Call[any](ctx, a, "Reset", "a", 1)       // want `argument 2 of method Reset`
	_, _ = gdask.Attribute[int](ctx, a, "limit")   // want `has no exported field limit`
	add.Submit(c, a)                               // want `takes 2 arguments, got 1`
	add.Submit(c, twice.Submit(c, 1), 1)           // want `is a future of int, want gdask.Actor\[\*main.counter\]`
}
