//go:build !unix

package fsutil

import (
	"io/fs"
	"os"
)

// MakePrivateDir creates a directory. Temporary directories are per user on this platform,
// so permissions are not checked.
func MakePrivateDir(path string) error { return os.MkdirAll(path, 0o700) }

// CheckPrivateDir returns an error if path is not a directory.
func CheckPrivateDir(path string) error {
	_, err := os.ReadDir(path)
	return err
}

// OwnerUID returns -1, since file ownership is not available on this platform.
func OwnerUID(fs.FileInfo) int { return -1 }
