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
func (set *pluginSet) applySuggestedWorkers(ctx context.Context) error {
	pools, err := set.options.pools()
	if err != nil {
		return err
	}

	changed := false
	for i := range set.pools {
		s := &set.pools[i]
		classes, ok := s.classes.(*plugins.WorkerClasses)
		if !ok || !s.suggestsWorkers || !s.onThisMachine() || pools[i].hasSize() {
			continue
		}

		n, err := classes.SuggestWorkers(ctx, s.WorkerClass)
		if err != nil {
			return errors.Join(classConfigErrors(s.field("WorkerClass"), s.attribute(err, set.options.Plugins))...)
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
	resized, err := set.options.poolSettings(pools, worker.StartOptions{}, machine.LocalCapacity())
	for i, r := range resized {
		s := &set.pools[i]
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
