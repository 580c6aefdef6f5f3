package plugins

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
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

	mu     sync.Mutex             // held while files are copied
	places []program.StoreOptions // set by SetPlaces
	held   map[string]heldDirectory
}

// heldDirectory is a locked directory, and the program store that it is in.
type heldDirectory struct {
	*program.Directory
	store *program.Store
}

// SetPlaces says where the files are stored, in order of preference.
func (s *VersionStore) SetPlaces(places ...program.StoreOptions) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.places = places
}

// Manage makes a launcher part of the cluster. The files that it has already started become its own.
func (s *VersionStore) Manage(l Launcher) {
	h := l.history()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.store = s
	h.isManaged = true

	for key, f := range h.started {
		if worker, name := key[0], key[1]; worker == "" && h.own[name] == nil {
			h.own[name] = f
		}
	}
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
		return RecordOf(executable()).Equal(f)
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

// hold locks a file's directory against eviction, and returns the file's path. It uses the first place that has
// the file or lets build write it, since a disk may be full or mounted with noexec. build may be nil.
// The caller must hold s.mu.
func (s *VersionStore) hold(ctx context.Context, f versions.File, build func(dir string) error) (string, error) {
	key := keyOf(f)
	if d, ok := s.held[key]; ok && (build == nil || d.Ensure(ctx, build) == nil) {
		return pathIn(d.Path, f), nil
	}

	places := append(slices.Clone(s.places), program.StoreOptions{})
	for _, dir := range lockeddir.UserPaths(os.TempDir(), "gdask-programs") {
		places = append(places, program.StoreOptions{Directory: dir})
	}

	var firstErr error
	for _, place := range places {
		store, err := program.OpenStore(place)
		if err == nil && build == nil && !store.HasDirectory(key) {
			err = fmt.Errorf("it is not in %s", store.Dir())
		}
		if err == nil {
			err = s.holdIn(ctx, store, key, build)
		}
		if err == nil {
			return pathIn(s.held[key].Path, f), nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return "", firstErr
}

func (s *VersionStore) holdIn(ctx context.Context, store *program.Store, key string, build func(dir string) error) error {
	d, err := store.HoldDirectory(ctx, key)
	if err != nil {
		return err
	}
	if build != nil {
		if err := d.Ensure(ctx, build); err != nil {
			return errors.Join(err, d.Close())
		}
	}

	if s.held == nil {
		s.held = map[string]heldDirectory{}
	}
	if damaged, ok := s.held[key]; ok {
		_ = damaged.Close() // it was only locked
	}
	s.held[key] = heldDirectory{Directory: d, store: store}
	return nil
}

// Add stores a file, unless it is stored already, and returns the path of the copy.
func (s *VersionStore) Add(ctx context.Context, f *File) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	s.mu.Lock()
	defer s.mu.Unlock()

	record := RecordOf(f)
	options := fsutil.WriteOptions{Mode: 0o500, Sync: true}
	path, err := s.hold(ctx, record, func(dir string) error { return fsutil.WriteAtomic(pathIn(dir, record), options, f.write) })
	if err != nil {
		return "", err
	}
	return path, f.useCopy(path)
}

// write writes a file's stored form.
func (f *File) write(w io.Writer) error {
	if f.IsPython() {
		sources := map[string][]byte{}
		sources[""], _ = io.ReadAll(f.reader()) // they are in memory
		for name, module := range f.modules() {
			if module.file != nil {
				sources[name], _ = io.ReadAll(module.file.reader())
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

	f, err := s.open(ctx, record)
	if err != nil {
		return nil, err
	}

	builds := map[string]*File{}
	for platform, other := range record.Builds {
		if builds[platform], err = s.open(ctx, other); err != nil { // a job of that platform reports it
			builds[platform] = &File{checksum: other.Checksum}
		}
	}
	f.builds.Store(&builds)
	return f, nil
}

func (s *VersionStore) open(ctx context.Context, record versions.File) (*File, error) {
	var f *File
	path, err := s.hold(ctx, record, nil)
	if err == nil {
		f, err = readStored(path, record)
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
	f.class = &classFiles{imported: map[string]classModule{}, learned: map[string]classModule{}}
	for name, m := range record.Modules {
		module := classModule{path: m.Path}
		if source := sources[name]; m.Checksum != "" {
			module.file = &File{entry: catalog.Entry{Path: m.Path}, content: bytes.NewReader(source), size: int64(len(source))}
		}

		if _, isImported := f.entry.Python.Modules[name]; isImported {
			f.class.imported[name] = module
		} else {
			f.class.learned[name] = module
		}
	}
	return f, nil
}

// Retain keeps the given files, and leaves all others to the program store's eviction.
func (s *VersionStore) Retain(ctx context.Context, files []versions.File) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	all := slices.Clone(files)
	for _, f := range files {
		all = slices.AppendSeq(all, maps.Values(f.Builds))
	}
	all = slices.DeleteFunc(all, func(f versions.File) bool { return sourcePath(f.Entry) == "" }) // builds without a copy

	keys := map[string]bool{}
	for _, f := range all {
		keys[keyOf(f)] = true
		if _, err := s.hold(ctx, f, nil); err != nil && ctx.Err() != nil { // Open reports one that is gone
			return err // evicting now could remove it
		}
	}

	stores := map[string]*program.Store{}
	for _, d := range s.held {
		stores[d.store.Dir()] = d.store
	}

	err := s.releaseExcept(keys)
	for _, store := range stores {
		_ = store.MakeRoom(0) // it fails if what is in use exceeds the store's size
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
