//go:build !darwin

package sysusage

import (
	"os"

	"github.com/shirou/gopsutil/v3/mem"
	"github.com/shirou/gopsutil/v3/net"
	"github.com/shirou/gopsutil/v3/process"
)

func footprint(pid int) (int64, error) {
	p := process.Process{Pid: int32(pid)}
	m, err := p.MemoryInfo()
	if err != nil {
		return 0, err
	}
	return int64(m.RSS), nil
}

func openFiles() int {
	p := process.Process{Pid: int32(os.Getpid())}
	n, _ := p.NumFDs() // 0 on error
	return int(n)
}

func hostMemory() (uint64, error) {
	m, err := mem.VirtualMemory()
	if err != nil {
		return 0, err
	}
	return m.Total, nil
}

func hostNetwork() (received, sent uint64, err error) {
	all, err := net.IOCounters(false)
	for _, c := range all {
		received += c.BytesRecv
		sent += c.BytesSent
	}
	return received, sent, err
}
