package gdask_test

import (
	"context"
	"fmt"

	"github.com/gdask/gdask/sdk/gdask"
)

var sumOfSquares = gdask.Func[int]("example.sum-of-squares", func(ctx context.Context, n int) (int, error) {
	c, err := gdask.TaskClient(ctx) // frees this task's slot on the worker
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()

	numbers := make([]int, n)
	for i := range numbers {
		numbers[i] = i
	}

	squares, err := gdask.Gather(ctx, square.Map(c, numbers))
	sum := 0
	for _, s := range squares {
		sum += s
	}
	return sum, err
})

// This example shows a task that submits other tasks and waits for them.
func ExampleTaskClient() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	fmt.Println(sumOfSquares.Submit(c, 5).Result(ctx))
	// Output: 30 <nil>
}

var whoAmI = gdask.Func[string]("example.who-am-i", func(ctx context.Context) (string, error) {
	w, err := gdask.CurrentWorker(ctx)
	if err != nil {
		return "", err
	}
	return "worker " + w.Name(), nil
})

// Run calls a function directly on the workers, bypassing task scheduling.
func ExampleRun() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	answers, err := gdask.Run(ctx, c, whoAmI, gdask.RunOptions{Workers: []string{"0"}})
	for _, a := range answers {
		fmt.Println(a, err)
	}
	// Output: worker 0 <nil>
}

// cache is a plugin that is set up before the worker runs any tasks.
type cache struct{ size int }

func (p *cache) Setup(_ context.Context, w gdask.Worker) error {
	w.Logger().Info("cache is open", "size", p.size)
	return nil
}

func (p *cache) Teardown(context.Context, gdask.Worker) error { return nil }

var newCache = gdask.Func[gdask.WorkerPlugin]("example.cache", func(size int) gdask.WorkerPlugin { return &cache{size} })

// Each worker creates its own plugin instance by calling a registered function.
func ExampleAdmin_RegisterWorkerPlugin() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	fmt.Println(c.Admin().RegisterWorkerPlugin(ctx, newCache, gdask.PluginOptions{Name: "cache"}, 100))
	fmt.Println(c.Admin().UnregisterWorkerPlugin(ctx, "cache"))
	// Output:
	// <nil>
	// <nil>
}

var multiples = gdask.Func[[]float64]("example.multiples", func(ctx context.Context, of float64, n int) []float64 {
	xs := gdask.MakeSlice[float64](ctx, n)
	for i := range xs {
		xs[i] = of * float64(i)
	}
	return xs
})

// Other processes on the same machine can read the result without copying it.
func ExampleMakeSlice() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	xs, err := multiples.Submit(c, 0.5, 1_000_000).Result(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(len(xs), xs[3])
	// Output: 1000000 1.5
}
