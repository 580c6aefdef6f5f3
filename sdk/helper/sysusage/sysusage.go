// Package sysusage measures the resource usage of processes and of the host.
//
// Use it instead of gopsutil. On macOS, gopsutil starts ps, vm_stat or netstat for most
// measurements and counts freed memory as used, so this package asks the kernel directly there.
package sysusage

import (
	"fmt"
	"time"

	"github.com/shirou/gopsutil/v3/disk"

	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// Footprint returns the bytes of memory that the operating system attributes to a process.
// This is the resident set size, except on macOS, where it is the physical footprint: pages
// that a process has freed remain resident there until the whole machine is short of memory.
func Footprint(pid int) (int64, error) {
	n, err := footprint(pid)
	if err != nil {
		return 0, fmt.Errorf("read memory usage of process %d: %w", pid, err)
	}
	return n, nil
}

// Memory returns the bytes that count toward a process's memory limit: its [Footprint],
// excluding mapped files and shared memory that belongs to other processes.
func Memory(pid int) (int64, error) {
	status, err := procfs.Process(pid).Status()
	if err != nil {
		return Footprint(pid) // without /proc, there is no shared memory either
	}
	return status.Bytes("VmRSS") - sharedmemory.ExternalBytes(pid, status), nil
}

// CPUTime returns the user and system time that a process has used, excluding its children.
func CPUTime(pid int) (time.Duration, error) {
	t, err := cpuTime(pid)
	if err != nil {
		return 0, fmt.Errorf("read CPU time of process %d: %w", pid, err)
	}
	return t, nil
}

// OpenFiles returns the number of file descriptors that this process has open, or 0 if it is unknown.
func OpenFiles() int { return openFiles() }

// HostMemory returns the host's physical memory in bytes.
func HostMemory() (uint64, error) { return hostMemory() }

// HostNetwork returns the total bytes received and sent on all network interfaces.
func HostNetwork() (received, sent uint64, err error) { return hostNetwork() }

// HostDisk returns the total bytes read from and written to all disks. On macOS, it requires cgo.
func HostDisk() (read, written uint64, err error) {
	all, err := disk.IOCounters()
	for _, d := range all {
		read += d.ReadBytes
		written += d.WriteBytes
	}
	return read, written, err
}
