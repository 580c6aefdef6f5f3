// Command gdask-plugin-worker-mycustom is a minimal worker class in a separate Go module.
// Install it with "gdask plugin install ./examples/worker-minimal".
package main

import (
	"context"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

type custom struct{}

func (custom) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	return t.Run(ctx) // add custom logic around this call
}

func main() {
	sdk.Serve(worker.New("mycustom", func(*custom) (worker.Executor, error) { return custom{}, nil }))
}
