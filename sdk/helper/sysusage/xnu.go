package sysusage

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"
)

// This file decodes what the macOS kernel returns. It has no build constraint, so that its
// tests run on every system.

// Activity shows whether a process is doing anything. All values are cumulative.
type Activity struct {
	CPU      time.Duration // user and system time
	ChildCPU time.Duration // CPU time of the children that it has waited for
	Runnable time.Duration // time that its threads were running or waiting for a CPU
	PageIns  int           // pages read from disk, including by children that it has waited for
}

// rusageInfo is struct rusage_info_v4 in <sys/resource.h>. The kernel writes all of it,
// without being told its size. Times are in Mach ticks.
type rusageInfo [296]byte

// Offsets in rusageInfo.
const (
	riUserTime        = 16
	riSystemTime      = 24
	riPageins         = 48
	riPhysFootprint   = 72
	riChildUserTime   = 96
	riChildSystemTime = 104
	riChildPageins    = 128
	riRunnableTime    = 288
)

func (r *rusageInfo) field(offset int) uint64 { return binary.LittleEndian.Uint64(r[offset:]) }

func (r *rusageInfo) footprint() int64 { return int64(r.field(riPhysFootprint)) }

func (r *rusageInfo) activity(ticksPerSecond uint64) Activity {
	duration := func(ticks uint64) time.Duration { // integers would overflow after minutes
		return time.Duration(float64(ticks) / float64(ticksPerSecond) * float64(time.Second))
	}
	return Activity{
		CPU:      duration(r.field(riUserTime) + r.field(riSystemTime)),
		ChildCPU: duration(r.field(riChildUserTime) + r.field(riChildSystemTime)),
		Runnable: duration(r.field(riRunnableTime)),
		PageIns:  int(r.field(riPageins) + r.field(riChildPageins)),
	}
}

// Layout of struct ifmibdata in <net/if_mib.h>. Its struct if_data64 is aligned to 4 bytes.
const (
	ifmibdataSize = 180
	ifiIbytes     = 116
	ifiObytes     = 124
)

// sumInterfaces adds up the byte counters in an array of struct ifmibdata.
func sumInterfaces(table []byte) (received, sent uint64, err error) {
	if len(table)%ifmibdataSize != 0 {
		return 0, 0, fmt.Errorf("the interface table has %d bytes, expected a multiple of %d", len(table), ifmibdataSize)
	}

	for row := range slices.Chunk(table, ifmibdataSize) {
		received += binary.LittleEndian.Uint64(row[ifiIbytes:])
		sent += binary.LittleEndian.Uint64(row[ifiObytes:])
	}
	return received, sent, nil
}

// descendantsIn returns the descendants of pid, given the children of every process. It
// consumes children, so it terminates even if there is a cycle: process 0 is its own parent.
func descendantsIn(children map[int][]int, pid int) (all []int) {
	direct := children[pid]
	delete(children, pid)

	for _, child := range direct {
		if child != pid {
			all = append(all, child)
			all = append(all, descendantsIn(children, child)...)
		}
	}
	return all
}
