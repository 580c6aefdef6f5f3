package sysusage

import "golang.org/x/sys/unix"

// Descendants returns the PIDs of a process's children, recursively.
func Descendants(pid int) []int {
	all, _ := unix.SysctlKinfoProcSlice("kern.proc.all") // on error, subprocesses are not counted
	children := make(map[int][]int)
	for i := range all {
		parent := int(all[i].Eproc.Ppid)
		children[parent] = append(children[parent], int(all[i].Proc.P_pid))
	}
	return descendantsIn(children, pid)
}

// environmentOf returns the arguments and initial environment of a process, each terminated by NUL.
func environmentOf(pid int) []byte {
	environment, _ := unix.SysctlRaw("kern.procargs2", pid)
	return environment
}

// parentOf returns the PID of a process's parent, or 0.
func parentOf(pid int) int {
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return 0
	}
	return int(info.Eproc.Ppid)
}
