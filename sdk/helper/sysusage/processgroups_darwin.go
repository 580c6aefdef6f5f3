package sysusage

import "golang.org/x/sys/unix"

// ProcessGroups returns the members of each process group.
func ProcessGroups() map[int][]int {
	groups := make(map[int][]int)
	all, _ := unix.SysctlKinfoProcSlice("kern.proc.all") // on error, subprocesses are not counted
	for i := range all {
		group := int(all[i].Eproc.Pgid)
		groups[group] = append(groups[group], int(all[i].Proc.P_pid))
	}
	return groups
}
