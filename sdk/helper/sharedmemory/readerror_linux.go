//go:build amd64 || arm64

package sharedmemory

import (
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// ReadError returns the reason that the memory at address is unreadable, or nil if it is
// readable. Memory backed by a file on disk becomes unreadable if the disk fails or the
// file is truncated.
func ReadError(address uintptr) error {
	process.mu.Lock()
	i, found := process.find(address)
	if !found {
		process.mu.Unlock()
		return nil
	}

	s := process.inUse[i]
	offset := int64(address - s.start)

	// Duplicate the descriptor, since the segment may be freed during a slow read.
	file, err := unix.FcntlInt(uintptr(s.file), unix.F_DUPFD_CLOEXEC, 0)
	process.mu.Unlock()

	if err != nil {
		return nil // out of descriptors; treat the fault as a write
	}

	defer func() { _ = unix.Close(file) }()

	n, err := unix.Pread(file, make([]byte, 1), offset)
	if n == 0 && err == nil {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return fmt.Errorf("%w at offset %d: %w", ErrUnreadable, offset, err)
	}

	return nil
}
