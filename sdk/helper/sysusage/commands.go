//go:build linux || darwin

package sysusage

import (
	"bytes"
	"slices"
	"syscall"

	gopsutil "github.com/shirou/gopsutil/v3/process"

	"github.com/gdask/gdask/sdk/helper/process"
)

// DescendantsWithoutCommands is like Descendants, but omits a worker's command tasks and their
// descendants. A command is a child that leads a process group and, unlike a program host,
// has no descendant ID.
func DescendantsWithoutCommands(worker int) []int {
	all, omitted := Descendants(worker), map[int]bool{}
	for _, pid := range all {
		if group, _ := syscall.Getpgid(pid); omitted[pid] || group != pid || bytes.Contains(environmentOf(pid), []byte(process.DescendantEnv+"=")) {
			continue
		}
		if parent, _ := (&gopsutil.Process{Pid: int32(pid)}).Ppid(); int(parent) == worker {
			for _, member := range append(Descendants(pid), pid) {
				omitted[member] = true
			}
		}
	}
	return slices.DeleteFunc(all, func(pid int) bool { return omitted[pid] })
}
