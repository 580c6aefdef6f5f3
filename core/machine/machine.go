// Package machine detects the cores and memory available to a cluster on this machine,
// and derives worker counts, thread counts and memory limits from them.
package machine

import (
	"math"
	"os"
	"runtime"

	"github.com/gdask/gdask/sdk/helper/sysusage"
)

// Capacity describes the resources that a cluster may use on this machine.
type Capacity struct {
	Cores  int   // usable cores, rounded up; at least 1
	Memory int64 // usable bytes; 0 if unknown
}

// LocalCapacity returns the machine's resources, capped by this process's CPU affinity,
// resource limits, cgroups and Slurm allocation.
func LocalCapacity() Capacity {
	g := findControlGroups(os.DirFS("/"))
	c := Capacity{
		Cores:  g.limitCores(runtime.NumCPU()),
		Memory: g.limitMemory(lowerLimit(physicalMemory(), rssLimit())),
	}
	return c.withinSlurm(os.Getenv)
}

// withinSlurm caps c at the allocation of the enclosing Slurm job, since not all sites
// enforce it.
func (c Capacity) withinSlurm(getenv func(name string) string) Capacity {
	if cores := parseNumber(getenv("SLURM_CPUS_ON_NODE")); cores > 0 {
		c.Cores = min(c.Cores, int(min(cores, math.MaxInt32)))
	}

	const unit = 1 << 20
	memory := parseNumber(getenv("SLURM_MEM_PER_NODE"))
	if memory == 0 {
		memory = parseNumber(getenv("SLURM_MEM_PER_CPU")) * int64(c.Cores)
	}

	c.Memory = lowerLimit(c.Memory, memory*unit)
	return c
}

func physicalMemory() int64 {
	total, err := sysusage.HostMemory()
	if err != nil {
		return 0
	}
	return int64(min(total, math.MaxInt64))
}
