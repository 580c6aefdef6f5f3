package sysusage

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxPID = 1 << 22 // the kernel's PID_MAX_LIMIT

	// A process's CPU clock has the complement of its ID, followed by three bits for the kind of clock.
	clockKindBits = 3
	clockSched    = 2 // user and system time
)

// cpuTime reads the clock that clock_getcpuclockid(3) names. Workers do this after most tasks, and parsing /proc
// takes many times as long.
func cpuTime(pid int) (time.Duration, error) {
	if pid <= 0 || pid > maxPID { // 0 would mean this process, and a larger ID could wrap around to another clock
		return 0, unix.ESRCH
	}

	var t unix.Timespec
	if err := unix.ClockGettime(^int32(pid)<<clockKindBits|clockSched, &t); err != nil {
		return 0, unix.ESRCH // the kernel reports a missing process as an invalid clock
	}
	return time.Duration(t.Nano()), nil
}
