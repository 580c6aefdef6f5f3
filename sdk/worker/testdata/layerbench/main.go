// Command layerbench provides the worker classes that "make compare-layers" measures, chosen
// by the name of the executable. With a scheduler file and a count, it runs no-op Go tasks
// once for each line on its standard input.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

var noop = gdask.Func[int]("noop", func(x int) int { return x })

type observer struct{ worker.Passthrough }

func (observer) Observe(worker.Outcome) error { return nil }

func newClass(name string) *worker.Class {
	passthrough := func(*struct{}) (worker.Executor, error) { return worker.Passthrough{}, nil }

	switch strings.TrimRight(name, "0123456789") {
	case "chain":
		return worker.Chain(name, []*worker.Class{newClass("wrap1"), newClass("wrap2"), newClass("wrap3")})
	case "setup":
		return worker.New(name, passthrough, worker.NoExecute())
	case "observe":
		return worker.New(name, func(*struct{}) (worker.Executor, error) { return observer{}, nil }, worker.NoExecute())
	}
	return worker.New(name, passthrough)
}

func main() {
	if name, ok := strings.CutPrefix(filepath.Base(os.Args[0]), "gdask-plugin-worker-"); ok {
		sdk.Serve(newClass(name))
	}
	gdask.Main(runNoops)
}

func runNoops(ctx context.Context) error {
	count, err := strconv.Atoi(os.Args[2])
	if err != nil {
		return err
	}

	client, err := gdask.NewClient(ctx, gdask.ClientOptions{SchedulerFile: os.Args[1]})
	if err != nil {
		return err
	}
	defer client.Close()

	next := 0
	for requests := bufio.NewScanner(os.Stdin); requests.Scan(); {
		arguments := make([]int, count)
		for i := range arguments {
			arguments[i] = next
			next++
		}

		futures := noop.Map(client, arguments)
		results, err := gdask.Gather(ctx, futures)
		if err != nil {
			return err
		}
		if last := results[count-1]; last != next-1 {
			return fmt.Errorf("the last task returned %d, want %d", last, next-1)
		}

		gdask.Release(futures...)
		fmt.Println("done")
	}
	return nil
}
