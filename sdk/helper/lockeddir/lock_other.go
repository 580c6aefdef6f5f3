//go:build !unix

package lockeddir

import (
	"os"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// lockFile creates the lock file. This platform has no locks that are released on process
// exit, so an existing file is treated as locked.
func lockFile(path string, flag int) (*os.File, error) {
	if flag != os.O_CREATE {
		return nil, fsutil.ErrLocked
	}

	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if os.IsExist(err) {
		return nil, fsutil.ErrLocked
	}
	return f, err
}

// holdDir returns nil, since this platform cannot lock directories.
func holdDir(string) *os.File { return nil }
