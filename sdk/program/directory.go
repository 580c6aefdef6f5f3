package program

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// The store keeps each Directory in directoriesName/KEY. Another format needs another directoriesName.
const (
	directoriesName = "unpacked.1"
	contentsName    = "files" // appears atomically when it is complete
	useFile         = "use"   // locked by every user; its modification time is the last use
	sizeFile        = "size"  // see usage
	buildFile       = "build" // locked by the process that builds the contents
	temporaryPrefix = "tmp-"

	// builderStalled is how long a builder may be frozen before other processes do the work themselves.
	builderStalled = 30 * time.Second

	// abandonedAfter is the age at which an unfinished build is removed. Locks do not tell, since
	// on some shared file systems they cover only one host.
	abandonedAfter = 6 * time.Hour
)

// Directory is a cached directory tree. It counts toward its store's size limit, and is not
// evicted before it is closed.
type Directory struct {
	// Path is the absolute path of the contents, which exist once Ensure has succeeded.
	Path string

	use *os.File
}

// HoldDirectory returns the directory for a key, which must be a file name that identifies the contents.
func (s *Store) HoldDirectory(ctx context.Context, key string) (*Directory, error) {
	entry, err := filepath.Abs(filepath.Join(s.dir, directoriesName, key))
	if err != nil {
		return nil, err
	}

	for {
		if err := os.MkdirAll(entry, 0o700); err != nil {
			return nil, err
		}

		f, err := os.OpenFile(filepath.Join(entry, useFile), os.O_CREATE|os.O_RDWR, 0o600)
		if err == nil {
			err = fsutil.TryLock(f, fsutil.Shared) // without locks, nothing is evicted
			if !errors.Is(err, fsutil.ErrLocked) && fsutil.IsAt(f, f.Name()) {
				touch(f.Name())
				return &Directory{Path: filepath.Join(entry, contentsName), use: f}, nil
			}
			_ = f.Close()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}

		if err := wait.Sleep(ctx, lockRetryDelay); err != nil {
			return nil, fmt.Errorf("wait for another process to finish removing %s: %w", entry, err)
		}
	}
}

// HasDirectory reports whether the contents for a key exist. It does not verify them.
func (s *Store) HasDirectory(key string) bool {
	_, err := os.Stat(filepath.Join(s.dir, directoriesName, key, contentsName))
	return err == nil
}

// Close allows the directory to be evicted.
func (d *Directory) Close() error {
	touch(d.use.Name())
	return d.use.Close()
}

func (d *Directory) sibling(name string) string { return filepath.Join(filepath.Dir(d.Path), name) }

// Ensure creates the contents unless they exist. build fills an empty directory, which then moves
// to Path. Concurrent callers, in any process, wait for the first.
func (d *Directory) Ensure(ctx context.Context, build func(dir string) error) error {
	if d.isIntact() {
		return nil
	}

	unlock, err := d.lockBuild(ctx)
	if err != nil {
		return err
	}
	defer unlock()

	if _, err := os.Stat(d.Path); err == nil {
		if d.isIntact() {
			return nil
		}
		if err := discard(d.Path); err != nil {
			return err
		}
	}

	dir, err := os.MkdirTemp(filepath.Dir(d.Path), temporaryPrefix)
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // otherwise a later eviction does

	if err := build(dir); err != nil {
		return err
	}
	if err := measure(dir).write(d.sibling(sizeFile)); err != nil {
		return err
	}
	if err := os.Rename(dir, d.Path); err != nil && !d.isIntact() { // another process may have taken over
		return err
	}
	return nil
}

// isIntact reports whether the contents exist and have not shrunk. They are not flushed to disk,
// so a power failure can truncate files, and cleaners of scratch space delete some.
func (d *Directory) isIntact() bool {
	if _, err := os.Stat(d.Path); err != nil {
		return false
	}

	recorded, err := readUsage(d.sibling(sizeFile))
	current := measure(d.Path)
	if err != nil || current.content < recorded.content {
		return false
	}

	if current.disk > recorded.disk {
		recorded.disk = current.disk
		_ = recorded.write(d.sibling(sizeFile)) // only affects eviction
	}
	return true
}

