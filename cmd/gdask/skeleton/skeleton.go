// Package skeleton generates Go modules and Python packages for new plugins.
package skeleton

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// templates holds the files for each plugin kind, and for a worker class in Python. The
// placeholders NAME, COMMANDS, PACKAGE and CLASS are substituted, also in file names.
//
//go:embed all:templates
var templates embed.FS

// flags maps each plugin kind to the gdask flag that selects a plugin of that kind.
var flags = map[string]string{
	pluginhandshake.KindWorker:    "worker-class",
	pluginhandshake.KindComm:      "protocol",
	pluginhandshake.KindCluster:   "cluster",
	pluginhandshake.KindAdmission: "admission",
}

// HasKind reports whether there is a skeleton for the plugin kind.
func HasKind(kind string) bool { return flags[kind] != "" }

// Flag returns the gdask flag that selects a plugin, such as --worker-class=mine.
func Flag(kind, name string) string { return "--" + flags[kind] + "=" + name }

// Module describes the module of a new plugin.
type Module struct {
	Kind, Name string // plugin kind and name
	Dir        string // output directory
	Path       string // module path
	Replace    string // gdask checkout to build against; empty to use a release
	Python     bool   // write a Python package instead; only for worker classes
}

// Write writes the module's files. It writes nothing if any of them already exists.
func (m *Module) Write() error {
	files, err := m.files()
	if err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(files)) {
		path := filepath.Join(m.Dir, name)
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return errors.Join(fmt.Errorf("%s already exists; remove it or choose another --dir", path), err)
		}
	}

	for name, text := range files {
		path := filepath.Join(m.Dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}

		w, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err != nil {
			return err
		}

		_, err = w.WriteString(text)
		if err := errors.Join(err, w.Close()); err != nil {
			return err
		}
	}

	return nil
}

// files returns the contents of all files by name.
func (m *Module) files() (map[string]string, error) {
	dir := "templates/python"
	files := map[string]string{}
	if !m.Python {
		dir = "templates/" + m.Kind
		files["go.mod"] = "module " + m.Path + "\n\ngo " + goVersion + "\n"
	}

	pythonPackage := strings.ReplaceAll(pluginhandshake.BinaryPrefix(m.Kind)+m.Name, "-", "_")
	fill := strings.NewReplacer("NAME", m.Name, "COMMANDS", Indent(m.Commands()),
		"PACKAGE", pythonPackage, "CLASS", m.pythonClass())
	err := fs.WalkDir(templates, dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := templates.ReadFile(path)
		name := strings.TrimSuffix(path[len(dir)+1:], ".tmpl")
		files[fill.Replace(name)] = fill.Replace(string(text))
		return err
	})
	if err != nil {
		return nil, err
	}

	if m.Replace != "" {
		module, err := m.moduleFiles()
		if err != nil {
			return nil, err
		}
		maps.Copy(files, module)
	}

	return files, nil
}

// pythonClass returns the name of a Python class, such as MyCacheWorker for my-cache. The
// suffix keeps it from being a keyword, such as None.
func (m *Module) pythonClass() string {
	var b strings.Builder
	for word := range strings.FieldsFuncSeq(m.Name, func(r rune) bool { return r == '-' }) {
		b.WriteString(strings.ToUpper(word[:1]) + word[1:])
	}
	return b.String() + "Worker"
}

// Commands returns the commands that the user should run next.
func (m *Module) Commands() string {
	var b strings.Builder
	fmt.Fprintf(&b, "cd %s\n", shellquote.Argument(m.Dir))

	if m.Python {
		b.WriteString("pip install -e '.[test]'                 # once, in the environment that has gdask\n")
		b.WriteString("pytest\ngdask plugin test " + m.Name + "\n")
		return b.String() + "gdask " + Flag(m.Kind, m.Name)
	}

	if m.Replace == "" {
		b.WriteString("go mod tidy                              # once, to add gdask to go.mod and go.sum\n")
	}

	b.WriteString("gdask plugin install .                   # build and install; repeat after each change\n")
	b.WriteString("gdask " + Flag(m.Kind, m.Name))
	return b.String()
}

// Indent indents each line of text.
func Indent(text string) string { return "    " + strings.ReplaceAll(text, "\n", "\n    ") }

// IsCheckout reports whether dir is a gdask checkout.
func IsCheckout(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "examples", "worker-minimal", "go.mod"))
	return dir != "" && err == nil
}

// moduleFiles returns go.mod and go.sum for building against a gdask checkout. They are
// copied from the checkout's minimal plugin, which has the same dependencies, so that the
// module builds offline.
func (m *Module) moduleFiles() (map[string]string, error) {
	root, err := filepath.Abs(m.Replace)
	if err != nil {
		return nil, err
	}

	example := filepath.Join(root, "examples", "worker-minimal")
	mod, err := os.ReadFile(filepath.Join(example, "go.mod"))
	sum, sumErr := os.ReadFile(filepath.Join(example, "go.sum"))
	if err = cmp.Or(err, sumErr); err != nil {
		return nil, fmt.Errorf("--replace %s is not a gdask checkout: %w", m.Replace, err)
	}

	lines := strings.Split(string(mod), "\n")
	for i, line := range lines {
		switch {
		case strings.HasPrefix(line, "module "):
			lines[i] = "module " + m.Path
		case strings.HasPrefix(line, "replace "):
			lines[i] = "replace github.com/gdask/gdask => " + Quoted(root)
		}
	}

	return map[string]string{"go.mod": strings.Join(lines, "\n"), "go.sum": string(sum)}, nil
}

// Quoted quotes a path for go.mod, if necessary.
func Quoted(path string) string {
	if strings.ContainsAny(path, " \t'\"`(),") {
		return strconv.Quote(path)
	}
	return path
}

// goVersion is the Go version for new modules: the oldest that the SDK supports.
const goVersion = "1.27.0"
