//go:build linux || darwin

package sysusage

import (
	"bytes"
	"slices"
	"syscall"

	"github.com/gdask/gdask/sdk/helper/process"
)

// DescendantsWithoutCommands is like Descendants, but omits a worker's command tasks and their
// descendants. A command is a child that leads a process group and, unlike a program host,
// has no descendant ID.
func DescendantsWithoutCommands(worker int) []int {
	all := Descendants(worker)
	omitted := map[int]bool{}
	for _, pid := range all {
		group, _ := syscall.Getpgid(pid)
		if omitted[pid] || group != pid {
			continue
		}
		if bytes.Contains(environmentOf(pid), []byte(process.DescendantEnv+"=")) {
			continue
		}

		if parentOf(pid) == worker {
			for _, member := range append(Descendants(pid), pid) {
				omitted[member] = true
			}
		}
	}

	return slices.DeleteFunc(all, func(pid int) bool { return omitted[pid] })
}
