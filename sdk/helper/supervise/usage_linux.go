package supervise

import (
	"strconv"
	"time"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// readUsage reads the resource usage of a process and its children.
func readUsage(pid int) usage {
	w := usage{threads: map[string]time.Duration{}}

	root := procfs.Process(pid)
	stat, err := root.Stat()
	if err != nil { // not started yet, or already exited
		return w
	}
	w.faults = stat.MajorFaults
	w.total = stat.CPUTime

	for _, member := range append(root.Descendants(), pid) {
		p := procfs.Process(member)
		for _, id := range p.ThreadIDs() {
			running, waiting := p.Thread(id).SchedStat()
			w.threads[strconv.Itoa(id)] = running + waiting
		}
	}
	return w
}
