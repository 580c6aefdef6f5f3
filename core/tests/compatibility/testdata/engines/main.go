// Engines is a worker plugin with a runtime. Its argument selects a reason to need its own engine.
package main

import (
	"context"
	"os"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

type class struct{ worker.Passthrough }

func (class) Setup(context.Context) error {
	if os.Args[1] == "chdir" {
		return os.Chdir("/")
	}
	return nil
}

type spec struct {
	Name string `json:"name"`
}

func greet(_ context.Context, _ worker.Task, s spec) (string, error) { return "hello " + s.Name, nil }

func main() {
	options := []worker.ClassOption{worker.Runtime("greet", greet)}
	if os.Args[1] == "functions" {
		options = append(options, worker.Functions(gdask.Functions()))
	}
	sdk.Serve(worker.New("engines", func(*struct{}) (worker.Executor, error) { return class{}, nil }, options...))
}
