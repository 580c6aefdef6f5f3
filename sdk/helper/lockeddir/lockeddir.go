// Package lockeddir creates private per-process directories and removes the ones left
// behind by processes that have exited. Each directory has a sibling lock file held by
// its owner, and the operating system releases the lock however the owner exits. [Lock]
// provides mutual exclusion between processes.
package lockeddir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// Dir is a directory owned by this process.
type Dir struct {
	path string
	lock *os.File // nil after Close
	held *os.File // the directory itself; nil if it could not be locked
}

// errLocked is returned when another process holds the lock on a file.
var errLocked = errors.New("file is locked by a running process")

// Make creates a directory in parent, named prefix followed by six random characters. Its
// lock file has the same name plus lockSuffix. The lock file is created first and removed
// last, so that RemoveAbandoned can find every directory. The directory itself is locked
// too, which keeps systemd-tmpfiles from removing old files in it.
func Make(parent, prefix, lockSuffix string) (*Dir, error) {
	for range 100 {
		path := filepath.Join(parent, prefix+randomLetters())
		lock, err := lockFile(path+lockSuffix, os.O_CREATE)
		if errors.Is(err, errLocked) { // the name is in use, or RemoveAbandoned holds the lock
			continue
		}
		if err != nil {
			return nil, err
		}

		d := &Dir{path: path, lock: lock}
		if err := os.Mkdir(path, 0o700); err != nil {
			return nil, errors.Join(err, d.Close())
		}

		d.held = holdDir(path)
		return d, nil
	}

	return nil, fmt.Errorf("failed to find an unused directory name in %s", parent)
}

// Path returns the directory's path.
func (d *Dir) Path() string { return d.path }

// Close removes the directory and its contents. If that fails, it leaves the lock file so
// that RemoveAbandoned can retry. It is safe to call Close more than once.
func (d *Dir) Close() error {
	if d.lock == nil {
		return nil
	}

	err := os.RemoveAll(d.path)
	if err == nil {
		err = os.RemoveAll(d.lock.Name()) // a cleaner of old files may have removed it
	}

	err = errors.Join(err, d.lock.Close())
	if d.held != nil {
		err = errors.Join(err, d.held.Close())
	}

	d.lock = nil
	d.held = nil
	return err
}

// lockPause is the retry interval for Lock.
const lockPause = 20 * time.Millisecond

// Lock blocks until it acquires the lock at path, creating the private parent directory
// if necessary. The lock is released when unlock is called or the process exits.
func Lock(ctx context.Context, path string) (unlock func(), err error) {
	for {
		if err := MakePrivate(filepath.Dir(path)); err != nil {
			return nil, err
		}

		f, err := lockFile(path, os.O_CREATE)
		if err == nil {
			return func() {
				_ = os.Remove(path) // remove while still holding the lock
				_ = f.Close()
			}, nil
		}

		if !errors.Is(err, errLocked) && !errors.Is(err, fs.ErrNotExist) { // the directory may have just been removed
			return nil, err
		}
		if wait.Sleep(ctx, lockPause) != nil {
			return nil, fmt.Errorf("%s: %w: %w", path, err, ctx.Err())
		}
	}
}

// UserPaths returns candidate paths for a per-user directory in a shared parent such as
// /tmp: name followed by the UID, then a few numbered alternatives in case another user
// has taken that path. Callers should use the first path that [MakePrivate] accepts.
func UserPaths(parent, name string) []string {
	first := filepath.Join(parent, name+"-"+strconv.Itoa(os.Getuid()))
	return []string{first, first + "-2", first + "-3"}
}

// RemoveAbandoned removes directories created by Make with the same arguments whose
// owning processes have exited.
func RemoveAbandoned(parent, prefix, lockSuffix string) error {
	entries, err := os.ReadDir(parent)
	if err != nil {
		return err
	}

	var errs []error
	for _, e := range entries {
		name, isLock := strings.CutSuffix(e.Name(), lockSuffix)
		if !isLock || !strings.HasPrefix(name, prefix) || len(name) != len(prefix)+nameLetters {
			continue
		}

		lock, err := lockFile(filepath.Join(parent, e.Name()), 0)
		if err != nil {
			continue // still in use, or owned by another user
		}
		errs = append(errs, (&Dir{path: filepath.Join(parent, name), lock: lock}).Close())
	}

	return errors.Join(errs...)
}

const nameLetters = 6

func randomLetters() string {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
	b := make([]byte, nameLetters)
	for i := range b {
		b[i] = letters[rand.IntN(len(letters))]
	}
	return string(b)
}
