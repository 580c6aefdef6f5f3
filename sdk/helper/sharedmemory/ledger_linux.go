package sharedmemory

import (
	"encoding/binary"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// A ledger is an in-memory file in which a process reports its use of shared memory, so
// that measuring it does not require listing its mappings. The process keeps the file open
// and mapped. It holds the following 64-bit integers in native byte order. Python's
// gdask_program.ledger writes the same format.
const (
	ledgerPid       = iota // tells a forked child from the process that writes the file
	ledgerMapped           // bytes of all mappings of shared memory
	ledgerOwn              // bytes of the process's segments that count only while they are resident
	ledgerAllocated        // bytes of the process's segments that count even if they are not mapped
	ledgerFields
)

const ledgerName = "ledger-gdask"

// usage describes the shared memory of a process, in bytes. See the ledger's fields.
type usage struct{ mapped, own, allocated int64 }

// ownLedger returns this process's ledger. If the file cannot be created, it returns
// ordinary memory, and other processes list the mappings instead.
var ownLedger = sync.OnceValue(func() *[ledgerFields]atomic.Int64 {
	ledger := new([ledgerFields]atomic.Int64)
	file, err := unix.MemfdCreate(ledgerName, unix.MFD_CLOEXEC)
	if err != nil {
		return ledger
	}

	var page []byte
	if _, err = unix.Write(file, make([]byte, 8*ledgerFields)); err == nil {
		page, err = unix.Mmap(file, 0, 8*ledgerFields, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}

	if err != nil {
		_ = unix.Close(file) // nothing can be lost
		return ledger
	}

	ledger = (*[ledgerFields]atomic.Int64)(unsafe.Pointer(&page[0]))
	ledger[ledgerPid].Store(int64(os.Getpid()))
	return ledger
})

// findLedger returns the path under /proc of a process's ledger, or "" if it has none.
func findLedger(pid int) string {
	p := procfs.Process(pid)
	fds, _ := p.FDs() // fails if the process has exited
	for _, fd := range fds {
		path := p.FDPath(fd)
		if _, ok := readLedger(pid, path); ok {
			return path
		}
	}
	return ""
}

// readLedger returns false if path is not the ledger of process pid.
func readLedger(pid int, path string) (u usage, ok bool) {
	if target, _ := os.Readlink(path); !strings.HasPrefix(target, "/memfd:"+ledgerName+" ") {
		return u, false
	}

	file, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return u, false
	}
	defer func() { _ = unix.Close(file) }()

	var content [8 * ledgerFields]byte
	n, _ := unix.Pread(file, content[:], 0)
	field := func(i int) int64 { return int64(binary.NativeEndian.Uint64(content[8*i:])) }

	u = usage{mapped: field(ledgerMapped), own: field(ledgerOwn), allocated: field(ledgerAllocated)}
	return u, n == len(content) && field(ledgerPid) == int64(pid)
}
