package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/userdirs"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// Store is a private directory of programs, named by ID and shared by all of a user's
// processes. Adding a program evicts programs that have been unused for a week, and then
// the least recently used ones until the store is within its size limit. Programs that
// are in use are never evicted. On a file system without locks, any program may be in
// use, so none is evicted and the total size is not limited.
type Store struct {
	dir  string
	size int64 // StoreOptions.Size
	id   string
	data bool // see ForData

	freeSpace *func(dir string) (free int64, known bool) // tests replace it; a pointer keeps Store comparable
}

// DefaultStoreSize is the minimum of a store's default size limit, in bytes.
const DefaultStoreSize = 4 << 30

// DirectoryEnv is the environment variable that sets a client's store directory. It
// matches the corresponding configuration key for schedulers and workers.
const DirectoryEnv = "GDASK_PROGRAMS__DIRECTORY"

// idFile is the name of the file that holds a store's ID.
const idFile = "id"

// ErrNotStored is returned for a program that is not in the store.
var ErrNotStored = errors.New("program not found in the store")

// defaultDirectories returns the candidate locations of this user's store, in order of
// preference: gdask/programs in the user's cache directory, and then the system's
// temporary directory, for processes without a writable home directory.
func defaultDirectories() (dirs []string) {
	if dir, err := userdirs.Cache("programs"); err == nil {
		dirs = append(dirs, dir)
	}
	return append(dirs, lockeddir.UserPaths(os.TempDir(), "gdask-programs")...)
}

// StoreOptions configures a store. The zero value selects the user's default store and
// size limit.
type StoreOptions struct {
	// Directory must be owned by this user and inaccessible to others. It is created if
	// it does not exist. The default is gdask/programs in the user's cache directory, or
	// a temporary directory if that is unusable.
	Directory string `json:"directory,omitempty"`

	// Size is the size limit in bytes. Zero derives it from the disk's free space plus the store's
	// own size: programs in use may take 90% of that, and others are evicted above 50%. Neither is
	// less than DefaultStoreSize.
	Size int64 `json:"size,omitempty"`
}

