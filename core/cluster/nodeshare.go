package cluster

import (
	"errors"
	"math"
	"os"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/sdk/helper/gpus"
)

// nodeShare is a job's place among those of its pool that run on the same machine.
type nodeShare struct{ Index, Count int }

// workersPerNode returns the average for an allocation's pool at its largest configured size, or 0 if that is unknown.
func workersPerNode(s *poolSettings) float64 {
	workers := s.Workers
	if s.Adapt != nil {
		workers = s.Adapt.Maximum
	}
	if s.Manager != slurm.AllocationName || workers <= 0 {
		return 0
	}
	return float64(workers) / float64(max(slurm.AllocatedNodes(os.Getenv), 1))
}

// within corrects a share for the pool's size. A growing pool's first worker must leave room for the others, and
// a replacement that starts beside its predecessor must not stay smaller than it.
func (s nodeShare) within(perNode float64) nodeShare {
	if perNode == 0 {
		return s
	}

	count := min(max(s.Count, int(perNode)), int(math.Ceil(perNode)))
	return nodeShare{Index: s.Index % count, Count: count}
}

// of returns the range of n things that belongs to the job.
func (s nodeShare) of(n int) (first, end int) {
	count := max(s.Count, 1)
	return n * s.Index / count, n * (s.Index + 1) / count
}

// fitMachine resolves the thread count and memory limit for the job's share of its machine.
func (o *jobOptions) fitMachine(m machine.Capacity) (err error) {
	if o.AllCores {
		first, end := o.Share.of(m.Cores)
		o.Worker.NThreads = max(end-first, 1)
	}
	if o.AutoMemory {
		o.Worker.MemoryLimit, _, err = machine.MemoryLimitByThreads("auto", o.Share.Count, o.Worker.NThreads, m)
	}
	return err
}

// takeGPUs restricts this process to its share of the devices. If there are too few to divide, all workers keep all.
func (o *jobOptions) takeGPUs() (err error) {
	devices, variable := gpus.Listed(os.Environ())
	if o.Share.Count < 2 || float64(len(devices)/o.Share.Count) < max(o.Worker.Resources[gpus.Resource], 1) {
		return nil
	}

	first, end := o.Share.of(len(devices))
	selected := gpus.Select(os.Environ(), devices[first:end])
	selected[gpus.NodeEnv] = os.Getenv(variable)
	for name, value := range selected {
		err = errors.Join(err, os.Setenv(name, value))
	}
	return err
}
