package cluster

import (
	"cmp"
	"fmt"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/scaling"
)

// joinedWorkers returns the workers that have joined and are not closing.
func joinedWorkers(pools []scaling.Pool) (workers []scaling.Worker) {
	for _, p := range pools {
		for _, w := range p.Workers {
			if w.Address != "" && w.State != scaling.Closing {
				workers = append(workers, w)
			}
		}
	}
	return workers
}

// describe returns a summary such as
//
//	LocalCluster(5f1a0c3e, 'tcp://127.0.0.1:41229', workers=4, threads=4, memory=7.76 GiB)
//
// Memory is omitted if it is unlimited, and threads are omitted if they depend on the
// workers' machines. available is this machine's memory, or 0 if unknown. It caps the
// local total, which can be higher because workers started while the cluster was smaller
// keep their larger limits.
func describe(kind, name, address string, pools []scaling.Pool, available int64) string {
	var workers, threads int
	var localMemory, remoteMemory int64 // bytes
	threadsKnown := true
	memoryLimited := true
	for i, p := range pools {
		joined := joinedWorkers(pools[i : i+1])
		memory := &remoteMemory
		if StartsHere(p.Manager) {
			memory = &localMemory
		}

		for _, w := range joined {
			*memory += cmp.Or(w.MemoryLimit, p.MemoryLimit)
		}

		workers += len(joined)
		threads += len(joined) * p.Threads
		threadsKnown = threadsKnown && p.Threads > 0
		memoryLimited = memoryLimited && p.MemoryLimit > 0
	}

	if available > 0 {
		localMemory = min(localMemory, available)
	}

	text := fmt.Sprintf("%s(%s, '%s', workers=%d", kind, name, address, workers)
	if threadsKnown {
		text += fmt.Sprintf(", threads=%d", threads)
	}
	if memoryLimited {
		text += ", memory=" + units.FormatBytes(localMemory+remoteMemory)
	}
	return text + ")"
}
