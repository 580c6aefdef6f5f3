package gdask_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

var (
	square = gdask.Func[int]("example.square", func(x int) int { return x * x })
	join   = gdask.Func[string]("example.join", strings.Join)
	upper  = gdask.Func[string]("example.upper", strings.ToUpper)
	half   = gdask.Func[int]("example.half", func(x int) (int, error) {
		if x%2 != 0 {
			return 0, fmt.Errorf("%d is odd", x)
		}
		return x / 2, nil
	})
)

// inProcess configures a small cluster whose workers run in this process.
var inProcess = cluster.LocalOptions{WorkerClass: worker.Threadpool}

// Functions run in worker processes, which are instances of the same executable.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := gdask.NewClient(ctx, cluster.LocalOptions{Workers: 2})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	numbers, err := gdask.Gather(ctx, negate.Map(ctx, c, []int{1, 2, 3}))
	fmt.Println(numbers, err)
	// Output: [-1 -2 -3] <nil>
}

// Call needs no cluster, but rejects the same calls that a cluster would.
func ExampleFunction_Call() {
	ctx := context.Background()
	fmt.Println(square.Call(ctx, 3))
	fmt.Println(square.Call(ctx, "3")) //lint:ignore gdask the mistake is the example
	// Output:
	// 9 <nil>
	// 0 task: argument 1 of "example.square", func(int) int: value has type string, expected int
}

// Pending futures can be passed as arguments, even inside slices.
func ExampleFunction_Submit() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	words := upper.Map(c, []string{"a", "b", "c"})
	fmt.Println(join.Submit(c, words, "-").Result(ctx))
	// Output: A-B-C <nil>
}

// A TaskError carries the failed task's key and error message.
func ExampleTaskError() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	_, err = half.With(gdask.Options{Key: "half-of-3"}).Submit(c, 3).Result(ctx)
	var failed *gdask.TaskError
	fmt.Println(errors.As(err, &failed), failed.Message)
	// Output: true 3 is odd
}

func ExampleAsCompleted() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	total := 0
	for f, err := range gdask.AsCompleted(square.Map(c, []int{1, 2, 3, 4})...).All(ctx) {
		if err != nil {
			fmt.Println(err)
			return
		}
		x, _ := f.Result(ctx)
		total += x
		f.Release() // lets the cluster delete the result
	}
	fmt.Println(total)
	// Output: 30
}

func ExampleScatter() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	text, err := gdask.Scatter(ctx, c, []string{"sent once"}, gdask.ScatterOptions{})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(upper.Submit(c, text[0]).Result(ctx))
	// Output: SENT ONCE <nil>
}
