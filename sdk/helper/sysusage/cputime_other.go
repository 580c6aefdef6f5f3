//go:build !linux && !darwin

package sysusage

import (
	"time"

	"github.com/shirou/gopsutil/v3/process"
)

func cpuTime(pid int) (time.Duration, error) {
	p := process.Process{Pid: int32(pid)}
	t, err := p.Times()
	if err != nil {
		return 0, err
	}
	return time.Duration((t.User + t.System) * float64(time.Second)), nil
}
