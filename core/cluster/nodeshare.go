package cluster

import (
	"errors"
	"os"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/sdk/helper/gpus"
)

// nodeShare is a job's place among those of its pool that run on the same machine.
type nodeShare struct{ Index, Count int }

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
