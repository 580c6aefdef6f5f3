package parent

import (
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// minPeak is the smallest peak in bytes that is worth resetting the high-water mark for.
const minPeak = 1 << 20

// A peakMeter finds peaks in a process's memory that are too short for samples to catch.
// It relies on Linux's high-water mark, and finds nothing on other systems.
type peakMeter struct {
	mu     sync.Mutex
	mapped int64 // resident bytes of files and shared memory at the previous call
	stuck  bool  // the mark cannot be reset, so it says nothing about recent peaks
}

// take returns how far the process's memory was above its current level since the previous call, and the
// resident size of its mapped files.
func (m *peakMeter) take(pid int) (above, files int64) {
	proc := procfs.Process(pid)
	status, err := proc.Status()
	if err != nil {
		return 0, 0
	}

	above = status.Bytes("VmHWM") - status.Bytes("VmRSS")
	files = status.Bytes("RssFile")
	mapped := files + status.Bytes("RssShmem")

	stuck := false
	if above >= minPeak {
		err := proc.ResetPeakMemory()
		stuck = err != nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	unmapped := max(m.mapped-mapped, 0) // inputs that were used in place, and never counted
	m.mapped = mapped

	m.stuck = m.stuck || stuck
	if m.stuck || above < minPeak {
		return 0, files
	}
	return max(above-unmapped, 0), files
}

// TakePeak returns how far the memory of the program hosts was above its current level
// since the previous call, the resident size of their mapped files, and whether one of them is
// still starting. The next call to Usage measures them again.
func (p *Programs) TakePeak() (above, files int64, starting bool) {
	for _, h := range p.programHosts("") {
		if pid := h.pid(); pid != 0 {
			hostAbove, hostFiles := h.peak.take(pid)
			above += hostAbove
			files += hostFiles
		} else {
			starting = true
		}
	}

	p.meter.mu.Lock()
	defer p.meter.mu.Unlock()

	p.meter.measured = time.Time{}
	return above, files, starting
}
