package sharedmemory

import (
	"bufio"
	"bytes"
	"fmt"
	"maps"
	"os"
	"strings"
	"sync"
	"time"
)

// CountedElsewhere returns the number of resident bytes that should not be charged to a
// process: shared memory created by other processes, duplicate mappings of its segments,
// and file-backed pages such as values on disk, which belong to the page cache and are
// evicted under memory pressure. It returns 0 if the process has exited.
func CountedElsewhere(pid int) int64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	ofFiles, shared := bytesOf(status, "RssFile:"), bytesOf(status, "RssShmem:")
	if shared == 0 {
		return ofFiles
	}
	mapped, own := lastMapped.of(pid, shared)
	return ofFiles + max(0, min(shared, mapped)-own) // Linux counts shared memory once per mapping
}

// mappedAge is how long a process's mappings are cached while its resident shared memory
// is unchanged.
const mappedAge = time.Second

// mappedCache caches the results of mappedBytes, which takes milliseconds for a process
// with Python libraries loaded.
type mappedCache struct {
	mu    sync.Mutex
	byPid map[int]mapped
}

type mapped struct {
	at                 time.Time
	resident, all, own int64
}

var lastMapped = mappedCache{byPid: map[int]mapped{}}

func (c *mappedCache) of(pid int, resident int64) (all, own int64) {
	if pid == os.Getpid() { // we have few mappings, and measure right after changing them
		return mappedBytes(pid)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byPid, func(_ int, m mapped) bool { return time.Since(m.at) >= mappedAge })
	m, ok := c.byPid[pid]
	if !ok || m.resident != resident {
		m = mapped{at: time.Now(), resident: resident}
		m.all, m.own = mappedBytes(pid)
		c.byPid[pid] = m
	}
	return m.all, m.own
}

// bytesOf returns a field of a /proc status file, converted from kilobytes to bytes.
func bytesOf(status []byte, field string) (n int64) {
	if _, line, found := bytes.Cut(status, []byte(field)); found {
		_, _ = fmt.Sscan(string(line), &n)
	}
	return n << 10
}

// mappedBytes returns the total size of a process's segment mappings, and the size of the
// segments it created, which are the only writable ones.
func mappedBytes(pid int) (all, own int64) {
	list, err := os.Open(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return 0, 0
	}
	defer func() { _ = list.Close() }()
	counted := map[string]bool{} // keyed by inode
	for lines := bufio.NewScanner(list); lines.Scan(); {
		if !strings.Contains(lines.Text(), "/memfd:"+fileName+" ") {
			continue
		}
		var start, end int64
		var access, offset, device, inode string
		if _, err := fmt.Sscanf(lines.Text(), "%x-%x %s %s %s %s", &start, &end, &access, &offset, &device, &inode); err != nil {
			continue
		}
		all += end - start
		if strings.HasPrefix(access, "rw-s") && !counted[inode] {
			counted[inode] = true
			own += end - start
		}
	}
	return all, own
}
