//go:build unix

package parent

import (
	"syscall"

	system "github.com/shirou/gopsutil/v3/process"
)

// processGroups returns the members of each process group.
func processGroups() map[int][]int32 {
	groups := make(map[int][]int32)
	pids, _ := system.Pids() // on error, subprocesses are not counted
	for _, pid := range pids {
		if group, err := syscall.Getpgid(int(pid)); err == nil {
			groups[group] = append(groups[group], pid)
		}
	}
	return groups
}
