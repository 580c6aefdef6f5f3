//go:build python

package gdaskprogram_test

import (
	"testing"
	"time"

	system "github.com/shirou/gopsutil/v3/process"
)

func TestAnIdleProgramReturnsFreedMemory(t *testing.T) {
	const freed = 200 << 20
	p := start(t, "testdata/allocators.py")
	report := of[[]int64](p, "allocate_and_free", freed)
	host, peak := system.Process{Pid: int32(report[0])}, uint64(report[1])
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(testTimeout); ; <-ticker.C {
		m, err := host.MemoryInfo()
		switch {
		case err != nil:
			t.Fatal(err)
		case m.RSS < peak-freed/2:
			return
		case time.Now().After(deadline):
			t.Fatalf("%d bytes are resident, and %d were at the peak", m.RSS, peak)
		}
	}
}
