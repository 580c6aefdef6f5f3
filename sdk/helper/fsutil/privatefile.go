package fsutil

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// WritePrivate atomically and durably writes a file that only the current user can access.
// The parent directory is created if necessary and must also be private.
func WritePrivate(path string, write func(io.Writer) error) error {
	directory := filepath.Dir(path)
	revokeGroup(directory)
	if err := MakePrivateDir(directory); err != nil {
		return err
	}

	if err := WriteAtomic(path, WriteOptions{Sync: true}, write); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}

	_ = SyncDir(directory) // the file has been replaced either way
	return nil
}

// revokeGroup makes a file or directory private again if the user owns it and only its group
// has gained access. Kubernetes does that to all files whenever it mounts a volume with fsGroup.
func revokeGroup(path string) {
	st, err := os.Lstat(path)
	if err != nil || (!st.IsDir() && !st.Mode().IsRegular()) || !IsOwned(path, st) {
		return
	}
	if mode := st.Mode().Perm(); mode&0o070 != 0 && mode&0o007 == 0 {
		_ = os.Chmod(path, mode&0o700) // the caller's check reports a failure
	}
}

// OpenPrivate opens a file. It returns an error if a user outside the file's group could have read
// or modified it. It takes away the group's access to the file and its directory.
func OpenPrivate(path string) (f *os.File, size int64, err error) {
	revokeGroup(filepath.Dir(path))
	if err := CheckPrivateDir(filepath.Dir(path)); err != nil {
		return nil, 0, err
	}

	revokeGroup(path)
	if f, err = os.Open(path); err != nil {
		return nil, 0, err
	}

	st, err := f.Stat()
	if err == nil {
		err = checkPrivateFile(path, st)
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, st.Size(), nil
}

func checkPrivateFile(path string, st os.FileInfo) error {
	owner := OwnerUID(st)
	switch {
	case !st.Mode().IsRegular():
		return fmt.Errorf("not a regular file (%s)", st.Mode().Type())
	case owner >= 0 && !IsOwned(path, st):
		return fmt.Errorf("file is owned by another user (uid %d)", owner)
	case owner >= 0 && st.Mode().Perm()&0o077 != 0:
		return fmt.Errorf("file is accessible by other users (mode %04o, expected 0600)", st.Mode().Perm())
	}
	return nil
}
