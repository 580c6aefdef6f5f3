// Package childexit waits for child processes, and tells whether the OOM killer has run.
package childexit

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// OOMCounters returns the files that may contain an OOM kill count, most specific first.
// They exist only on Linux. Tests replace it.
var OOMCounters = sync.OnceValue(func() []string { return oomCountersOf(readText("/proc/self/cgroup")) })

// oomCountersOf returns the counter files for a process with the given /proc/self/cgroup
// contents: first its own cgroup's, then the root cgroup's as seen from inside a
// container. The last file covers the whole machine, including other containers.
func oomCountersOf(cgroups string) []string {
	const root = "/sys/fs/cgroup"
	var paths []string
	for line := range strings.Lines(cgroups) { // e.g. 0::/user.slice, or 4:memory:/docker/1a2b in cgroup v1
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		switch {
		case len(fields) < 3:
		case fields[1] == "":
			paths = append(paths, filepath.Join(root, fields[2], "memory.events"))
		case fields[1] == "memory":
			paths = append(paths, filepath.Join(root, "memory", fields[2], "memory.oom_control"))
		}
	}
	return append(paths, root+"/memory.events", root+"/memory/memory.oom_control", "/proc/vmstat")
}

// readText returns the contents of a file, or "" if it cannot be read.
func readText(path string) string {
	content, _ := os.ReadFile(path)
	return string(content)
}

// CountOOMKills returns the number of OOM kills so far.
func CountOOMKills() (n int) {
	for _, path := range OOMCounters() {
		content, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		if _, count, found := bytes.Cut(content, []byte("\noom_kill ")); found { // added in Linux 4.13
			_, _ = fmt.Sscan(string(count), &n)
			return n
		}
	}
	return 0
}

// OOMWindow is the least time for which an OOM kill can explain an exit, and half the
// most. A large process takes seconds to release its memory.
const OOMWindow = 15 * time.Second

// OOMKillerRan calls wait, and reports whether the OOM killer ran shortly before it
// returned. before is an earlier result of CountOOMKills. The counter covers other
// processes too, so an old kill is no evidence.
func OOMKillerRan(before int, wait func()) bool {
	exited := make(chan struct{})
	var sampler sync.WaitGroup
	sampler.Go(func() {
		// Keep before one sample behind, so that it is between one and two windows old.
		next := before
		for {
			select {
			case <-exited:
				return
			case <-time.After(OOMWindow):
			}

			before = next
			next = CountOOMKills()
		}
	})

	wait()
	close(exited)
	sampler.Wait()
	return CountOOMKills() > before
}
