package procfs

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// Stat holds fields of /proc/PID/stat.
type Stat struct {
	Name        string // of the executable, cut to 15 bytes
	State       string // such as R for running, T for stopped and Z for a zombie
	Parent      int
	Group       int
	Session     int
	Threads     int
	MajorFaults int           // including those of reaped children
	CPUTime     time.Duration // including that of reaped children

	// InExec reports that an exec has not yet set up the environment. It is also true for
	// other users' processes, whose environment is hidden.
	InExec bool

	// HasMemory is false for zombies and kernel threads.
	HasMemory bool
}

// Field numbers from proc(5).
const (
	fieldState            = 3
	fieldParent           = 4
	fieldGroup            = 5
	fieldSession          = 6
	fieldMajorFaults      = 12
	fieldChildMajorFaults = 13
	fieldUserTime         = 14
	fieldSystemTime       = 15
	fieldChildUserTime    = 16
	fieldChildSystemTime  = 17
	fieldThreads          = 20
	fieldVirtualSize      = 23
	fieldEnvironmentEnd   = 51 // since Linux 3.5
)

// clockTick is the time unit of the file.
const clockTick = 10 * time.Millisecond

// Stat reads the process's stat file.
func (p Proc) Stat() (Stat, error) {
	text, err := p.read("stat")
	if err != nil {
		return Stat{}, err
	}

	// The state follows the name, which may itself contain spaces and parentheses.
	nameEnd := strings.LastIndexByte(text, ')')
	_, name, _ := strings.Cut(text[:max(nameEnd, 0)], "(")
	fields := strings.Fields(text[nameEnd+1:])
	field := func(n int) string {
		if n-fieldState >= len(fields) {
			return ""
		}
		return fields[n-fieldState]
	}
	number := func(n int) int {
		value, _ := strconv.Atoi(field(n))
		return value
	}

	if field(fieldVirtualSize) == "" {
		return Stat{}, fmt.Errorf("%s has too few fields: %q", p.Path("stat"), text)
	}

	ownTicks := number(fieldUserTime) + number(fieldSystemTime)
	childTicks := number(fieldChildUserTime) + number(fieldChildSystemTime)
	hasMemory := field(fieldVirtualSize) != "0"

	return Stat{
		Name:        name,
		State:       field(fieldState),
		Parent:      number(fieldParent),
		Group:       number(fieldGroup),
		Session:     number(fieldSession),
		Threads:     number(fieldThreads),
		MajorFaults: number(fieldMajorFaults) + number(fieldChildMajorFaults),
		CPUTime:     time.Duration(ownTicks+childTicks) * clockTick,
		InExec:      hasMemory && field(fieldEnvironmentEnd) == "0",
		HasMemory:   hasMemory,
	}, nil
}

// Exited reports whether the process only waits to be reaped. The state alone does not
// tell, since it is the main thread's.
func (s Stat) Exited() bool {
	return s.State == "Z" && s.Threads <= 1
}

// IsAwake reports whether the process of an open stat file is neither sleeping nor stopped. It is
// much cheaper than [Proc.Stat].
func IsAwake(stat *os.File) bool {
	var start [32]byte // holds the ID, the name and the state
	n, _ := stat.ReadAt(start[:], 0)
	state := bytes.LastIndexByte(start[:n], ')') + len(") ")
	return state < n && strings.IndexByte("STt", start[state]) < 0
}
