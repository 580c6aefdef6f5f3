package gdask_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// Dask's cluster managers refresh this key every second; in gdask it is always current.
func TestMetadata_DescribesCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := testContext(t, time.Minute)
		c := newClient(t, ctx, cluster.LocalOptions{Name: "mine", Workers: 2, Threads: 3, WorkerClass: worker.Threadpool})
		must(t, c.SetMetadata(ctx, "blue", "cluster-manager-info", "colour"))

		lc := c.Cluster().(*cluster.LocalCluster)
		must(t, lc.Scale(1))
		must(t, lc.Settled(ctx))
		info, err := gdask.Metadata[map[string]any](ctx, c, "cluster-manager-info")
		must(t, err)

		pools, _ := info["pools"].([]any)
		if info["name"] != "mine" || info["colour"] != "blue" || len(pools) != 1 {
			t.Fatalf("%v", info)
		}
		if text := fmt.Sprint(pools[0]); !strings.Contains(text, "worker_class:threadpool workers:1") ||
			!strings.Contains(text, "threads:3") {
			t.Error(text)
		}
	})
}

// wrongAddress is a cluster whose external address is unreachable.
type wrongAddress struct{ *cluster.LocalCluster }

func (wrongAddress) SchedulerAddress() string { return "tcp://127.0.0.1:1" }

func TestClient_InProcessNeedsNoSocket(t *testing.T) {
	ctx := testContext(t, time.Minute)
	local, err := cluster.Local(ctx, withProfile(oneWorkerProcess()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { must(t, local.Close()) }()

	c, err := gdask.NewClient(ctx, wrongAddress{local})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { must(t, c.Close()) }()

	if got, err := inc.Submit(c, 1).Result(ctx); got != 2 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
}
