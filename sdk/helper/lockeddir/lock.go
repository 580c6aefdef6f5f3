package lockeddir

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// lockRetryDelay is the retry interval for Lock.
const lockRetryDelay = 20 * time.Millisecond

// Lock blocks until it acquires the lock at path, creating the private parent directory
// if necessary. The lock is released when unlock is called or the process exits.
//
// If the file system has no locks, Lock excludes only the processes of this host. If no
// temporary directory has them either, it succeeds without excluding anyone.
func Lock(ctx context.Context, path string) (unlock func(), err error) {
	for {
		if err := fsutil.MakePrivateDir(filepath.Dir(path)); err != nil {
			return nil, err
		}

		unlock, err := tryLock(path)
		if errors.Is(err, fsutil.ErrLockUnsupported) {
			unlock, err = tryLockSubstitute(path)
		}
		if !isTransient(err) {
			return unlock, err
		}

		if wait.Sleep(ctx, lockRetryDelay) != nil {
			return nil, fmt.Errorf("%s: %w: %w", path, err, ctx.Err())
		}
	}
}

// isTransient reports whether a lock is held, or its directory has just been removed.
func isTransient(err error) bool {
	return errors.Is(err, fsutil.ErrLocked) || errors.Is(err, fs.ErrNotExist)
}

func tryLock(path string) (unlock func(), err error) {
	f, err := lockFile(path, os.O_CREATE)
	if err != nil {
		return nil, err
	}

	return func() {
		_ = os.Remove(path) // remove while still holding the lock
		_ = f.Close()
	}, nil
}

// tryLockSubstitute locks a temporary file that stands for path, which cannot be locked.
func tryLockSubstitute(path string) (unlock func(), err error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(absolute))
	if err != nil {
		return nil, err
	}

	sum := sha256.Sum256([]byte(filepath.Join(dir, filepath.Base(path))))
	unlockSubstitute, err := tryLockTemporary(fmt.Sprintf("%x.lock", sum[:16]))
	if err != nil {
		return nil, err
	}

	_ = os.WriteFile(path, fmt.Appendln(nil, os.Getpid()), 0o600) // only tells users who holds the lock
	return func() {
		_ = os.Remove(path)
		unlockSubstitute()
	}, nil
}

// tryLockTemporary locks the named file in the first temporary directory that allows it, if
// any. It prefers /tmp, because $TMPDIR can differ between a user's processes.
func tryLockTemporary(name string) (unlock func(), err error) {
	for _, dir := range append(UserPaths("/tmp", "gdask"), UserPaths(os.TempDir(), "gdask")...) {
		if fsutil.MakePrivateDir(dir) != nil {
			continue
		}

		path := filepath.Join(dir, name)
		unlock, err := tryLock(path)
		if !errors.Is(err, fsutil.ErrLockUnsupported) {
			return unlock, err
		}
		_ = os.Remove(path) // nobody can lock it
	}

	return func() {}, nil
}
