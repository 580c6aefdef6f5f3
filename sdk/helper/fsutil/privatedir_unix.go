//go:build unix

package fsutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// MakePrivateDir creates a directory that other users cannot access. If the directory
// already exists, MakePrivateDir verifies that it is private, since paths in /tmp are
// predictable.
func MakePrivateDir(path string) error {
	var err error
	for range 100 { // other processes may remove it whenever it is empty
		if err = os.MkdirAll(path, 0o700); err == nil {
			err = CheckPrivateDir(path)
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	return err
}

// CheckPrivateDir returns an error unless path is a directory that the current user can
// write to and other users cannot access. The write check matters in a user namespace,
// where another user's directory can appear to have our UID.
func CheckPrivateDir(path string) error {
	st, err := os.Lstat(path)
	if err != nil {
		return err
	}

	switch {
	case !st.IsDir():
		return fmt.Errorf("%s is not a directory (%s); remove it", path, st.Mode().Type())
	case st.Mode().Perm()&0o077 != 0:
		return fmt.Errorf("%s is accessible by other users (mode %04o); run chmod 700 on it", path, st.Mode().Perm())
	case !IsOwned(path, st):
		return fmt.Errorf("%s is owned by another user; remove it", path)
	}

	if err := unix.Access(path, unix.W_OK|unix.X_OK); err != nil {
		return &fs.PathError{Op: "write to", Path: path, Err: err}
	}
	return nil
}

// OwnerUID returns the UID of a file's owner, or -1 if it is unknown.
func OwnerUID(st fs.FileInfo) int {
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		return int(sys.Uid)
	}
	return -1
}
