//go:build !unix

package lockeddir

import "os"

// lockFile creates the lock file. This platform has no locks that are released on process
// exit, so an existing file is treated as locked.
func lockFile(path string, flag int) (*os.File, error) {
	if flag != os.O_CREATE {
		return nil, errLocked
	}

	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if os.IsExist(err) {
		return nil, errLocked
	}
	return f, err
}

// holdDir returns nil, since this platform cannot lock directories.
func holdDir(string) *os.File { return nil }

// MakePrivate creates a directory. Temporary directories are per user on this platform,
// so permissions are not checked.
func MakePrivate(path string) error { return os.MkdirAll(path, 0o700) }

// CheckPrivate returns an error if path is not a directory.
func CheckPrivate(path string) error {
	_, err := os.ReadDir(path)
	return err
}
