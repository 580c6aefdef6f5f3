package worker

import (
	"context"
	"slices"
)

// CapabilitySuggestsWorkers marks a class whose executors implement [SuggestWorkers].
const CapabilitySuggestsWorkers = "suggests-workers"

// SuggestWorkers is implemented by executors that know how many workers a host should have,
// such as one per GPU. Local clusters and "gdask worker" ask unless the user sets the number.
// If several classes suggest one, the smallest applies.
//
// The number also becomes the maximum of an adaptive pool that has none. SSH hosts, batch systems
// and the pools that "gdask submit" starts do not ask.
type SuggestWorkers interface {
	// SuggestWorkers returns the number, or 0 for the default. It is called on an executor that
	// is never set up. [InfoFrom] provides the tasks' environment. An error fails the start.
	SuggestWorkers(ctx context.Context) (int, error)
}

// SuggestWorkers returns the number of workers that the class suggests for this host with the
// given configuration, or 0. The environment argument becomes Info.Environment.
func (c *Class) SuggestWorkers(ctx context.Context, config []byte, environment map[string]string) (int, error) {
	ex, err := c.core.MakeWith(config)
	if err != nil {
		return 0, err
	}

	ctx = WithInfo(ctx, Info{Logger: c.logger(), Environment: environment})

	var counts []int
	for _, p := range c.partsOf(ex) {
		if !p.suggestsWorkers() {
			continue
		}

		n, err := p.ex.(SuggestWorkers).SuggestWorkers(ctx)
		if err != nil {
			return 0, err
		}
		if n > 0 {
			counts = append(counts, n)
		}
	}

	if len(counts) == 0 {
		return 0, nil
	}
	return slices.Min(counts), nil
}

func (p part) suggestsWorkers() bool {
	_, suggests := p.ex.(SuggestWorkers)
	return suggests
}