// lockBuild waits until no other process is building the contents, or that process is frozen.
func (d *Directory) lockBuild(ctx context.Context) (release func(), err error) {
	var unlock func()
	path := d.sibling(buildFile)

	var heartbeat time.Time // only compared with itself, since the builder may have another clock
	for {
		attempt, cancel := context.WithTimeout(ctx, builderStalled)
		unlock, err = lockeddir.Lock(attempt, path)
		cancel()
		if err == nil {
			break
		}
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}

		if info, err := os.Stat(path); err == nil {
			if info.ModTime().Equal(heartbeat) {
				return func() {}, nil
			}
			heartbeat = info.ModTime()
		}
	}

	stop := keepTouching(ctx, path, builderStalled/10)
	return func() {
		stop()
		unlock()
	}, nil
}

// keepTouching shows other processes that the one that works on a file is not frozen.
func keepTouching(ctx context.Context, path string, interval time.Duration) (stop func()) {
	var beating sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	beating.Go(func() {
		for wait.Sleep(ctx, interval) == nil {
			touch(path)
		}
	})

	return func() {
		cancel()
		beating.Wait()
	}
}

func touch(path string) {
	now := time.Now()
	_ = os.Chtimes(path, now, now) // only affects the eviction order, or causes duplicate work
}

// discard removes a directory, if it exists, without ever leaving a part of it under its name.
func discard(path string) error {
	moved := filepath.Join(filepath.Dir(path), temporaryPrefix+rand.Text())
	if err := os.Rename(path, moved); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	_ = os.RemoveAll(moved) // NFS keeps open files; a later call tries again
	return nil
}

// usage is the size of a directory's contents, in bytes.
type usage struct {
	content int64 // all files but Python's bytecode, plus one for each, so that empty files count
	disk    int64 // without the files that are hard links into other directories
}

func measure(dir string) (u usage) {
	const blockSize = 4096

	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if err != nil {
			return nil //nolint:nilerr // what cannot be read counts as missing
		}

		if entry.IsDir() || !isHardLinked(info) {
			u.disk += max(info.Size(), blockSize)
		}
		if !entry.IsDir() && filepath.Base(filepath.Dir(path)) != "__pycache__" {
			u.content += info.Size() + 1
		}
		return nil
	})
	return u
}

func (u usage) write(path string) error {
	return fsutil.WriteAtomic(path, fsutil.WriteOptions{}, fsutil.Content(fmt.Sprintln(u.content, u.disk)))
}

func readUsage(path string) (u usage, err error) {
	text, err := os.ReadFile(path)
	if err == nil {
		_, err = fmt.Sscan(string(text), &u.content, &u.disk)
	}
	return u, err
}

// directories lists the store's directories by their lock files, and removes what interrupted processes left.
func (s *Store) directories() (files []storedFile) {
	entries, _ := os.ReadDir(s.path(directoriesName)) // most stores have none
	for _, entry := range entries {
		name := filepath.Join(directoriesName, entry.Name())
		if strings.HasPrefix(entry.Name(), temporaryPrefix) {
			_ = os.RemoveAll(s.path(name))
			continue
		}

		removeAbandoned(s.path(name))

		file := storedFile{name: filepath.Join(name, useFile)}
		size, sizeErr := readUsage(s.path(filepath.Join(name, sizeFile)))
		if info, err := os.Stat(s.path(file.name)); err == nil && sizeErr == nil { // otherwise it was never finished
			file.size = size.disk
			file.lastUsed = info.ModTime()
		}
		files = append(files, file)
	}
	return files
}

func removeAbandoned(dir string) {
	entries, _ := os.ReadDir(dir) // a later call tries again
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), temporaryPrefix) {
			continue
		}
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			_ = discard(filepath.Join(dir, entry.Name()))
		}
	}
}
