package journal

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// Lock keeps schedulers away from the journal in path without reading it, so it also works
// for a damaged one. While another process has the lock, it waits until ctx is done.
func Lock(ctx context.Context, path string, log hclog.Logger) (unlock func(), err error) {
	dir := &directory{path: filepath.Clean(path), log: log}
	err = dir.waitForLock(ctx)
	if err != nil {
		return nil, err
	}
	return dir.Unlock, nil
}

// IsIdle reports whether no scheduler on any host is using or creating the journal in path. On a file
// system without locks, only a journal that was closed is known to be idle.
func IsIdle(path string) bool {
	entries, err := os.ReadDir(path)
	if len(entries) == 0 || IsLocked(path) {
		return errors.Is(err, fs.ErrNotExist)
	}

	f, err := os.Open(filepath.Join(path, lockName))
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer unlockAndClose(f)

	err = fsutil.TryLock(f, fsutil.Shared)
	if errors.Is(err, fsutil.ErrLockUnsupported) {
		return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == "."+closedLog })
	}
	return err == nil
}
