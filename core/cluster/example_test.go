package cluster_test

import (
	"context"
	"fmt"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/scaling"
)

var square = gdask.Func[int]("clusterexample.square", func(x int) int { return x * x })

// This example starts a local cluster that scales between 1 and 8 workers depending on the load.
func ExampleLocal() {
	cluster.Main(func(ctx context.Context) error {
		c, err := cluster.Local(ctx, cluster.LocalOptions{Threads: 1, Adapt: &scaling.Adaptive{Minimum: 1, Maximum: 8}})
		if err != nil {
			return err
		}
		defer c.Close()

		client, err := gdask.NewClient(ctx, c)
		if err != nil {
			return err
		}
		defer client.Close()

		squares, err := gdask.Gather(ctx, square.Map(client, []int{1, 2, 3}))
		fmt.Println(squares, err)
		return err
	})
}

// This example defines two pools with different workers. Tasks that need a GPU run in one
// of them, which is empty while there are no such tasks.
func ExampleLocalCluster_ScaleTo() {
	cluster.Main(func(ctx context.Context) error {
		c, err := cluster.Local(ctx, cluster.LocalOptions{Pools: []cluster.PoolOptions{
			{Name: "cpu", Workers: 4},
			{Name: "gpu", Threads: 1, Resources: map[string]float64{"GPU": 1}, Adapt: &scaling.Adaptive{Maximum: 2}},
		}})
		if err != nil {
			return err
		}
		defer c.Close()

		if err := c.ScaleTo("cpu", scaling.Target{Cores: 16}); err != nil {
			return err
		}
		return c.Settled(ctx) // wait for the workers to start
	})
}
