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
