package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// LockMode is the type of a file lock.
type LockMode int

// A file can have many shared locks, or one exclusive lock.
const (
	Shared LockMode = iota
	Exclusive
)

var (
	// ErrLocked means that a conflicting lock is held.
	ErrLocked = errors.New("file is locked by a running process")

	// ErrLockUnsupported means that the file system cannot lock the file, so it is unknown
	// whether the file is in use. Callers should continue, but must not delete it.
	ErrLockUnsupported = errors.New("the file system does not support locks")
)

// TryLock locks f without blocking. Its error matches [ErrLocked] or [ErrLockUnsupported].
// The lock lasts until [Unlock], or until f and all its duplicates and mappings are closed.
//
// NFS grants an exclusive lock only if f is open for writing; see [OpenForLock].
func TryLock(f *os.File, mode LockMode) error {
	return TryLockFD(int(f.Fd()), mode)
}

// Unlock releases the lock on f, if any. Unlike closing f, it takes effect even while a
// child process shares the descriptor between fork and exec.
func Unlock(f *os.File) {
	UnlockFD(int(f.Fd()))
}

// OpenForLock opens one of the user's files, which may be read-only, so that it can be locked
// exclusively. It asks for write access only if the file system requires that, because a
// program cannot start while it is open for writing. In that case, it returns [ErrLocked]
// for a program that is running.
func OpenForLock(path string) (*os.File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}

	err = TryLock(f, Exclusive)
	if !errors.Is(err, syscall.EBADF) {
		Unlock(f)
		return f, nil
	}
	defer func() { _ = f.Close() }()

	writable, err := reopenWritable(f)
	if errors.Is(err, syscall.ETXTBSY) {
		return nil, ErrLocked
	}
	return writable, err
}

// reopenWritable opens f again for writing, briefly granting that permission if necessary.
func reopenWritable(f *os.File) (*os.File, error) {
	const ownerWrite fs.FileMode = 0o200

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}

	if info.Mode()&ownerWrite == 0 {
		if err := f.Chmod(info.Mode() | ownerWrite); err != nil {
			return nil, err
		}
		defer func() { _ = f.Chmod(info.Mode()) }() // the file is usable with either mode
	}

	return os.OpenFile(f.Name(), os.O_RDWR, 0)
}

// IsAt reports whether path still refers to the open file f. A lock excludes nobody if
// the file was removed or replaced before it was locked.
func IsAt(f *os.File, path string) bool {
	opened, err := f.Stat()
	if err != nil {
		return false
	}

	named, err := os.Lstat(path)
	return err == nil && os.SameFile(opened, named)
}
