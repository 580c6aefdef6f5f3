package plugins

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/program"
)

// storeTimeout limits the wait for another process that is adding or removing the same file.
const storeTimeout = time.Minute

// modulesFile has the sources of a stored Python class, by module.
const modulesFile = "modules.json"

// A VersionStore has copies of the files of a cluster's versions. Each is a directory in a program store, which
// evicts it only after Retain or Close has released its lock. The zero value uses the user's program store.
type VersionStore struct {
	// OnStart, if not nil, is called once the files of a worker's next processes have been chosen.
	OnStart func(worker string)

	freezes  atomic.Int64                    // see Freeze
	rejected atomic.Pointer[[]versions.File] // see SetRejected

	mu       sync.Mutex             // held while files are copied
	places   []program.StoreOptions // set by SetPlaces; the first usable one is opened
	programs *program.Store         // nil until it is needed
	held     map[string]*program.Directory
}

// SetPlaces says where the files are stored, in order of preference.
func (s *VersionStore) SetPlaces(places ...program.StoreOptions) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.places = places
	s.programs = nil
}

// Manage makes a launcher part of the cluster. It must not have started a process.
func (s *VersionStore) Manage(l Launcher) {
	h := l.history()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.store = s
	h.isManaged = true
}

// Freeze has processes ignore what is installed until thaw is called. Otherwise a worker that crashes during a reload would start
// the new files with the old settings, and without being a canary.
func (s *VersionStore) Freeze() (thaw func()) {
	s.freezes.Add(1)
	return func() { s.freezes.Add(-1) }
}

// SetRejected replaces the files that no process may start from.
func (s *VersionStore) SetRejected(files []versions.File) { s.rejected.Store(&files) }

func (s *VersionStore) rejectedFiles(plugin catalog.Entry) []versions.File {
	all := s.rejected.Load()
	if all == nil {
		return nil
	}

	isOther := func(f versions.File) bool { return f.Entry.Kind != plugin.Kind || f.Entry.Name != plugin.Name }
	return slices.DeleteFunc(slices.Clone(*all), isOther)
}

func (s *VersionStore) rejects(installed *File) bool {
	return slices.ContainsFunc(s.rejectedFiles(installed.entry), func(f versions.File) bool {
		return isInstalled(f, func() *File { return installed })
	})
}

// IsInstalled reports whether the plugin that a launcher finds now has the contents of f.
func IsInstalled(l Launcher, f versions.File) bool {
	return isInstalled(f, func() *File { return l.Installed(f.Entry.Name) })
}

// isInstalled reads the modules of a Python class from where f has them, since the class may be too broken to import.
func isInstalled(f versions.File, executable func() *File) bool {
	if f.Entry.Python == nil {
		return executable().Checksum() == f.Checksum
	}

	for _, module := range f.Modules {
		if checksumAt(module.Path) != module.Checksum {
			return false
		}
	}
	return true
}

// keyOf returns the name of a file's directory in the program store.
func keyOf(f versions.File) string {
	text, _ := json.Marshal([]any{filepath.Base(f.Entry.Path), f.Checksum, f.Modules}) // it has only strings
	return fmt.Sprintf("plugin-%.16x", sha256.Sum256(text))
}

// pathIn returns the path of a stored file. An executable keeps its name, on which its behavior may depend.
func pathIn(directory string, f versions.File) string {
	if f.Entry.Python != nil {
		return filepath.Join(directory, modulesFile)
	}
	return filepath.Join(directory, filepath.Base(f.Entry.Path))
}

// hold locks a file's directory against eviction. The caller must hold s.mu.
func (s *VersionStore) hold(ctx context.Context, f versions.File) (d *program.Directory, err error) {
	key := keyOf(f)
	if d := s.held[key]; d != nil {
		return d, nil
	}

	for _, place := range append(slices.Clone(s.places), program.StoreOptions{}) {
		if s.programs == nil {
			s.programs, err = program.OpenStore(place) // it refuses a file system that is mounted with noexec
		}
	}
	if err != nil {
		return nil, err
	}

	if d, err = s.programs.HoldDirectory(ctx, key); err != nil {
		return nil, err
	}
	if s.held == nil {
		s.held = map[string]*program.Directory{}
	}
	s.held[key] = d
	return d, nil
}

