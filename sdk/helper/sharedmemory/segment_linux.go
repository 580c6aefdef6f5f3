//go:build amd64 || arm64

package sharedmemory

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/procfs"
)

// segment is an in-memory file and its mappings in this process.
//
// The kernel tracks readers: each holds a shared lock on the file, which is released with
// the reader's last mapping or with the message carrying the descriptor. The owner can
// therefore tell when the segment is safe to reuse, even if a reader was killed.
type segment struct {
	file  int
	size  int
	start uintptr // address of the pages returned to callers
	pages []byte  // set only while unused, since a reference would keep them from being collected

	external bool         // owned by another process or on disk, so not counted as our memory
	private  bool         // mapped copy-on-write by Clone
	reported usage        // its share of the ledger
	owners   atomic.Int32 // see Own

	// The remaining fields are used only by the owner.
	window    []byte    // second, writable mapping of the same memory
	writable  bool      // whether callers may write to pages
	sealed    bool      // whether the file has been sealed for sharing
	freeSince time.Time // when the segment last became unused
	freeDisk  func()    // set only for files on disk, which are never reused
}

// seals prevent other processes from writing to a segment or truncating it, which would
// crash its readers.
const seals = unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_FUTURE_WRITE | unix.F_SEAL_SEAL

// CanShare reports whether this process can share memory. Sharing must be enabled, and
// the kernel must support the required seals (Linux 5.1 or later).
func CanShare() bool { return !isDisabled() && hasSeals() }

var hasSeals = sync.OnceValue(func() bool { return canSeal(seals) })

// canSeal reports whether the kernel supports the given seals.
func canSeal(seals int) bool {
	file, err := unix.MemfdCreate(fileName, unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return false
	}
	_, err = unix.FcntlInt(uintptr(file), unix.F_ADD_SEALS, seals)
	return errors.Join(err, unix.Close(file)) == nil
}

// newSegment creates a segment owned by this process. A segment that replaces other
// memory is initially mapped read-only, because writable mappings are charged to the
// process (see ExternalBytes) and the memory being replaced still counts.
func newSegment(size int, pages []byte, replaces bool) (_ *segment, err error) {
	file, err := unix.MemfdCreate(fileName, unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, fmt.Errorf("shared memory: %w", err)
	}

	s := &segment{file: file, size: size, pages: pages}
	s.report(usage{mapped: 2 * int64(size)})

	err = unix.Ftruncate(file, int64(size))
	switch {
	case err != nil:
	case replaces:
		err = mapOver(pages, file, unix.PROT_READ)
	default:
		err = s.mapAll()
	}

	if err != nil {
		return nil, errors.Join(fmt.Errorf("allocate %d bytes of shared memory: %w", size, err), s.close())
	}
	return s, nil
}

