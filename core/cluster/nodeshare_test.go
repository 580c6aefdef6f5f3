package cluster

import (
	"os"
	"testing"

	"github.com/gdask/gdask/sdk/helper/gpus"
)

func TestNodeShare_DividesGPUs(t *testing.T) {
	for _, c := range []struct {
		share    nodeShare
		declared float64
		want     string
	}{
		{nodeShare{0, 2}, 0, "4,5"},
		{nodeShare{1, 2}, 2, "6,7"},
		{nodeShare{1, 2}, 3, "4,5,6,7"},
		{nodeShare{4, 5}, 0, "4,5,6,7"},
	} {
		t.Setenv("CUDA_VISIBLE_DEVICES", "4,5,6,7")
		t.Setenv(gpus.NodeEnv, "") // restores it afterward
		_ = os.Unsetenv(gpus.NodeEnv)

		o := jobOptions{Share: c.share}
		o.Worker.Resources = map[string]float64{gpus.Resource: c.declared}
		if err := o.takeGPUs(); err != nil {
			t.Fatal(err)
		}
		if got, all := os.Getenv("CUDA_VISIBLE_DEVICES"), gpus.OfJob(os.Environ()); got != c.want || len(all) != 4 {
			t.Errorf("%+v: got %s of %v", c, got, all)
		}
	}
}

func TestNodeShare_FollowsPoolSize(t *testing.T) {
	for perNode, want := range map[float64]nodeShare{0: {1, 2}, 1: {0, 1}, 1.5: {1, 2}, 4: {1, 4}} {
		if got := (nodeShare{1, 2}).within(perNode); got != want {
			t.Errorf("%v per node: got %v, want %v", perNode, got, want)
		}
	}
}
