package plugins

import (
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/gdask/gdask/plugins/catalog"
)

// classFiles are the modules of a Python class, by name.
type classFiles struct {
	imported map[string]classModule // with the class itself

	mu      sync.Mutex
	learned map[string]classModule // those that its setup imports, which only a worker can tell; see LearnModule
	edited  *File                  // caches the result of latestClass
}

// A classModule is a module at the path where a class has found it.
type classModule struct {
	path string
	file *File // nil if there is none any longer
}

func readModule(path string) classModule {
	f, _ := readUpTo(catalog.Entry{Path: path}, math.MaxInt64)
	return classModule{path: path, file: f}
}

func (m classModule) isMissing() bool {
	_, err := os.Stat(m.path)
	return err != nil
}

func (m classModule) isUnmodified() bool {
	if m.file == nil {
		return m.isMissing()
	}
	return m.file.isAt(m.path)
}

// modules returns all modules of a Python class by name.
func (f *File) modules() map[string]classModule {
	if f == nil || f.class == nil {
		return nil
	}

	f.class.mu.Lock()
	defer f.class.mu.Unlock()

	all := maps.Clone(f.class.imported)
	maps.Copy(all, f.class.learned)
	return all
}

// mayBeTemporary reports whether a module may be one that the setup has generated, so that its removal is no edit.
func (f *File) mayBeTemporary(name, path string) bool {
	if _, isImported := f.class.imported[name]; isImported {
		return false
	}

	for other, module := range f.class.imported {
		if importRoot(other, module.path) == importRoot(name, path) {
			return false
		}
	}
	return true
}

// importRoot returns the entry of sys.path in which a module was found.
func importRoot(name, path string) string {
	path = strings.TrimSuffix(path, "/__init__.py")
	for range strings.SplitSeq(name, ".") {
		path = filepath.Dir(path)
	}
	return path
}

// LearnModule adds the module at path to a Python class, unless it has one of that name or there is no such file.
// A checksum other than "" must match.
func LearnModule(class *File, name, path, checksum string) {
	if !class.IsPython() || class.Module(name) != nil {
		return
	}

	if module := readModule(path); module.file != nil && (checksum == "" || checksum == module.file.Checksum()) {
		class.learn(name, module)
	}
}

func (f *File) learn(name string, module classModule) {
	f.class.mu.Lock()
	defer f.class.mu.Unlock()

	if _, isImported := f.class.imported[name]; !isImported {
		f.class.learned[name] = module
		f.class.edited = nil
	}
}

// InheritModules lets a later reading of a Python class have the modules that workers have reported for an earlier one.
func InheritModules(later, earlier *File) {
	if !earlier.IsPython() || !later.IsPython() {
		return
	}

	for name, was := range earlier.modules() {
		if _, isImported := earlier.class.imported[name]; isImported || later.Module(name) != nil {
			continue
		}
		if module := readModule(was.path); module.file != nil || !earlier.mayBeTemporary(name, was.path) {
			later.learn(name, module)
		}
	}
}

// withModules reads the modules that a Python class imports.
func (f *File) withModules() *File {
	f.class = &classFiles{imported: map[string]classModule{}, learned: map[string]classModule{}}
	for name, path := range f.entry.Python.Modules {
		f.class.imported[name] = readModule(path)
	}
	return f
}

// latestClass returns a Python class as its files are now. It reads them only once after each edit.
func (f *File) latestClass() *File {
	if f.isUnmodified() {
		return f
	}

	f.class.mu.Lock()
	edited := f.class.edited
	f.class.mu.Unlock()
	if edited != nil && edited.isUnmodified() {
		return edited
	}

	edited, err := openFile(f.entry)
	if err != nil { // Python may find it in another place, so this is an edit like any other
		edited = (&File{entry: f.entry, content: strings.NewReader(""), isGone: true}).withModules()
	}
	InheritModules(edited, f)

	f.class.mu.Lock()
	defer f.class.mu.Unlock()
	f.class.edited = edited
	return edited
}