func (s *segment) openWindow() (err error) {
	s.window, err = unix.Mmap(s.file, 0, s.size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err == nil && !s.external {
		s.report(usage{mapped: s.reported.mapped, own: int64(s.size)})
	}
	return err
}

// report replaces the segment's share of the ledger.
func (s *segment) report(u usage) {
	if u != s.reported {
		ownLedger()[ledgerMapped].Add(u.mapped - s.reported.mapped)
		ownLedger()[ledgerOwn].Add(u.own - s.reported.own)
		s.reported = u
	}
}

// pagesAround returns all pages of the segment, which must be in use and contain b.
func (s *segment) pagesAround(b []byte) []byte {
	offset := int(addressOf(b) - s.start)
	first := unsafe.Add(unsafe.Pointer(unsafe.SliceData(b)), -offset)
	return unsafe.Slice((*byte)(first), s.size)
}

// mapAll maps the file of a new segment.
func (s *segment) mapAll() (err error) {
	if err = s.openWindow(); err != nil {
		return err
	}
	s.writable = true
	return mapOver(s.pages, s.file, unix.PROT_READ|unix.PROT_WRITE)
}

// close releases the file. The pages must already have been remapped.
func (s *segment) close() error {
	var err error
	if s.window != nil {
		err = unix.Munmap(s.window)
		s.window = nil
	}

	s.report(usage{})
	err = errors.Join(err, unix.Close(s.file))
	if s.freeDisk != nil {
		s.freeDisk()
	}
	return err
}

func (s *segment) own() bool { return s.window != nil }

// hasReaders reports whether another process can read the segment.
func (s *segment) hasReaders() bool {
	if fsutil.TryLockFD(s.file, fsutil.Exclusive) != nil {
		return true
	}
	fsutil.UnlockFD(s.file)
	return false
}

// allow makes pages writable or read-only.
func (s *segment) allow(writing bool, pages []byte) error {
	if s.writable == writing {
		return nil
	}

	protection := unix.PROT_READ
	if writing {
		protection |= unix.PROT_WRITE
	}

	if err := unix.Mprotect(pages, protection); err != nil {
		return fmt.Errorf("shared memory: %w", err)
	}

	s.writable = writing
	return nil
}

// openForReader returns a new descriptor to send to a reader.
func (s *segment) openForReader() (int, error) {
	if !s.own() { // a duplicate shares the open file description and its lock
		return unix.FcntlInt(uintptr(s.file), unix.F_DUPFD_CLOEXEC, 0)
	}

	if !s.sealed && s.freeDisk == nil {
		if _, err := unix.FcntlInt(uintptr(s.file), unix.F_ADD_SEALS, seals); err != nil {
			return -1, fmt.Errorf("shared memory: %w", err)
		}
		s.sealed = true
	}
	return s.openLocked()
}

// openLocked reopens the file with a shared lock, which is held until the last mapping of
// the new descriptor is removed.
func (s *segment) openLocked() (int, error) {
	file, err := unix.Open(procfs.Self.FDPath(s.file), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}

	err = fsutil.TryLockFD(file, fsutil.Shared)
	if s.freeDisk != nil && errors.Is(err, fsutil.ErrLockUnsupported) {
		return file, nil // a segment on disk is never reused
	}
	if err != nil {
		return -1, errors.Join(err, unix.Close(file))
	}
	return file, nil
}

// checkFile returns the size of a file, or an error if the file is not safe to map.
func checkFile(file int) (size int, err error) {
	var status unix.Stat_t
	if err := unix.Fstat(file, &status); err != nil {
		return 0, fmt.Errorf("shared memory: %w", err)
	}

	fileSeals, err := unix.FcntlInt(uintptr(file), unix.F_GET_SEALS, 0)
	if (err != nil || fileSeals&unix.F_SEAL_SHRINK == 0) && !isReadOnly(&status) {
		return 0, errors.New("shared memory: file is not protected against truncation")
	}

	if status.Size < smallest || status.Size > maxSize() {
		return 0, fmt.Errorf("shared memory: invalid file size %d: must be between %d and %d bytes",
			status.Size, smallest, maxSize())
	}
	return int(status.Size), nil
}

// isReadOnly reports whether a file on disk is owned by the current user and has no write
// permissions. Its creator could still do harm, but has other ways to do that anyway.
func isReadOnly(status *unix.Stat_t) bool {
	return status.Mode&unix.S_IFMT == unix.S_IFREG && status.Mode&0o222 == 0 && int(status.Uid) == os.Geteuid()
}

// readFile returns a copy of a file's contents.
func readFile(file, size int) ([]byte, error) {
	b := make([]byte, size)
	for at := 0; at < size; {
		n, err := unix.Pread(file, b[at:], int64(at))
		if n == 0 && err == nil {
			err = io.ErrUnexpectedEOF
		}
		if err != nil && !errors.Is(err, unix.EINTR) {
			return nil, fmt.Errorf("shared memory: %w", err)
		}
		at += max(n, 0)
	}
	return b, nil
}

// mapOver maps file over pages. If file is -1, it maps private anonymous memory.
func mapOver(pages []byte, file, protection int) error {
	if file < 0 {
		return mapAt(pages, protection, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE, file, 0)
	}
	return mapAt(pages, protection, unix.MAP_SHARED, file, 0)
}

// mapPrivately maps part of file over pages, copy-on-write.
func mapPrivately(pages []byte, file, offset int) error {
	return mapAt(pages, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_NORESERVE, file, offset)
}

func mapAt(pages []byte, protection, flags, file, offset int) error {
	_, _, errno := unix.Syscall6(unix.SYS_MMAP, addressOf(pages), uintptr(len(pages)),
		uintptr(protection), uintptr(unix.MAP_FIXED|flags), uintptr(file), uintptr(offset))
	if errno != 0 {
		return errno
	}
	return nil
}
