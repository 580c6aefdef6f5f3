package journal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// FileSystem is a journal's directory. It is safe for concurrent use.
type FileSystem interface {
	// Claim prepares the directory for writing. isNew reports that it had to be created.
	Claim() (isNew bool, err error)
	List() ([]fs.FileInfo, error) // sorted by name
	Open(name string) (handle, error)
	Create(name string) (handle, error) // fails if the file exists
	Stat(name string) error
	Truncate(name string, size int64) error // also syncs the file
	Rename(from, to string) error
	Remove(name string) error
	Sync() error
	Destroy() error // atomically deletes the directory
	Unlock()
}

// handle is an open file. It is an alias so that other packages can implement FileSystem.
type handle = interface {
	io.ReaderAt
	io.WriteCloser
	Sync() error
}

var (
	errLocked    = errors.New("the directory is locked by another scheduler")
	errNotLocked = fmt.Errorf("the journal's directory is gone: %w", fs.ErrNotExist)
)

// directory is the real FileSystem. It locks the directory itself, which also works if
// that is read-only. Network file systems enforce such a lock on one host only, so it
// locks a file in it too.
type directory struct {
	path string
	log  hclog.Logger

	mu       sync.Mutex // not held during I/O
	self     *os.File   // nil unless locked
	lockFile *os.File   // may be nil
}

// waitForLock locks the directory, unless it cannot be created.
func (d *directory) waitForLock(ctx context.Context) error {
	for logged := false; ; logged = true {
		err := d.lock()
		if errors.Is(err, errCannotCreate) {
			return nil // Begin tries again, and reports the problem
		}
		if !errors.Is(err, errLocked) {
			return err
		}

		if !logged {
			d.log.Info("waiting for the previous scheduler to release the journal",
				"directory", d.path, "holder", d.holder())
		}

		if wait.Sleep(ctx, 20*time.Millisecond) != nil {
			return fmt.Errorf("the journal in %s is still in use by %s; "+
				"stop that scheduler, or use another state directory or --journal-name: %w",
				d.path, d.holder(), context.Cause(ctx))
		}
	}
}

func (d *directory) holder() string {
	b, err := os.ReadFile(d.join(lockName))
	if line, _, ok := strings.Cut(string(b), "\n"); err == nil && ok {
		return fmt.Sprintf("%.300s", line)
	}
	return "another process"
}

var errCannotCreate = errors.New("create the directory")

// lock creates and locks the directory without waiting.
func (d *directory) lock() error {
	if err := checkDirectories(d.path); err != nil {
		return err
	}

	if _, err := os.Lstat(d.path); err != nil {
		if err := os.MkdirAll(d.path, 0o700); err != nil {
			return fmt.Errorf("%w: %w", errCannotCreate, err)
		}
		if err := checkDirectories(d.path); err != nil {
			return err
		}
	}

	self, err := os.Open(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		return errLocked // its holder has just removed it
	}
	if err != nil {
		return err
	}

	if !tryLock(self) || !fsutil.IsAt(self, d.path) {
		unlockAndClose(self)
		return errLocked
	}

	lockFile, err := d.openFile(lockName, os.O_RDWR)
	if err == nil && !tryLock(lockFile) {
		unlockAndClose(self, lockFile)
		return errLocked
	}

	d.setLocks(self, lockFile)
	return nil
}

// IsLocked reports whether a process has the journal in directory open.
func IsLocked(directory string) bool {
	return errors.Is(probeLock(directory), fsutil.ErrLocked)
}

// MayBeInUse is like [IsLocked], but also reports true if it cannot tell, as on a file system without locks.
func MayBeInUse(directory string) bool {
	return probeLock(directory) != nil
}

func probeLock(directory string) error {
	f, err := os.Open(filepath.Clean(directory) + string(filepath.Separator)) // fails for anything but a directory
	if err != nil {
		return err
	}
	defer unlockAndClose(f)

	return fsutil.TryLock(f, fsutil.Shared)
}

// tryLock reports false if another process has locked f. It reports true on a file system
// without locks, where the exclusive creation of logs keeps schedulers apart.
func tryLock(f *os.File) bool {
	return !errors.Is(fsutil.TryLock(f, fsutil.Exclusive), fsutil.ErrLocked)
}

func unlockAndClose(files ...*os.File) {
	for _, f := range files {
		if f != nil {
			fsutil.Unlock(f)
			_ = f.Close()
		}
	}
}

