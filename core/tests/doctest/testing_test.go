package doctest_test

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

func TestTesting_InProcessWorkers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	client, err := gdask.NewClient(ctx, cluster.LocalOptions{WorkerClass: worker.Threadpool})

	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if pid, err := processID.Submit(client).Result(ctx); pid != os.Getpid() || err != nil {
		t.Errorf("the task ran in process %d, %v", pid, err)
	}
}
