package gdask_test

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

// The nanny restarts the worker, and the worker's tasks are rescheduled.
func ExampleAdmin_RestartWorkers() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := gdask.NewClient(ctx, cluster.LocalOptions{Workers: 1})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	fmt.Println(c.Admin().RestartWorkers(ctx, []string{"0"}, 0))
	// Output: map[0:OK] <nil>
}

// A retiring worker's results are first copied to other workers.
func ExampleAdmin_RetireWorkers() {
	ctx := context.Background()
	o := inProcess
	o.Workers = 2
	c, err := gdask.NewClient(ctx, o)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	_ = c.WaitForWorkers(ctx, 2)
	f := square.With(gdask.Options{Workers: []string{"1"}}).Submit(c, 7)
	_ = gdask.Wait(ctx, f)
	report, err := c.Admin().RetireWorkers(ctx, gdask.RetireOptions{Workers: []string{"1"}, Close: true})
	fmt.Println(len(report.Retired), len(report.Kept), err)
	fmt.Println(f.Result(ctx))
	// Output:
	// 1 0 <nil>
	// 49 <nil>
}

// Story returns a task's state transitions.
func ExampleAdmin_Story() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	_ = c.WaitForWorkers(ctx, 1) // otherwise the task might first wait for a worker
	f := square.Submit(c, 8)
	_ = gdask.Wait(ctx, f)
	rows, err := c.Admin().Story(ctx, f)
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, r := range rows {
		if r.Where == "scheduler" {
			fmt.Println(r.From, ">", r.To)
		}
	}
	// Output:
	// released > waiting
	// waiting > processing
	// processing > memory
}

// Explain describes why a task has no result.
func ExampleAdmin_Explain() {
	ctx := context.Background()
	c, err := gdask.NewClient(ctx, inProcess)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	f := half.With(gdask.Options{Key: "half-of-5"}).Submit(c, 5)
	g := square.With(gdask.Options{Key: "square-of-half"}).Submit(c, f)
	_ = gdask.Wait(ctx, g)
	why, err := c.Admin().Explain(ctx, g)
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, sentence := range why[g.Key()] {
		_, cause, _ := strings.Cut(sentence, "because ")
		fmt.Println(cause)
	}
	// Output: its dependency half-of-5 failed: 5 is odd
}
