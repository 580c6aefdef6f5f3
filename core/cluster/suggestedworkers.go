package cluster

import (
	"context"
	"errors"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/worker"
)

// applySuggestedWorkers lets classes choose the size of the pools on this machine for which the
// user set none. The suggestion for an adaptive pool becomes its maximum.
func (c *LocalCluster) applySuggestedWorkers(ctx context.Context) error {
	pools, err := c.options.pools()
	if err != nil {
		return err
	}

	changed := false
	for i := range c.settings {
		s := &c.settings[i]
		classes, ok := c.classesOf(s).(*plugins.WorkerClasses)
		if !ok || !s.suggestsWorkers || !s.onThisMachine() || pools[i].hasSize() {
			continue
		}

		n, err := classes.SuggestWorkers(ctx, s.WorkerClass)
		if err != nil {
			return errors.Join(classConfigErrors(s.field("WorkerClass"), s.attribute(err, c.options.Plugins))...)
		}
		if n > 0 {
			pools[i].setSize(n)
			changed = true
		}
	}
	if !changed {
		return nil
	}

	// The pools share the machine's memory, so all limits change.
	resized, err := c.options.poolSettings(pools, worker.StartOptions{}, machine.LocalCapacity())
	for i, r := range resized {
		s := &c.settings[i]
		s.Workers = r.Workers
		s.Threads = r.Threads
		s.Adapt = r.Adapt
		s.worker.NThreads = r.worker.NThreads
		s.worker.MemoryLimit = r.worker.MemoryLimit
	}
	return err
}

func (s *PoolOptions) hasSize() bool {
	return s.Workers != 0 || (s.Adapt != nil && s.Adapt.Maximum > 0)
}

func (s *PoolOptions) setSize(workers int) {
	if s.Adapt == nil {
		s.Workers = workers
		return
	}

	adapt := *s.Adapt
	adapt.Maximum = max(workers, adapt.Minimum)
	s.Adapt = &adapt
}
