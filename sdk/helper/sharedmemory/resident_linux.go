package sharedmemory

import (
	"bufio"
	"fmt"
	"maps"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// ExternalBytes returns how many of the resident bytes in a process's status should not be
// charged to it: shared memory created by other processes, duplicate mappings of its segments,
// and file-backed pages such as values on disk, which belong to the page cache and are
// evicted under memory pressure. Shared memory that the process has filled without mapping
// it is subtracted, so the result can be negative.
func ExternalBytes(pid int, status procfs.Status) int64 {
	fileBacked := status.Bytes("RssFile")
	shared := status.Bytes("RssShmem")
	if shared == 0 { // a ledger would count
		return fileBacked
	}

	u := measured.usageOf(pid, shared)

	// Linux counts shared memory once per mapping.
	return fileBacked + max(0, min(shared, u.mapped)-u.own) - u.allocated
}

const (
	// mappedAge is how long a process's mappings are cached while its resident shared
	// memory is unchanged.
	mappedAge = time.Second

	// ledgerAge is how long the path of a ledger is remembered after its last use.
	ledgerAge = time.Minute
)

// measurements avoids calls to listMappings, which takes milliseconds for a process with
// Python libraries loaded.
type measurements struct {
	mu    sync.Mutex
	byPid map[int]measurement
}

type measurement struct {
	expires  time.Time
	ledger   string // path; if it is empty, the fields below are set
	resident int64
	usage    usage
}

var measured = measurements{byPid: map[int]measurement{}}

func (c *measurements) usageOf(pid int, resident int64) usage {
	if pid == os.Getpid() {
		ledger := ownLedger()
		return usage{mapped: ledger[ledgerMapped].Load(), own: ledger[ledgerOwn].Load()}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	maps.DeleteFunc(c.byPid, func(_ int, m measurement) bool { return now.After(m.expires) })

	m := c.byPid[pid]
	if m.ledger == "" && m.resident != resident {
		m = measurement{expires: now.Add(mappedAge), resident: resident}
		var hasLedger bool
		m.usage, hasLedger = listMappings(pid)
		if hasLedger {
			m.ledger = findLedger(pid)
		}
	}

	if m.ledger != "" {
		var ok bool
		m.usage, ok = readLedger(pid, m.ledger)
		if !ok { // the process has closed it, or its ID has been reused
			delete(c.byPid, pid)
			m.usage, _ = listMappings(pid)
			return m.usage
		}
		m.expires = now.Add(ledgerAge)
	}

	c.byPid[pid] = m
	return m.usage
}

// listMappings measures a process that may not keep a ledger, such as a program host in
// another language. The segments that it created are the only writable ones.
func listMappings(pid int) (u usage, hasLedger bool) {
	list, err := os.Open(procfs.Process(pid).Path("maps"))
	if err != nil {
		return u, false
	}
	defer func() { _ = list.Close() }()

	counted := map[string]bool{} // keyed by inode
	lines := bufio.NewScanner(list)
	for lines.Scan() {
		hasLedger = hasLedger || strings.Contains(lines.Text(), "/memfd:"+ledgerName+" ")
		if !strings.Contains(lines.Text(), "/memfd:"+fileName+" ") {
			continue
		}

		var start, end int64
		var access, offset, device, inode string
		_, err := fmt.Sscanf(lines.Text(), "%x-%x %s %s %s %s", &start, &end, &access, &offset, &device, &inode)
		if err != nil {
			continue
		}
		u.mapped += end - start

		if strings.HasPrefix(access, "rw-s") && !counted[inode] {
			counted[inode] = true
			u.own += end - start
		}
	}

	return u, hasLedger
}
