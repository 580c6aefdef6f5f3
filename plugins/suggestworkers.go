package plugins

import (
	"context"
	"slices"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/worker"
)

// SuggestWorkers returns the smallest number of workers that the classes in a list suggest for
// this host, or 0. Only those with [worker.CapabilitySuggestsWorkers] are started for this.
func (c *WorkerClasses) SuggestWorkers(ctx context.Context, list string) (int, error) {
	if err := c.beginStart(); err != nil {
		return 0, err
	}
	defer c.starts.Done()

	fewest := 0
	for _, class := range SplitClasses(list) {
		n, err := c.suggestionOf(ctx, class)
		if err != nil {
			return 0, err
		}
		if n > 0 && (fewest == 0 || n < fewest) {
			fewest = n
		}
	}
	return fewest, nil
}

func (c *WorkerClasses) suggestionOf(ctx context.Context, class string) (int, error) {
	d, _ := c.DescribeClass(ctx, class) // starting a worker reports the error
	if !slices.Contains(d.Capabilities, worker.CapabilitySuggestsWorkers) {
		return 0, nil
	}

	plugin, err := c.Resolve(class)
	if err != nil {
		return 0, err
	}

	spec, err := c.launchSpec(plugin)
	if err != nil {
		return 0, err
	}
	return launch.SuggestWorkers(ctx, spec, c.withheldFrom(plugin, spec.Env))
}
