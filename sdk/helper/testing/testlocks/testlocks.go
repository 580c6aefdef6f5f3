//go:build unix

// Package testlocks imitates the locks of network file systems until a test ends. It affects
// the whole process, so the test must not be parallel.
package testlocks

import (
	"io/fs"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// NFS refuses exclusive locks on regular files that are not open for writing.
func NFS(t *testing.T) {
	t.Helper()
	refuse(t, unix.EBADF, func(fd, how int, file *unix.Stat_t) bool {
		flags, _ := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0) // the descriptor is valid
		readOnly := flags&(unix.O_WRONLY|unix.O_RDWR) == 0
		return how&unix.LOCK_EX != 0 && readOnly && file.Mode&unix.S_IFMT == unix.S_IFREG
	})
}

// Unsupported refuses all locks on files below dir. The returned function allows them again.
func Unsupported(t *testing.T, dir string) (restore func()) {
	t.Helper()

	return refuse(t, unix.ENOSYS, func(_, _ int, file *unix.Stat_t) bool {
		found := false
		_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
			var entry unix.Stat_t
			if unix.Lstat(path, &entry) == nil && entry.Dev == file.Dev && entry.Ino == file.Ino {
				found = true
			}
			return nil
		})
		return found
	})
}

func refuse(t *testing.T, code error, matches func(fd, how int, file *unix.Stat_t) bool) (restore func()) {
	t.Helper()
	original := fsutil.Flock
	restore = func() { fsutil.Flock = original }
	t.Cleanup(restore)

	fsutil.Flock = func(fd, how int) error {
		var file unix.Stat_t
		if unix.Fstat(fd, &file) == nil && matches(fd, how, &file) {
			return code
		}
		return original(fd, how)
	}
	return restore
}
