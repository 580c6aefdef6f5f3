//go:build unix

package lockeddir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// lockFile opens a file, creating it if flag is os.O_CREATE, and locks it until it is
// closed or the process exits. It writes the PID to the file as a debugging aid. It does
// not block: if another process holds the lock, it returns errLocked.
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
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return errLocked
	}
	if err != nil {
		return fmt.Errorf("lock %s: %w", f.Name(), err)
	}

	locked, err := f.Stat()
	if err != nil {
		return err
	}

	// Another process may have removed or replaced the file before we locked it.
	named, err := os.Lstat(f.Name())
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !os.SameFile(locked, named)) {
		return errLocked
	}
	if err != nil {
		return err
	}

	_, err = f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	return err
}

// holdDir takes a shared lock on a directory until the returned file is closed. It returns
// nil on failure: some network file systems cannot lock directories, and only the lock
// file decides who owns one.
func holdDir(path string) *os.File {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil
	}
	if unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil {
		_ = f.Close() // nothing was written
		return nil
	}
	return f
}

// MakePrivate creates a directory that other users cannot access. If the directory
// already exists, MakePrivate verifies that it is private, since paths in /tmp are
// predictable.
func MakePrivate(path string) error {
	var err error
	for range 100 { // other processes may remove it whenever it is empty
		if err = os.MkdirAll(path, 0o700); err == nil {
			err = CheckPrivate(path)
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	return err
}

// CheckPrivate returns an error unless path is a directory that the current user can
// write to and other users cannot access. The write check matters in a user namespace,
// where another user's directory can appear to have our UID.
func CheckPrivate(path string) error {
	st, err := os.Lstat(path)
	if err != nil {
		return err
	}

	owner, ok := st.Sys().(*syscall.Stat_t)
	switch {
	case !st.IsDir():
		return fmt.Errorf("%s is not a directory (%s); remove it", path, st.Mode().Type())
	case st.Mode().Perm()&0o077 != 0:
		return fmt.Errorf("%s is accessible by other users (mode %04o); run chmod 700 on it", path, st.Mode().Perm())
	case !ok || int(owner.Uid) != os.Getuid():
		return fmt.Errorf("%s is owned by another user; remove it", path)
	}

	if err := unix.Access(path, unix.W_OK|unix.X_OK); err != nil {
		return &fs.PathError{Op: "write to", Path: path, Err: err}
	}
	return nil
}
