package plugins

import (
	"bytes"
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
	"strings"
	"sync"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/plugins/launch"
)

// A File is a plugin's executable or Python module, as it was when it was found. It stays readable after an upgrade has
// replaced it, so it is hashed only on demand, and can be started again. A nil File stands for a built-in or missing plugin.
type File struct {
	entry   catalog.Entry
	info    os.FileInfo
	content io.ReaderAt // if it is an open file, the garbage collector closes it after the last process that ran it

	class *classFiles // nil unless it is a Python class; a pointer, because released programs may compare Files

	mu       sync.Mutex // guards the fields below
	checksum string     // set by the first call of Checksum
	version  string     // set once the plugin has described itself
	copyPath string     // set by restore
}

type classFiles struct{ modules map[string]*File }

// modules returns the modules of a Python class by name. An entry is nil if its file is gone.
func (f *File) modules() map[string]*File {
	if f.class == nil {
		return nil
	}
	return f.class.modules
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
	opened, err := os.Open(sourcePath(e))
	if err != nil {
		return nil, err
	}

	f := &File{entry: e, content: opened}
	if e.Python != nil {
		f.class = &classFiles{modules: map[string]*File{}}
		for name, path := range e.Python.Modules {
			f.class.modules[name], _ = openFile(catalog.Entry{Path: path}) // the checksum shows that it is gone
		}
	}

	f.info, err = opened.Stat()
	if err == nil && f.info.Size() > maxScriptSize {
		return f, nil
	}

	text, readErr := io.ReadAll(opened)
	f.content = bytes.NewReader(text)
	if err := errors.Join(err, readErr, opened.Close()); err != nil {
		return nil, err
	}
	return f, nil
}

// isAt reports whether path has this very file, unmodified, and its modules are unmodified too.
func (f *File) isAt(path string) bool {
	for _, module := range f.modules() {
		if module == nil || !module.isAt(module.entry.Path) {
			return false
		}
	}

	info, err := os.Stat(path)
	return err == nil && os.SameFile(f.info, info) && info.Size() == f.info.Size() && info.ModTime().Equal(f.info.ModTime())
}

// Checksum returns the checksum of the contents, with the other modules of a Python class, or "" for a nil File.
func (f *File) Checksum() string {
	if f == nil {
		return ""
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if f.checksum == "" {
		hash := sha256.New()
		_, _ = io.Copy(hash, io.NewSectionReader(f.content, 0, f.info.Size())) // a part differs from the whole, which is safe
		for _, name := range slices.Sorted(maps.Keys(f.modules())) {
			if f.entry.Python.Modules[name] != f.entry.Python.File {
				_, _ = fmt.Fprintln(hash, name, f.modules()[name].Checksum())
			}
		}
		f.checksum = fmt.Sprintf("%s%x", checksumPrefix, hash.Sum(nil))
	}
	return f.checksum
}

// IsPython reports whether f is a Python class.
func (f *File) IsPython() bool { return f != nil && f.entry.Python != nil }

// Module returns a project module that a Python class imports, or nil.
func (f *File) Module(name string) *File {
	if f == nil {
		return nil
	}
	return f.modules()[name]
}

func (f *File) read() ([]byte, error) {
	return io.ReadAll(io.NewSectionReader(f.content, 0, f.info.Size()))
}

// Equal reports whether two files have the same contents.
func (f *File) Equal(other *File) bool { return f == other || f.Checksum() == other.Checksum() }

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
	if f == nil {
		return "none"
	}
	return strings.TrimSpace(fmt.Sprintf("%s %.19s", f.Version(), f.Checksum()))
}

// restore returns the path of a private copy of the file.
func (f *File) restore(dirs *runDirectory, environ environment) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if _, err := os.Stat(f.copyPath); err == nil {
		return f.copyPath, nil
	}

	runDir, err := dirs.get(environ)
	if err != nil {
		return "", err
	}
	dir, err := runDir.MakeProcessDir()
	if err != nil {
		return "", err
	}

	content, err := f.read()
	if err != nil {
		return "", err
	}

	path := filepath.Join(dir, filepath.Base(f.entry.Path))
	if err := os.WriteFile(path, content, 0o700); err != nil {
		return "", err
	}
	f.copyPath = path
	return path, nil
}

