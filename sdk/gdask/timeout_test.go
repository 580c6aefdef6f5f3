package gdask_test

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
)

// deaf ignores its context and returns when the gate opens.
var deaf = gdask.Func[int]("deaf", func(gate string) (int, error) { return 1, testgate.Wait(context.Background(), gate) })

// This covers in-process workers, worker processes and a third-party worker class.
func TestTimeout_IgnoredByFunction(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	kinds := map[string]cluster.LocalOptions{"class of others": {
		Workers:     2,
		Threads:     1,
		WorkerClass: "strict",
		Plugins:     plugins.Settings{Classes: map[string]plugins.ClassSettings{"strict": {Command: copyOfThisProgram(t, strictPlugin)}}},
	}}

	// It mostly waits. The copy is written first, since a concurrent fork would hold it open.
	t.Parallel()

	maps.Copy(kinds, clusterKinds)
	for name, o := range kinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 90*time.Second)
			c := newClient(t, ctx, o)
			_, err := inc.Submit(c, 1).Result(ctx) // wait for the program host to start
			must(t, err)
			gate := testgate.New(t)
			timeout := 100 * time.Millisecond
			if o.WorkerClass == "strict" { // the time includes passing the call to the program's process
				timeout = 3 * time.Second
			}

			// A retry starts once the attempt's worker has been replaced. One in this process cannot be, so the task would fail.
			retries := 2
			if name == "threads" {
				retries = 0
			}

			limited := deaf.With(gdask.Options{Timeout: timeout, Retries: retries})
			if got, err := limited.Submit(c, gate.Address()).Result(ctx); got != 0 || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %d, %v", got, err)
			}
			for range retries + 1 { // every attempt calls the function
				gate.Await(t)
			}
			gate.Open()
			if got, err := inc.Submit(c, 2).Result(ctx); got != 3 || err != nil {
				t.Errorf("after that: %d, %v", got, err)
			}
		})
	}
}