// OpenStore opens a store, creating it if necessary.
func OpenStore(o StoreOptions) (*Store, error) {
	dirs := []string{o.Directory}
	if o.Directory == "" {
		dirs = defaultDirectories()
	}

	var errs []error
	for _, dir := range dirs {
		id, err := openDirectory(dir)
		if err == nil {
			return &Store{dir: dir, size: o.Size, id: id, freeSpace: new(freeSpace)}, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("open program store: %w; set programs.directory", errors.Join(errs...))
}

// openDirectory creates a store's directory if necessary and returns the store's ID.
func openDirectory(dir string) (id string, err error) {
	if err := fsutil.MakePrivateDir(dir); err != nil {
		return "", err
	}
	if isNoexec(dir) {
		return "", fmt.Errorf("cannot execute programs in %s: the file system is mounted with noexec", dir)
	}
	return secrets.ReadOrCreateFile(filepath.Join(dir, idFile))
}

// ID returns the random string that was generated when the store was created. Processes
// that see the same ID share the same store.
func (s *Store) ID() string { return s.id }

func (s *Store) path(id string) string { return filepath.Join(s.dir, id) }

// Has reports whether the store has a file for the program. Unlike Open, it does not
// verify the contents.
func (s *Store) Has(id string) bool {
	if !ValidID(id) {
		return false
	}
	st, err := os.Lstat(s.path(id))
	return err == nil && st.Mode().IsRegular()
}

// openTimeout limits how long Open waits for another process that is adding or removing
// the same program, which normally takes only a moment.
const openTimeout = time.Second

// Open opens a program and verifies the hash of the open file. The program cannot be
// evicted until the file is closed and all processes that inherited the descriptor have
// exited. A file with the wrong hash is removed. Open returns ErrNotStored if the program
// is not in the store.
func (s *Store) Open(ctx context.Context, id string) (*Executable, error) {
	if !ValidID(id) {
		return nil, fmt.Errorf("invalid program ID %q: %w", id, ErrNotStored)
	}

	f, err := s.openLocked(ctx, id)
	if err != nil {
		return nil, err
	}

	hash, err := Hash(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if hash != id {
		err = fmt.Errorf("removing %s, whose hash has changed to %s: %w", f.Name(), hash, ErrNotStored)
		err = errors.Join(err, os.Remove(f.Name()))
		return nil, errors.Join(err, f.Close())
	}

	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	system, err := s.systemOf(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}

	s.markUsed(id)
	return &Executable{ID: id, Name: id[:12], Path: f.Name(), File: f, OS: system}, nil
}

// markUsed updates the program's last-used time.
func (s *Store) markUsed(id string) {
	now := time.Now()
	_ = os.Chtimes(s.path(id), now, now) // only affects the eviction order
}

// openLocked opens a program's file and takes a shared lock on it.
func (s *Store) openLocked(ctx context.Context, id string) (*os.File, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()

	for {
		if !s.Has(id) { // a symlink or directory counts as missing and is replaced
			return nil, ErrNotStored
		}

		f, err := os.Open(s.path(id))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, ErrNotStored
		}
		if err != nil {
			return nil, err
		}

		err = fsutil.TryLock(f, fsutil.Shared) // without locks, nothing is evicted
		if !errors.Is(err, fsutil.ErrLocked) && fsutil.IsAt(f, f.Name()) {
			return f, nil
		}

		_ = f.Close()
		if err := wait.Sleep(ctx, lockRetryDelay); err != nil {
			return nil, fmt.Errorf("%s is locked by another process; stop that process or remove the file: %w",
				s.path(id), err)
		}
	}
}

// lockRetryDelay is the interval between attempts to lock a file.
const lockRetryDelay = 10 * time.Millisecond

// storedFile is a program, the partial file of a program that is being written, a note, or the
// lock file of a [Directory].
type storedFile struct {
	name     string
	size     int64     // bytes
	lastUsed time.Time // zero for a partial file
}

// files returns the store's files in eviction order.
func (s *Store) files() ([]storedFile, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}

	var files []storedFile
	for _, entry := range entries {
		info, err := entry.Info()
		if err != nil || !info.Mode().IsRegular() {
			continue // removed concurrently, or not a store file
		}

		switch {
		case ValidID(strings.TrimSuffix(entry.Name(), noteSuffix)):
			files = append(files, storedFile{name: entry.Name(), size: info.Size(), lastUsed: info.ModTime()})
		case strings.HasSuffix(entry.Name(), partSuffix):
			files = append(files, storedFile{name: entry.Name(), size: info.Size()})
		}
	}

	files = append(files, s.directories()...)
	slices.SortFunc(files, func(a, b storedFile) int { return a.lastUsed.Compare(b.lastUsed) })
	return files, nil
}

// ErrInUse is returned when removing a program that is in use.
var ErrInUse = errors.New("program is in use")

// Remove removes a program. It returns ErrInUse if any process may be using it.
func (s *Store) Remove(id string) error {
	if !ValidID(id) {
		return fmt.Errorf("invalid program ID %q: %w", id, ErrNotStored)
	}
	return s.remove(id)
}

func (s *Store) remove(name string) error {
	f, err := fsutil.OpenForLock(s.path(name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return ErrNotStored
	case errors.Is(err, fsutil.ErrLocked):
		return ErrInUse
	case err != nil:
		return err
	}
	defer func() { _ = f.Close() }()

	err = fsutil.TryLock(f, fsutil.Exclusive)
	if errors.Is(err, fsutil.ErrLockUnsupported) {
		return fmt.Errorf("cannot tell whether the %w: %w; delete %s if it is not", ErrInUse, err, f.Name())
	}
	if err != nil || !fsutil.IsAt(f, f.Name()) {
		return ErrInUse
	}

	if filepath.Base(name) == useFile {
		return discard(filepath.Dir(f.Name()))
	}
	return os.Remove(f.Name())
}

// locksUnsupported reports whether the store's file system is known to have no locks.
func (s *Store) locksUnsupported() bool {
	f, err := os.Open(s.path(idFile))
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()

	return errors.Is(fsutil.TryLock(f, fsutil.Shared), fsutil.ErrLockUnsupported)
}

// maxUnused is how long unused programs are kept. A developer can produce many builds in a day.
const maxUnused = 7 * 24 * time.Hour

// makeRoom removes abandoned partial files and programs that have been unused for
// maxUnused, and then evicts further programs until the store is within its size limit.
// added is the size of the new program, of which pending bytes are not yet in the store.
func (s *Store) makeRoom(added, pending int64) error {
	files, err := s.files()
	if err != nil {
		return err
	}

	stored := totalSize(files)
	r := s.roomWith(stored)
	if added > r.limit { // no eviction would help
		return s.fullError(r, added, 0)
	}

	total := stored + pending
	for _, f := range files {
		if total <= r.retained && time.Since(f.lastUsed) < maxUnused {
			continue
		}
		if err := s.remove(f.name); err == nil || errors.Is(err, ErrNotStored) {
			total -= f.size
		}
	}

	if total > r.limit {
		return s.fullError(r, added, total-added)
	}
	return nil
}

// ReadAt returns up to size bytes of a program's file, starting at offset. The caller
// must verify the hash of the complete file.
func (s *Store) ReadAt(id string, offset int64, size int) ([]byte, error) {
	if !ValidID(id) || offset < 0 {
		return nil, fmt.Errorf("byte %d of program %q: %w", offset, id, ErrNotStored)
	}

	f, err := os.Open(s.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNotStored
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	if offset == 0 {
		s.markUsed(id)
	}

	b := make([]byte, size)
	n, err := f.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], err
}
