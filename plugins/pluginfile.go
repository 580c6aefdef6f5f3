package plugins

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/plugins/versions"
)

// A File is a plugin's executable or Python module, as it was when it was found. It stays readable after an upgrade has
// replaced it, so it is hashed only on demand, and can be started again. A nil File stands for a built-in or missing plugin.
type File struct {
	entry catalog.Entry
	info  os.FileInfo // nil if it was read from a VersionStore
	size  int64

	isGone bool // it is a Python class whose own file was missing

	class *classFiles // nil unless it is a Python class

	builds atomic.Pointer[map[string]*File] // for other platforms; set by learnBuilds and VersionStore.Open
	lock   os.FileInfo                      // of the lock file that named them, or nil; set by Installed

	mu       sync.Mutex  // guards the fields below
	content  io.ReaderAt // if it is an open file, the garbage collector closes it; replaced once a copy is stored
	checksum string      // set by the first call of Checksum
	version  string      // set once the plugin has described itself
	copyPath string      // set by VersionStore.Add
}

// maxScriptSize is the size up to which a file is read immediately. Editors overwrite scripts in place,
// whereas the kernel refuses that for a running binary.
const maxScriptSize = 1 << 20

func sourcePath(e catalog.Entry) string {
	if e.Python != nil {
		return e.Python.File
	}
	return e.Path
}

func openFile(e catalog.Entry) (*File, error) {
	if e.Python == nil {
		return readUpTo(e, maxScriptSize)
	}

	f, err := readUpTo(e, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	return f.withModules(), nil
}

// readUpTo reads a file, or keeps it open if it is larger than limit.
func readUpTo(e catalog.Entry, limit int64) (*File, error) {
	opened, err := os.Open(sourcePath(e))
	if err != nil {
		return nil, err
	}

	f := &File{entry: e, content: opened}
	f.info, err = opened.Stat()
	if err == nil && f.info.Size() > limit {
		f.size = f.info.Size()
		return f, nil
	}

	text, readErr := io.ReadAll(opened)
	f.content = bytes.NewReader(text)
	f.size = int64(len(text))
	if err := errors.Join(err, readErr, opened.Close()); err != nil {
		return nil, err
	}
	return f, nil
}

// isAt reports whether path has this very file, unmodified.
func (f *File) isAt(path string) bool {
	info, err := os.Stat(path)
	return err == nil && f.info != nil && os.SameFile(f.info, info) && info.Size() == f.size && info.ModTime().Equal(f.info.ModTime())
}

// isUnmodified reports whether f and its modules are as they were found.
func (f *File) isUnmodified() bool {
	for name, module := range f.modules() {
		if !module.isUnmodified() && (!module.isMissing() || !f.mayBeTemporary(name, module.path)) {
			return false
		}
	}
	if f.isGone {
		return classModule{path: sourcePath(f.entry)}.isMissing()
	}
	return f.isAt(sourcePath(f.entry))
}

// Checksum returns the checksum of the contents, with the modules that a Python class imports, or "" for a nil File.
func (f *File) Checksum() string {
	if f == nil {
		return ""
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if f.checksum == "" {
		hash := sha256.New()
		_, _ = io.Copy(hash, io.NewSectionReader(f.content, 0, f.size)) // a part differs from the whole, which is safe
		if f.class != nil {
			for _, name := range slices.Sorted(maps.Keys(f.class.imported)) {
				if f.entry.Python.Modules[name] != f.entry.Python.File {
					_, _ = fmt.Fprintln(hash, name, f.class.imported[name].file.Checksum())
				}
			}
		}
		f.checksum = fmt.Sprintf("%s%x", checksumPrefix, hash.Sum(nil))
	}
	return f.checksum
}

// RecordOf returns the description of a file that outlives this process.
func RecordOf(f *File) versions.File {
	if f == nil {
		return versions.File{}
	}

	record := versions.File{Entry: f.entry, Version: f.Version(), Checksum: f.Checksum()}
	if f.IsPython() {
		record.Modules = map[string]versions.Module{}
	}
	for name, module := range f.modules() {
		record.Modules[name] = versions.Module{Path: module.path, Checksum: module.file.Checksum()}
	}

	for platform, other := range f.otherBuilds() {
		if record.Builds == nil {
			record.Builds = map[string]versions.File{}
		}
		record.Builds[platform] = RecordOf(other)
	}
	return record
}

// IsPython reports whether f is a Python class.
func (f *File) IsPython() bool { return f != nil && f.entry.Python != nil }

// Module returns a project module that a Python class loads, or nil.
func (f *File) Module(name string) *File {
	if !f.IsPython() {
		return nil
	}

	f.class.mu.Lock()
	defer f.class.mu.Unlock()
	return cmp.Or(f.class.imported[name].file, f.class.learned[name].file)
}

func (f *File) reader() io.Reader {
	f.mu.Lock()
	defer f.mu.Unlock()
	return io.NewSectionReader(f.content, 0, f.size)
}

// Equal reports whether two files have the same contents.
func (f *File) Equal(other *File) bool { return f == other || RecordOf(f).Equal(RecordOf(other)) }

// Version returns the version that the plugin has reported, or "".
func (f *File) Version() string {
	if f == nil {
		return ""
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	return f.version
}

func (f *File) setVersion(version string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.version = version
}

// String returns the version and the start of the checksum.
func (f *File) String() string {
	if f == nil || f.isGone {
		return "none"
	}
	return strings.TrimSpace(fmt.Sprintf("%s %.19s", f.Version(), f.Checksum()))
}

// SettingsDigest returns a digest of a plugin's settings and secrets, except those that only select its file.
func (l *launcher[C]) SettingsDigest(name string) string {
	s := l.classes[name].ClassSettings
	config, _ := configjson.Encode(s.Config, nil) // validation reports the error
	written, _ := json.Marshal(configjson.EncodeLossless(s.Config))

	s.Command = ""
	s.Checksum = ""
	s.Version = ""
	s.Config = nil
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %+v %s %s", s.Args, s.Env, s, config, written)))
}
