package supervise

import "golang.org/x/sys/unix"

// Constants from <sys/proc.h>.
const (
	stateStopped = 4     // SSTOP
	flagTraced   = 0x800 // P_TRACED: stopped by a debugger
)

// suspendState reports whether a process is suspended. macOS cannot distinguish one suspension
// from the next, so number is always 0.
func suspendState(pid int) (number uint64, stopped bool) {
	info, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	return 0, err == nil && info.Proc.P_stat == stateStopped && info.Proc.P_flag&flagTraced == 0
}
