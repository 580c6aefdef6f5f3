//go:build unix

package command

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// Processes that outlive their command are examined once per interval. They may be doing its work,
// like the filter in `> >(gzip >out)`, or be helpers that never exit, like `tail -f log &`.
const (
	backgroundInterval = 10 * time.Second
	maxQuietIntervals  = 6   // in a row, for processes that are neither busy nor known helpers
	maxIntervals       = 360 // for busy ones

	busyCPUDivisor = 50       // using 2% of a CPU is busy
	busyBytes      = 32 << 10 // and so is writing this much in one interval
)

// A member is a live process in a command's session. Counters include its reaped children,
// and fields that the system does not provide are zero.
type member struct {
	name           string
	runnable       bool // or waiting for a disk
	cpuTime        time.Duration
	written        int64
	peakMemory     int64
	inputPipe      string // empty unless stdin is a pipe
	stdout, stderr string

	sockets procfs.Sockets // read only at the end of an interval
}

// finishBackground waits for the processes that outlived the command. It returns those that it gave up
// on, which the caller must terminate, and whether their work is evidently unfinished.
func (p *running) finishBackground(interval time.Duration, failed bool, log io.Writer) (map[int]member, bool) {
	members, unfinished := p.awaitProgress(interval, failed, log)
	if len(members) == 0 || unfinished {
		return members, unfinished
	}

	// A helper may be keeping a filter's input open, so the filters get another chance without it.
	killed := map[int]member{}
	for pid, m := range members {
		if m.inputPipe == "" {
			killed[pid] = m
		}
	}
	if len(killed) == len(members) {
		return killed, false
	}

	for pid := range killed {
		_ = unix.Kill(pid, unix.SIGTERM)
	}

	members, unfinished = p.awaitProgress(interval, failed, log)
	maps.Copy(killed, members)
	return killed, unfinished
}

// awaitProgress copies output while the session's processes make progress. Its results are as for finishBackground.
func (p *running) awaitProgress(interval time.Duration, failed bool, log io.Writer) (map[int]member, bool) {
	var before map[int]member
	quietIntervals := 0

	for n := 1; ; n++ {
		start := time.Now()
		p.blocked = 0
		members := p.awaitSession(func(current map[int]member) bool {
			if before == nil {
				before = current
			}
			return time.Since(start)-p.blocked > interval || p.isTerminated()
		})
		if len(members) == 0 || p.isTerminated() {
			return nil, false
		}

		for pid, m := range members {
			m.sockets = procfs.Process(pid).Sockets()
			members[pid] = m
		}

		busy := isBusy(before, members, interval)
		before = members
		unfinished := busy || awaitsInput(members)

		quietIntervals++
		if busy {
			quietIntervals = 0
		}

		if (!unfinished && areHelpers(members)) || failed || quietIntervals == maxQuietIntervals || n == maxIntervals {
			return members, unfinished
		}

		if n == 1 {
			_, _ = fmt.Fprintf(log, "gdask: the command has exited; waiting up to %v for its background processes: %s\n",
				maxIntervals*interval, listNames(members))
		}
	}
}

// isBusy compares the members at the start and the end of an interval. The input of a filter or
// a download is finite, so it is busy however little it writes.
func isBusy(before, after map[int]member, interval time.Duration) (busy bool) {
	var cpuTime time.Duration
	var written int64
	for pid, m := range after {
		cpuTime += m.cpuTime - before[pid].cpuTime
		written += m.written - before[pid].written
		busy = busy || m.runnable
	}

	return busy || cpuTime >= interval/busyCPUDivisor || written >= busyBytes || (written > 0 && awaitsInput(after))
}

// areHelpers reports whether all members are of a kind that has no work to finish.
func areHelpers(members map[int]member) bool {
	for _, m := range members {
		if m.name != "sleep" && m.name != "tail" && m.inputPipe == "" && !m.sockets.Listening {
			return false
		}
	}
	return true
}

// awaitsInput reports whether a member is a network client, or reads from a pipe whose writer has exited.
func awaitsInput(members map[int]member) bool {
	outputs := map[string]bool{}
	for _, m := range members {
		outputs[m.stdout] = true
		outputs[m.stderr] = true
	}

	for _, m := range members {
		if (m.sockets.Connected && !m.sockets.Listening) || (m.inputPipe != "" && !outputs[m.inputPipe]) {
			return true
		}
	}
	return false
}

func listNames(members map[int]member) string {
	var names []string
	for _, m := range members {
		names = append(names, m.name)
	}

	slices.Sort(names)
	return shorten(strings.Join(slices.Compact(names), ", "))
}
