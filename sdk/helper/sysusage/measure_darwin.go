package sysusage

import (
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	procInfoCallPidRusage = 9 // PROC_INFO_CALL_PIDRUSAGE in <sys/proc_info_private.h>
	rusageInfoV4          = 4 // RUSAGE_INFO_V4 in <sys/resource.h>
	ifDataGeneral         = 1 // IFDATA_GENERAL in <net/if_mib.h>
)

// ticksPerSecond returns the frequency of Mach time: 1 GHz on Intel, and usually 24 MHz on Apple silicon.
var ticksPerSecond = sync.OnceValues(func() (uint64, error) { return unix.SysctlUint64("hw.tbfrequency") })

// readRusage makes the system call behind proc_pid_rusage(3), for which x/sys has no wrapper.
func readRusage(pid int) (*rusageInfo, error) {
	var r rusageInfo
	_, _, errno := syscall.Syscall6(syscall.SYS_PROC_INFO, procInfoCallPidRusage, uintptr(pid),
		rusageInfoV4, 0, uintptr(unsafe.Pointer(&r)), 0)
	if errno != 0 {
		return nil, os.NewSyscallError("proc_pid_rusage", errno)
	}
	return &r, nil
}

func footprint(pid int) (int64, error) {
	r, err := readRusage(pid)
	if err != nil {
		return 0, err
	}
	return r.footprint(), nil
}

// ActivityOf returns the cumulative activity of a process. It exists only on macOS.
func ActivityOf(pid int) (Activity, error) {
	frequency, err := ticksPerSecond()
	if err != nil {
		return Activity{}, os.NewSyscallError("sysctl hw.tbfrequency", err)
	}

	r, err := readRusage(pid)
	if err != nil {
		return Activity{}, err
	}
	return r.activity(frequency), nil
}

func cpuTime(pid int) (time.Duration, error) {
	a, err := ActivityOf(pid)
	return a.CPU, err
}

func openFiles() int {
	directory, err := os.Open("/dev/fd")
	if err != nil {
		return 0
	}
	defer func() { _ = directory.Close() }()
	names, _ := directory.Readdirnames(0) // use partial results on error
	return len(names)
}

func hostMemory() (uint64, error) { return unix.SysctlUint64("hw.memsize") }

// hostNetwork does not use NET_RT_IFLIST2, which truncates the counters to 32 bits for
// programs that are not Apple's.
func hostNetwork() (received, sent uint64, err error) {
	table, err := unix.SysctlRaw("net.link.generic.ifalldata", 0, ifDataGeneral)
	if err != nil {
		return 0, 0, os.NewSyscallError("sysctl net.link.generic.ifalldata", err)
	}
	return sumInterfaces(table)
}
