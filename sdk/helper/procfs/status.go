package procfs

import (
	"os"
	"strconv"
	"strings"
)

// Status is the content of /proc/PID/status.
type Status string

// Status reads the process's status file.
func (p Proc) Status() (Status, error) {
	text, err := p.read("status")
	return Status(text), err
}

// Field returns the value of a field, or "" if it is missing.
func (s Status) Field(name string) string {
	prefix := name + ":"
	for line := range strings.Lines(string(s)) {
		if value, ok := strings.CutPrefix(line, prefix); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// Count returns a numeric field, or 0 if it is missing.
func (s Status) Count(name string) uint64 {
	n, _ := strconv.ParseUint(s.Field(name), 10, 64)
	return n
}

// Bytes returns a memory field, such as VmRSS, in bytes, or 0 if it is missing.
func (s Status) Bytes(name string) int64 {
	kilobytes, _ := strconv.ParseInt(strings.TrimSuffix(s.Field(name), " kB"), 10, 64)
	return kilobytes << 10
}

// ResetPeakMemory resets the status field VmHWM to the current resident size.
func (p Proc) ResetPeakMemory() error {
	return os.WriteFile(p.Path("clear_refs"), []byte("5"), 0)
}
