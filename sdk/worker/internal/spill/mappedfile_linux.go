//go:build amd64 || arm64

package spill

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// mapped memory-maps the file. This avoids copying large values, lets other processes
// share the pages, and allows the kernel to evict them under memory pressure.
func (f *file) mapped() ([]byte, error) {
	fd, err := unix.Open(f.path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	_ = fsutil.TryLockFD(fd, fsutil.Shared) // see hasReaders; not all file systems support locks

	unchanged := isCached(fd, f.size)
	content, err := sharedmemory.Map(fd)
	if err != nil {
		return nil, err
	}
	if int64(len(content)) != f.size {
		return nil, fmt.Errorf("file size is %d bytes, expected %d", len(content), f.size)
	}

	if !unchanged {
		if err := checkContent(content); err != nil {
			return nil, err
		}
	}
	return content, nil
}

// isCached reports whether all pages of a file written by this process are still in the
// page cache. If so, they were never read from disk and need no verification.
func isCached(fd int, size int64) bool {
	var stat unix.Cachestat_t
	if err := unix.Cachestat(uint(fd), &unix.CachestatRange{Len: uint64(size)}, &stat, 0); err != nil {
		return false // cachestat requires Linux 6.5
	}
	return int64(stat.Cache)*int64(os.Getpagesize()) >= size
}

// hasReaders reports whether any process has the file mapped. The lock taken by mapped is
// held until the last mapping is gone, however the processes exit.
func hasReaders(file *os.File) bool {
	return errors.Is(fsutil.TryLock(file, fsutil.Exclusive), fsutil.ErrLocked)
}

// isLowOnSpace reports whether the file system of dir is in memory, or has less than free
// bytes available.
func isLowOnSpace(dir string, free int64) bool {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return false
	}

	inMemory := stat.Type == unix.TMPFS_MAGIC || stat.Type == unix.RAMFS_MAGIC
	return inMemory || int64(stat.Bavail)*stat.Bsize < free
}

// pipeSize is the capacity of a pipe in bytes. The default of 64 KiB needs many more
// context switches.
const pipeSize = 1 << 20

// pipePath enlarges a pipe and returns a path at which another process can open it.
func pipePath(pipe *os.File) (path string, err error) {
	self, err := os.Readlink("/proc/self") // differs from our PID if /proc is from another namespace
	if err != nil {
		return "", errors.ErrUnsupported
	}

	raw, err := pipe.SyscallConn()
	if err != nil {
		return "", err
	}

	err = raw.Control(func(fd uintptr) {
		_, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, pipeSize) // a small pipe works too
		path = fmt.Sprintf("/proc/%s/fd/%d", self, fd)
	})
	return path, err
}

// cpuWaitTime returns how long the calling thread has been runnable without running.
func cpuWaitTime() time.Duration {
	_, waited := procfs.ThreadSelf.SchedStat()
	return waited
}
