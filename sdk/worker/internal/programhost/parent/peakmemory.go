package parent

import (
	"bytes"
	"os"
	"strconv"
	"sync"
	"time"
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

// take returns how far the process's memory was above its current level since the previous call.
func (m *peakMeter) take(pid int) int64 {
	dir := "/proc/" + strconv.Itoa(pid)
	status, err := os.ReadFile(dir + "/status")
	if err != nil {
		return 0
	}

	above := statusBytes(status, "VmHWM:") - statusBytes(status, "VmRSS:")
	mapped := statusBytes(status, "RssFile:") + statusBytes(status, "RssShmem:")
	stuck := above >= minPeak && os.WriteFile(dir+"/clear_refs", []byte("5"), 0) != nil

	m.mu.Lock()
	defer m.mu.Unlock()

	unmapped := max(m.mapped-mapped, 0) // inputs that were used in place, and never counted
	m.mapped = mapped

	m.stuck = m.stuck || stuck
	if m.stuck || above < minPeak {
		return 0
	}
	return max(above-unmapped, 0)
}

// statusBytes returns a field of a /proc status file in bytes, or 0 if it is missing.
func statusBytes(status []byte, field string) int64 {
	_, rest, _ := bytes.Cut(status, []byte(field))
	number, _, _ := bytes.Cut(rest, []byte("kB"))
	kilobytes, _ := strconv.ParseInt(string(bytes.TrimSpace(number)), 10, 64)
	return kilobytes << 10
}

// TakePeak returns how far the memory of the program hosts was above its current level
// since the previous call, and whether one of them is still starting. The next call to
// Usage measures them again.
func (p *Programs) TakePeak() (above int64, starting bool) {
	for _, h := range p.programHosts("") {
		if pid := h.pid(); pid != 0 {
			above += h.peak.take(pid)
		} else {
			starting = true
		}
	}

	p.meter.mu.Lock()
	defer p.meter.mu.Unlock()

	p.meter.measured = time.Time{}
	return above, starting
}