// fileHistory records which files a launcher has found and started.
type fileHistory struct {
	mu        sync.Mutex
	installed map[string]*File    // by plugin, as of the latest lookup
	started   map[[2]string]*File // by worker and plugin; the worker "" has each plugin's latest start
	isHeld    bool                // see Hold

	heldInsteadOf map[*File]*File // what was installed when HoldModules held each Python class; replaced, never modified
}

// Installed returns the file that is now installed for a plugin.
func (l *launcher[C]) Installed(name string) *File {
	e, err := l.catalog.Resolve(name)
	if err != nil || sourcePath(e) == "" {
		return nil
	}

	l.files.mu.Lock()
	defer l.files.mu.Unlock()

	if f := l.files.installed[name]; f != nil && f.isAt(sourcePath(e)) {
		return f
	}

	f, err := openFile(e)
	if err != nil { // starting it reports that
		return nil
	}
	l.files.installed[name] = f
	return f
}

// Latest returns the file that has taken f's place, or f, or nil if it is gone. Unlike Installed, it never starts Python,
// which would also find a class in the snapshot that the cluster sends instead of in the project.
func (l *launcher[C]) Latest(f *File) *File {
	switch {
	case f.IsPython() && f.isAt(sourcePath(f.entry)):
		return f
	case f.IsPython():
		edited, _ := openFile(f.entry) // nil if it is gone
		return edited
	case l.catalog.Executable(f.entry.Name).Path == "":
		return nil
	}
	return l.Installed(f.entry.Name)
}

// Select is like Installed, but also learns the version, and has Started return the file until a process starts.
func (l *launcher[C]) Select(ctx context.Context, name string) *File {
	f := l.Installed(name)
	switch {
	case f == nil:
		return nil
	case f.entry.Python != nil:
		f.setVersion(f.entry.Python.Version)
	default:
		f.setVersion(l.Version(ctx, f.entry))
	}

	l.recordStart("", name, f)
	return f
}

// Started returns the file from which a worker has last started a plugin. With the worker "", any process counts.
func (l *launcher[C]) Started(worker, name string) *File {
	l.files.mu.Lock()
	defer l.files.mu.Unlock()
	return l.files.started[[2]string{worker, name}]
}

func (l *launcher[C]) recordStart(worker, name string, f *File) {
	if f == nil {
		return
	}

	l.files.mu.Lock()
	defer l.files.mu.Unlock()
	l.files.started[[2]string{worker, name}] = f
	l.files.started[[2]string{"", name}] = f
}

// recordingStarts returns spec with a hook that records each start.
func (l *launcher[C]) recordingStarts(spec launch.Spec) launch.Spec {
	spec.OnStart = func(p *launch.Process) {
		if f := l.toStart(spec.Name); f != nil {
			f.setVersion(p.Version())
			l.recordStart("", spec.Name, f)
		}
	}
	return spec
}

// Hold sets whether plugins start from the executables that they last started from, instead of the installed ones.
// A reload holds the old configuration's plugins, since the installed version may turn out to be broken.
func (l *launcher[C]) Hold(isHeld bool) {
	l.files.mu.Lock()
	defer l.files.mu.Unlock()
	l.files.isHeld = isHeld
}

// held returns the file that Hold keeps for a plugin, or nil.
func (l *launcher[C]) held(name string) *File {
	l.files.mu.Lock()
	defer l.files.mu.Unlock()

	f := l.files.started[[2]string{"", name}]
	_, isHeld := l.files.heldInsteadOf[f]
	if isHeld || (l.files.isHeld && f != nil && !f.entry.Builtin && !f.IsPython()) {
		return f
	}
	return nil
}

// toStart returns the file that a plugin would start from now.
func (l *launcher[C]) toStart(name string) *File {
	if f := l.held(name); f != nil {
		return f
	}
	return l.Installed(name)
}

// replacedEntry returns the entry of a copy of the held file, if another has been installed in its place.
func (l *launcher[C]) replacedEntry(name string) (e catalog.Entry, isReplaced bool, err error) {
	f := l.held(name)
	if f == nil || f.entry.Python != nil || f.Equal(l.Installed(name)) { // see heldmodules.go for Python
		return e, false, nil
	}

	e = f.entry
	e.Path, err = f.restore(l.copyDir, l.environ)
	if err != nil {
		err = fmt.Errorf("restore the running version of %s plugin %q: %w", e.Kind, name, err)
	}
	return e, true, err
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
