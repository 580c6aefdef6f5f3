// Quickstart starts a local cluster, runs a function on it, and prints the results. See
// core/docs/start/first-program.md for a walkthrough. Run it from this directory:
//
//	go run .
package main

import (
	"context"
	"fmt"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

var square = gdask.Define("square", func(_ context.Context, x int) (int, error) { return x * x, nil })

// main also runs in the worker processes, which execute the same binary.
func main() { cluster.Main(run) }

func run(ctx context.Context) error {
	client, err := gdask.NewClient(ctx) // starts a cluster unless GDASK_SCHEDULER_ADDRESS is set
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	fmt.Println("connected to", client.SchedulerAddress())

	squares, err := gdask.Gather(ctx, square.Map(ctx, client, []int{1, 2, 3, 4, 5}))
	fmt.Println("squares:", squares)
	return err
}
