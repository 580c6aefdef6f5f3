package worker_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/workertest"
)

// traced prints a line for each function call. A real tracer would record a span instead.
type traced struct {
	Prefix string `json:"prefix" default:"trace:" doc:"what each line begins with"`
}

func (c *traced) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	result, err := t.Run(ctx)
	if err != nil {
		fmt.Println(c.Prefix, t.Function(), "failed:", err)
	} else {
		fmt.Println(c.Prefix, t.Function(), "succeeded")
	}
	return result, err
}

// This example defines a class that traces function calls. A plugin's main function would
// pass the class to sdk.Serve; here it runs in a test worker.
func Example_tracing() {
	class := worker.New("traced", func(c *traced) (worker.Executor, error) { return c, nil }, worker.Version("1.0.0"))

	ctx := context.Background()
	w, err := workertest.Start(ctx, class, workertest.Options{Config: `{"prefix": ">"}`})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = w.Close() }()
	fmt.Println(w.Call(ctx, strings.ToUpper, "a"))
	w.Run(ctx, workertest.Task{Function: os.Remove, Args: []any{"/no/such/file"}})
	// Output:
	// > ToUpper succeeded
	// A <nil>
	// > Remove failed: remove /no/such/file: no such file or directory
}

// gpus assigns each function call exclusive use of a GPU.
type gpus struct {
	Devices []string `json:"devices" default:"[\"0\",\"1\"]" doc:"the GPUs of the machine, as in CUDA_VISIBLE_DEVICES"`

	free chan string
}

func (g *gpus) Setup(context.Context) error {
	g.free = make(chan string, len(g.Devices))
	for _, device := range g.Devices {
		g.free <- device
	}
	return nil
}

// Execute does not allow for nested tasks; see the example of Task.OnSecede.
func (g *gpus) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	select {
	case device := <-g.free:
		defer func() { g.free <- device }()
		return t.RunWith(ctx, map[string]string{"gpu": device})
	case <-ctx.Done():
		return worker.Result{}, ctx.Err()
	}
}

// train is a user function. Concurrent calls share the process environment, so it sets
// the variable only on the command it starts. With a GPU library, it would pass the
// device number directly.
func train(ctx context.Context, model string) (string, error) {
	task, err := gdask.CurrentTask(ctx)
	if err != nil {
		return "", err
	}

	cmd := exec.CommandContext(ctx, "sh", "-c", `echo "$0 on GPU $CUDA_VISIBLE_DEVICES"`, model)
	cmd.Env = append(os.Environ(), "CUDA_VISIBLE_DEVICES="+task.Assigned["gpu"])
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), err
}

// This example defines a class with one GPU per thread. OneCallPerThread limits Execute
// to one call per thread at a time, so no call blocks on a GPU while functions are ready
// to run.
func ExampleTask_RunWith() {
	class := worker.New("gpus", func(g *gpus) (worker.Executor, error) { return g, nil }, worker.OneCallPerThread())

	ctx := context.Background()
	w, err := workertest.Start(ctx, class, workertest.Options{Config: `{"devices": ["3"]}`})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = w.Close() }()
	fmt.Println(w.Call(ctx, train, "resnet"))
	// Output: resnet on GPU 3 <nil>
}

// seats limits the number of tasks that run concurrently, as a license might.
type seats struct{ taken chan struct{} }

func (s *seats) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	seated := false
	take := func() error {
		select {
		case s.taken <- struct{}{}:
			seated = true
			fmt.Println(t, "takes a seat")
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	release := func() {
		if seated {
			seated = false
			fmt.Println(t, "leaves")
			<-s.taken
		}
	}

	if err := take(); err != nil {
		return worker.Result{}, err
	}
	defer release()

	return t.OnSecede(release, take).Run(ctx)
}

// This example defines a class with a single seat, which a task gives up while it waits for another.
func ExampleTask_OnSecede() {
	class := worker.New("seats", func(*struct{}) (worker.Executor, error) {
		return &seats{taken: make(chan struct{}, 1)}, nil
	})

	ctx := context.Background()
	w, err := workertest.Start(ctx, class, workertest.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = w.Close() }()

	parent := func(ctx context.Context) error {
		if err := gdask.Secede(ctx); err != nil {
			return err
		}
		w.Run(ctx, workertest.Task{Key: "child", Function: os.Getpid})
		return gdask.Rejoin(ctx)
	}
	fmt.Println(w.Run(ctx, workertest.Task{Key: "parent", Function: parent})[0].Err)
	// Output:
	// parent takes a seat
	// parent leaves
	// child takes a seat
	// child leaves
	// parent takes a seat
	// parent leaves
	// <nil>
}

// cached caches results and counts cache hits.
type cached struct {
	hits    atomic.Int64
	results sync.Map
}

func (c *cached) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	args, err := t.Args()
	if err != nil {
		return worker.Result{}, err
	}

	call := fmt.Sprint(t.Function(), args)
	if result, ok := c.results.Load(call); ok {
		c.hits.Add(1)
		return worker.Result{Value: result}, nil
	}

	result, err := t.Run(ctx)
	if hosted, ok := result.Value.(*worker.HostedValue); ok { // the value is still in the program host
		var value any
		if err := hosted.Decode(&value); err != nil {
			return result, err
		}
		c.results.Store(call, value)
	}
	return result, err
}

func (c *cached) Metrics(context.Context) []worker.Metric {
	return []worker.Metric{{Name: "cache_hits_total", Help: "Tasks whose result was known.", Value: float64(c.hits.Load())}}
}

// This example defines a class that exports metrics at the /metrics endpoints of its
// workers and the scheduler.
func ExampleMetrics() {
	class := worker.New("cached", func(*struct{}) (worker.Executor, error) { return &cached{}, nil })

	ctx := context.Background()
	w, err := workertest.Start(ctx, class, workertest.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = w.Close() }()
	for range 3 {
		fmt.Println(w.Call(ctx, strings.ToUpper, "a"))
	}
	metrics, err := w.Metrics(ctx)
	fmt.Println(metrics[0].Name, metrics[0].Value, err)
	// Output:
	// A <nil>
	// A <nil>
	// A <nil>
	// cache_hits_total 2 <nil>
}
