//go:build unix

package lockeddir

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// lockFile opens a file, creating it if flag is os.O_CREATE, and locks it until it is
// closed or the process exits. It writes the PID to the file as a debugging aid. It does
// not block, and passes on the errors of [fsutil.TryLock].
func lockFile(path string, flag int) (*os.File, error) {
	// In a world-writable directory, the path could be another user's symlink or FIFO.
	f, err := os.OpenFile(path, flag|os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	if err := lock(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func lock(f *os.File) error {
	if err := fsutil.TryLock(f, fsutil.Exclusive); err != nil {
		return err
	}
	if !fsutil.IsAt(f, f.Name()) {
		return fsutil.ErrLocked
	}

	_, _ = f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0) // the lock holds on a full disk too
	return nil
}

// holdDir takes a shared lock on a directory until the returned file is closed. It returns
// nil on failure: some network file systems cannot lock directories, and only the lock
// file decides who owns one.
func holdDir(path string) *os.File {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil
	}
	if fsutil.TryLock(f, fsutil.Shared) != nil {
		_ = f.Close() // nothing was written
		return nil
	}
	return f
}