func (d *directory) locks() (self, lockFile *os.File) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.self, d.lockFile
}

func (d *directory) setLocks(self, lockFile *os.File) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.self = self
	d.lockFile = lockFile
}

func (d *directory) Unlock() {
	self, lockFile := d.locks()
	d.setLocks(nil, nil)
	unlockAndClose(lockFile, self)
}

// checkOwned returns an error unless the directory is still the one that was locked.
func (d *directory) checkOwned() error {
	if self, _ := d.locks(); self != nil && fsutil.IsAt(self, d.path) {
		return nil
	}
	return errNotLocked
}

func (d *directory) Claim() (isNew bool, err error) {
	if err := d.checkOwned(); err != nil {
		if err := d.lockNew(); err != nil {
			return false, err
		}
		isNew = true
	}

	self, lockFile := d.locks()
	if lockFile == nil { // if it cannot be created, neither can a log
		lockFile, err = d.openFile(lockName, os.O_RDWR|os.O_CREATE)
		if err == nil && !tryLock(lockFile) {
			unlockAndClose(lockFile)
			return isNew, errLocked
		}
		d.setLocks(self, lockFile)
	}

	if lockFile != nil {
		host, _ := os.Hostname() // for messages only
		_, _ = lockFile.WriteAt(fmt.Appendf(nil, "process %d on %s\n", os.Getpid(), host), 0)
	}

	_ = fsutil.SyncDir(filepath.Dir(d.path)) // it need not be readable
	_ = os.RemoveAll(d.removedPath())        // left by a crash in Destroy
	return isNew, nil
}

// lockNew locks a directory that did not exist in Open or has been deleted since.
func (d *directory) lockNew() error {
	d.Unlock()

	if err := d.lock(); err != nil {
		return err
	}

	entries, err := d.List()
	for _, e := range entries {
		if _, ok := parseName(e.Name()); ok {
			err = errReplaced
		}
	}

	if err != nil {
		d.Unlock()
	}
	return err
}

func (d *directory) join(name string) string { return filepath.Join(d.path, name) }

// openFile uses a root because, on Windows, only files opened that way can be renamed while they are open.
func (d *directory) openFile(name string, flag int) (*os.File, error) {
	root, err := os.OpenRoot(d.path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	return root.OpenFile(name, flag, 0o600)
}

func (d *directory) List() ([]fs.FileInfo, error) {
	if self, _ := d.locks(); self == nil {
		return nil, nil
	}

	entries, err := os.ReadDir(d.path)
	infos := make([]fs.FileInfo, 0, len(entries))
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		infos = append(infos, info)
	}
	return infos, err
}

func (d *directory) Open(name string) (handle, error) { return d.openFile(name, os.O_RDONLY) }

func (d *directory) Create(name string) (handle, error) {
	if err := d.checkOwned(); err != nil {
		return nil, err
	}
	return d.openFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

// change calls fn unless the directory has been replaced, possibly by another scheduler's.
func (d *directory) change(fn func() error) error {
	if err := d.checkOwned(); err != nil {
		return err
	}
	return fn()
}

func (d *directory) Stat(name string) error {
	return d.change(func() error {
		_, err := os.Lstat(d.join(name))
		return err
	})
}

func (d *directory) Truncate(name string, size int64) error {
	return d.change(func() error {
		f, err := d.openFile(name, os.O_RDWR)
		if err != nil {
			return err
		}

		truncateErr := f.Truncate(size)
		syncErr := f.Sync()
		return errors.Join(truncateErr, syncErr, f.Close())
	})
}

func (d *directory) Rename(from, to string) error {
	return d.change(func() error { return os.Rename(d.join(from), d.join(to)) })
}

func (d *directory) Remove(name string) error {
	return d.change(func() error { return os.Remove(d.join(name)) })
}

func (d *directory) Sync() error { return fsutil.SyncDir(d.path) }

func (d *directory) removedPath() string { return d.path + ".removed" }

func (d *directory) Destroy() error {
	if err := d.checkOwned(); err != nil {
		return nil //nolint:nilerr // there is nothing of this journal to delete
	}
	if err := os.Rename(d.path, d.removedPath()); err != nil {
		return err
	}

	_ = fsutil.SyncDir(filepath.Dir(d.path)) // it need not be readable

	d.Unlock()                        // NFS cannot delete open files
	_ = os.RemoveAll(d.removedPath()) // the next scheduler tries again
	return nil
}
