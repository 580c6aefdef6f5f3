package sysusage

import (
	"strings"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// Descendants returns the PIDs of a process's children, recursively.
func Descendants(pid int) []int {
	return procfs.Process(pid).Descendants()
}

// environmentOf returns the initial environment of a process, with its variables separated by NUL.
func environmentOf(pid int) []byte {
	environ, _ := procfs.Process(pid).Environ()
	return []byte(strings.Join(environ, "\x00"))
}

// parentOf returns the PID of a process's parent, or 0.
func parentOf(pid int) int {
	stat, _ := procfs.Process(pid).Stat()
	return stat.Parent
}
