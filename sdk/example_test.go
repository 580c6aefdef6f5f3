package sdk_test

import (
	"context"
	"fmt"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

// announced prints the name of each function that it runs. Users set its fields under
// plugins.worker.announced.config.
type announced struct {
	Prefix string `json:"prefix" default:"running" doc:"prefix for each line"`
}

func (a *announced) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	fmt.Println(a.Prefix, t.Function())
	return t.Run(ctx)
}

// This example is the main function of a worker class whose executable is named
// gdask-plugin-worker-announced.
func Example() {
	sdk.Serve(worker.New("announced", func(a *announced) (worker.Executor, error) { return a, nil }))
}
