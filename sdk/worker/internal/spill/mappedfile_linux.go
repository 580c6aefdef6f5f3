//go:build amd64 || arm64

package spill

import (
	"errors"
	"fmt"
	"os"
	"unsafe"
	"weak"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// mapped memory-maps the file. This avoids copying large values, lets other processes
// share the pages, and allows the kernel to evict them under memory pressure.
func (f *file) mapped() ([]byte, error) {
	if first := f.mapping.Value(); first != nil {
		return unsafe.Slice(first, f.size), nil
	}
	number, err := unix.Open(f.path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	_ = unix.Flock(number, unix.LOCK_SH|unix.LOCK_NB) // see hasReaders; not all file systems support locks
	unchanged := isCached(number, f.size)
	content, err := sharedmemory.Map(number)
	if err == nil && int64(len(content)) != f.size {
		err = fmt.Errorf("file size is %d bytes, expected %d", len(content), f.size)
	}
	if err == nil && !unchanged {
		err = checkContent(content)
	}
	if err != nil {
		return nil, err
	}
	f.mapping = weak.Make(unsafe.SliceData(content))
	return content, nil
}

// isCached reports whether all pages of a file written by this process are still in the
// page cache. If so, they were never read from disk and need no verification.
func isCached(file int, size int64) bool {
	var stat unix.Cachestat_t
	if unix.Cachestat(uint(file), &unix.CachestatRange{Len: uint64(size)}, &stat, 0) != nil {
		return false // cachestat requires Linux 6.5
	}
	return int64(stat.Cache)*int64(os.Getpagesize()) >= size
}

// hasReaders reports whether any process has the file mapped. The lock taken by mapped is
// held until the last mapping is gone, however the processes exit.
func hasReaders(file *os.File) bool {
	return errors.Is(unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK)
}
