package doctest_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/scaling"
)

func TestClusters_ScaleFromGo(t *testing.T) {
	if err := scaleFromGo(t.Context()); err != nil {
		t.Error(err)
	}
}

// scaleFromGo runs the Go snippet in clusters.md.
func scaleFromGo(ctx context.Context) error {
	c, err := cluster.Local(ctx, cluster.LocalOptions{Workers: 2, MemoryLimit: "1GiB"})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()

	err = c.Scale(3)
	if err != nil {
		return err
	}
	if err := c.Settled(ctx); err != nil {
		return err
	}
	if n := len(c.Workers()); n != 3 {
		return fmt.Errorf("there are %d workers after Scale(3)", n)
	}

	err = c.Adapt("", &scaling.Adaptive{Minimum: 1, Maximum: 10}) // "" selects the only pool
	if err != nil {
		return err
	}
	pools, err := client.Admin().Pools(ctx)
	if err != nil || len(pools) != 1 || pools[0].Adaptive == nil || pools[0].Adaptive.Maximum != 10 {
		return fmt.Errorf("the pools after Adapt are %+v, %w", pools, err)
	}
	return nil
}
