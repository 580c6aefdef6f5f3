package gdask_test

import (
	"context"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

var (
	smallSlice = []int{1, 2, 3}

	returnSmallSlice = gdask.Func[[]int]("small-slice", func() []int { return smallSlice })
	returnInt32      = gdask.Func[any]("small-int32", func() any { return int32(7) })
)

func TestInProcessResults_OnlyMutableOnesAreFetched(t *testing.T) {
	ctx, c := benchClient(t, cluster.LocalOptions{Workers: 1, Threads: 1, WorkerClass: worker.Threadpool})

	slice, err := returnSmallSlice.Submit(c).Result(ctx)
	if err != nil || &slice[0] != &smallSlice[0] {
		t.Errorf("got %v, %v, want the worker's own slice", slice, err)
	}

	number := returnInt32.Submit(c)
	if err := gdask.Wait(ctx, number); err != nil {
		t.Fatal(err)
	}

	// A fetch would fail with this context.
	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	if got, err := number.Result(cancelled); err != nil || got != int32(7) {
		t.Errorf("got %#v, %v, want an int32 that arrived with the task's report", got, err)
	}
}
