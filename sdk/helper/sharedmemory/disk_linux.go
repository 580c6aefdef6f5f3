//go:build amd64 || arm64

package sharedmemory

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// disk stores values that do not fit in memory. It is nil if no disk is configured.
var disk atomic.Pointer[Disk]

// UseDisk sets where the process stores values that do not fit in memory. Passing nil
// disables this; files already in use are unaffected.
func UseDisk(d *Disk) { disk.Store(d) }

// maxRoomWait is how long an allocation waits for space to be freed, for example by a
// task finishing.
var maxRoomWait = 10 * time.Second

// AllocateSpillable returns n uninitialized bytes for an incoming value that may exceed
// the process's available memory. In that case the memory is backed by a file on disk,
// which the kernel pages out as needed. A file is also used if there would be no room for
// a second value of the same size, because a task may produce one while this value is
// still being read and cannot be spilled. If the disk is full too, the error is a
// [*NoRoomError]. If shared memory is unavailable, AllocateSpillable returns ordinary
// memory.
func AllocateSpillable(n int) ([]byte, error) { return AllocatePart(n, n) }

// AllocatePart is like AllocateSpillable for one part of a value. whole is the size of the
// entire value.
func AllocatePart(n, whole int) ([]byte, error) {
	d := disk.Load()
	if d == nil || isDisabled() || HasRoom(2*min(whole, math.MaxInt/4)) {
		return allocate(n)
	}

	deadline := time.Now().Add(maxRoomWait)
	for {
		FreeUnused()

		b, err := process.allocateOnDisk(d, n)
		switch {
		case err == nil:
			return b, nil
		case HasRoom(n):
			return allocate(n)
		case time.Now().After(deadline):
			return nil, &NoRoomError{Size: int64(n), Limit: debug.SetMemoryLimit(-1) - allowance.Load(), Err: err}
		}

		<-time.After(100 * time.Millisecond)
	}
}

// Grow returns b with capacity for n more bytes, allocating with AllocateSpillable. It is
// intended for encoding large values, which doubles their memory use.
func Grow(b []byte, n int) ([]byte, error) {
	if n <= cap(b)-len(b) {
		return b, nil
	}

	size := len(b) + max(n, len(b))
	if size < minAnywhere {
		return slices.Grow(b, size-len(b)), nil
	}

	grown, err := AllocateSpillable(size)
	copied := copy(grown, b)
	return grown[:copied], err
}

// minAnywhere is the smallest buffer size, in bytes, for which Grow uses AllocateSpillable.
const minAnywhere = 1 << 20

func allocate(n int) ([]byte, error) {
	b, err := Allocate(n)
	if err != nil {
		b = make([]byte, n)
	}
	return b, nil
}

func (p *pool) allocateOnDisk(d *Disk, n int) ([]byte, error) {
	size := roundUp(n)
	dir, err := d.Reserve(int64(n))
	if err != nil {
		return nil, err
	}

	free := func() { d.Free(int64(n)) }
	file, err := newFile(dir, int64(n))
	if err != nil {
		free()
		return nil, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	s := &segment{file: file, size: size, pages: p.takePages(size), external: true, freeDisk: free}
	if err := s.mapAll(); err != nil || p.count >= maxSegments() {
		restorePages(s.pages)
		return nil, errors.Join(ErrUnsupported, err, s.close())
	}

	p.count++
	return p.use(s)[:n:n], nil
}

// newFile returns an unlinked file with preallocated blocks. Without preallocation,
// writing to its pages on a full disk would crash the process.
func newFile(dir string, size int64) (file int, err error) {
	var system unix.Statfs_t
	if err := unix.Statfs(dir, &system); err != nil {
		return -1, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	if system.Type == unix.TMPFS_MAGIC || system.Type == unix.RAMFS_MAGIC {
		return -1, fmt.Errorf("%s is on an in-memory file system; choose a local directory on disk", dir)
	}

	path := filepath.Join(dir, fmt.Sprintf("received-%d-%d", os.Getpid(), files.Add(1)))

	// Mode 0400 ensures that only this descriptor can write to the file while it is mapped.
	if file, err = unix.Open(path, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o400); err != nil {
		return -1, &os.PathError{Op: "create", Path: path, Err: err}
	}

	err = errors.Join(unix.Unlink(path), unix.Fallocate(file, 0, 0, size))
	if err != nil {
		return -1, errors.Join(&os.PathError{Op: "reserve space for", Path: path, Err: err}, unix.Close(file))
	}
	return file, nil
}

// files is a counter for generating unique file names.
var files atomic.Int64
