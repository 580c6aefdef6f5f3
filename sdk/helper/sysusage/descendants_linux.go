package sysusage

import (
	"os"
	"strconv"
	"strings"

	"github.com/shirou/gopsutil/v3/process"
)

// Descendants returns the PIDs of a process's children, recursively.
func Descendants(pid int) (all []int) {
	directory := "/proc/" + strconv.Itoa(pid) + "/task/"
	threads, _ := os.ReadDir(directory)
	for _, thread := range threads {
		text, err := os.ReadFile(directory + thread.Name() + "/children")
		if err != nil {
			continue // the thread has exited
		}

		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(field); err == nil {
				all = append(append(all, child), Descendants(child)...)
			}
		}
	}

	return all
}

// environmentOf returns the initial environment of a process, with each variable terminated by NUL.
func environmentOf(pid int) []byte {
	environment, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/environ")
	return environment
}

// parentOf returns the PID of a process's parent, or 0.
func parentOf(pid int) int {
	parent, _ := (&process.Process{Pid: int32(pid)}).Ppid()
	return int(parent)
}