// Add stores a file, unless it is stored already, and returns the path of the copy.
func (s *VersionStore) Add(ctx context.Context, f *File) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	s.mu.Lock()
	defer s.mu.Unlock()

	record := RecordOf(f)
	d, err := s.hold(ctx, record)
	if err != nil {
		return "", err
	}

	options := fsutil.WriteOptions{Mode: 0o500, Sync: true}
	err = d.Ensure(ctx, func(dir string) error { return fsutil.WriteAtomic(pathIn(dir, record), options, f.write) })
	if err != nil {
		return "", err
	}

	path := pathIn(d.Path, record)
	return path, f.useCopy(path)
}

// write writes a file's stored form.
func (f *File) write(w io.Writer) error {
	if f.IsPython() {
		sources := map[string][]byte{}
		sources[""], _ = io.ReadAll(f.reader()) // they are in memory
		for name, module := range f.modules() {
			if module != nil {
				sources[name], _ = io.ReadAll(module.reader())
			}
		}
		return json.NewEncoder(w).Encode(sources)
	}

	id, err := program.Hash(io.TeeReader(f.reader(), w))
	if err == nil && id != idOf(f.Checksum()) {
		err = fmt.Errorf("%s was overwritten before it could be stored; install it again", f.entry.Path)
	}
	return err
}

// useCopy stops reading an executable from where it was installed. Once no process runs it, cp can overwrite it there.
func (f *File) useCopy(path string) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	isNew := f.copyPath != path
	f.copyPath = path
	if _, isOpen := f.content.(*os.File); !isOpen || !isNew {
		return nil
	}

	stored, err := os.Open(path)
	if err == nil {
		f.content = stored
	}
	return err
}

func (f *File) hasCopyAt(path string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.copyPath == path
}

// Open returns a stored file.
func (s *VersionStore) Open(ctx context.Context, record versions.File) (*File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	var f *File
	d, err := s.hold(ctx, record)
	if err == nil {
		f, err = readStored(pathIn(d.Path, record), record)
	}
	if err == nil && !RecordOf(f).Equal(record) {
		err = errors.New("its checksum has changed")
	}
	if err != nil {
		return nil, fmt.Errorf("the stored copy of %s plugin %q is unusable: %w", record.Entry.Kind, record.Entry.Name, err)
	}
	return f, nil
}

func readStored(path string, record versions.File) (*File, error) {
	f, err := readUpTo(catalog.Entry{Path: path}, maxScriptSize)
	if err != nil {
		return nil, err
	}

	f.entry = record.Entry
	f.version = record.Version
	f.info = nil
	if !f.IsPython() {
		return f, nil
	}

	var sources map[string][]byte
	if err := json.NewDecoder(f.reader()).Decode(&sources); err != nil {
		return nil, err
	}

	f.content = bytes.NewReader(sources[""])
	f.size = int64(len(sources[""]))
	f.class = &classFiles{imported: map[string]*File{}, learned: map[string]*File{}}
	for name, m := range record.Modules {
		var module *File
		if source := sources[name]; m.Checksum != "" {
			module = &File{entry: catalog.Entry{Path: m.Path}, content: bytes.NewReader(source), size: int64(len(source))}
		}

		if _, isImported := f.entry.Python.Modules[name]; isImported {
			f.class.imported[name] = module
		} else if module != nil {
			f.class.learned[name] = module
		}
	}
	return f, nil
}

// Retain keeps the given files, and leaves all others to the program store's eviction.
func (s *VersionStore) Retain(ctx context.Context, files []versions.File) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	keys := map[string]bool{}
	for _, f := range files {
		keys[keyOf(f)] = true
		if _, err := s.hold(ctx, f); err != nil {
			return err // evicting now could remove it
		}
	}

	err := s.releaseExcept(keys)
	if s.programs != nil {
		_ = s.programs.MakeRoom(0) // it fails if what is in use exceeds the store's size
	}
	return err
}

// Close releases all files.
func (s *VersionStore) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.releaseExcept(nil)
}

func (s *VersionStore) releaseExcept(keys map[string]bool) (err error) {
	for key, d := range s.held {
		if !keys[key] {
			err = errors.Join(err, d.Close())
			delete(s.held, key)
		}
	}
	return err
}
