// Package lockeddir creates private per-process directories and removes the ones left
// behind by processes that have exited. Each directory has a sibling lock file held by
// its owner, and the operating system releases the lock however the owner exits. [Lock]
// provides mutual exclusion between processes.
package lockeddir

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// Dir is a directory owned by this process.
type Dir struct {
	path string
	lock *os.File // nil if the file system has no locks
	held *os.File // the directory itself; nil if it could not be locked

	open bool // false after Close
}

// Make creates a directory in parent, named prefix followed by six random characters. Its
// lock file has the same name plus lockSuffix. The lock file is created first and removed
// last, so that RemoveAbandoned can find every directory. The directory itself is locked
// too, which keeps systemd-tmpfiles from removing old files in it.
//
// If the file system has no locks, the directory gets no lock file, since hosts that do have
// locks would take it for abandoned. It then stays behind if this process is killed.
func Make(parent, prefix, lockSuffix string) (*Dir, error) {
	useLock := true
	for range 100 {
		d := &Dir{path: filepath.Join(parent, prefix+randomLetters()), open: true}

		var err error
		if useLock {
			d.lock, err = lockFile(d.path+lockSuffix, os.O_CREATE)
		}
		switch {
		case errors.Is(err, fsutil.ErrLocked): // the name is in use, or RemoveAbandoned holds the lock
			continue
		case errors.Is(err, fsutil.ErrLockUnsupported):
			// Use another name, because RemoveAbandoned on another host may have seen this one.
			_ = os.Remove(d.path + lockSuffix)
			useLock = false
			continue
		case err != nil:
			return nil, err
		}

		// An existing directory is left alone: its owner may have no lock.
		if err := os.Mkdir(d.path, 0o700); err != nil {
			return nil, errors.Join(err, d.removeLockFile(), d.unlock())
		}

		d.held = holdDir(d.path)
		return d, nil
	}

	return nil, fmt.Errorf("failed to find an unused directory name in %s", parent)
}

// Path returns the directory's path.
func (d *Dir) Path() string { return d.path }

// Close removes the directory and its contents. If that fails, it leaves the lock file so
// that RemoveAbandoned can retry. It is safe to call Close more than once.
func (d *Dir) Close() error {
	if !d.open {
		return nil
	}
	d.open = false

	err := os.RemoveAll(d.path)
	if err == nil {
		err = d.removeLockFile()
	}
	return errors.Join(err, d.unlock())
}

func (d *Dir) removeLockFile() error {
	if d.lock == nil {
		return nil
	}
	return os.RemoveAll(d.lock.Name()) // a cleaner of old files may have removed it
}

func (d *Dir) unlock() error {
	var err error
	for _, f := range []*os.File{d.lock, d.held} {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}

// UserPaths returns candidate paths for a per-user directory in a shared parent such as
// /tmp: name followed by the UID, then a few numbered alternatives in case another user
// has taken that path. Callers should use the first path that [fsutil.MakePrivateDir] accepts.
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
			continue // possibly still in use, or owned by another user
		}
		abandoned := &Dir{path: filepath.Join(parent, name), lock: lock, open: true}
		errs = append(errs, abandoned.Close())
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
