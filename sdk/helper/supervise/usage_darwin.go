package supervise

import (
	"strconv"
	"time"

	"github.com/gdask/gdask/sdk/helper/sysusage"
)

// readUsage reads the resource usage of a process and its children. macOS reports the sum for
// all threads of a process, so each process counts as one thread.
func readUsage(pid int) usage {
	w := usage{threads: map[string]time.Duration{}}
	if pid == 0 { // not started yet; process 0 is the kernel
		return w
	}

	for _, p := range append(sysusage.Descendants(pid), pid) {
		if a, err := sysusage.ActivityOf(p); err == nil { // fails if it has exited
			w.threads[strconv.Itoa(p)] = a.Runnable
			w.total += a.CPU + a.ChildCPU
			w.faults += a.PageIns
		}
	}
	return w
}
