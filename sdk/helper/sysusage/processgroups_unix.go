//go:build unix && !darwin

package sysusage

import (
	"syscall"

	"github.com/shirou/gopsutil/v3/process"
)

// ProcessGroups returns the members of each process group.
func ProcessGroups() map[int][]int {
	groups := make(map[int][]int)
	pids, _ := process.Pids() // on error, subprocesses are not counted
	for _, pid := range pids {
		if group, err := syscall.Getpgid(int(pid)); err == nil {
			groups[group] = append(groups[group], int(pid))
		}
	}
	return groups
}
