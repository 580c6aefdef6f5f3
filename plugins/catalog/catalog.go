// Package catalog finds plugins by kind and name. A plugin is either a built-in class or
// an executable named gdask-plugin-<kind>-<name> in a plugin directory, and a worker class
// can also be a Python class. The current directory and PATH are never searched for
// executables.
package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// Entry describes a discovered plugin.
type Entry struct {
	Kind, Name string
	Builtin    bool
	Path       string // executable path with symlinks resolved; "" for a built-in class
	Problem    string // why the plugin is unusable; "" if it is usable

	// Python is set for a worker class from a Python package or module. Builtin is then set
	// too, because this program runs its workers.
	Python *PythonClass
}

// Catalog finds the plugins of one kind. It caches nothing: each call rescans the plugin
// directories.
type Catalog struct {
	// Kind is the plugin kind, such as worker.
	Kind string

	// Builtins lists the names of the built-in classes.
	Builtins []string

	// Commands maps plugin names to explicitly configured executables.
	Commands map[string]string

	// Override is the set of plugins that may replace a built-in class of the same name.
	Override map[string]bool

	// LastResort names a built-in class that also gives way to a locked plugin and to a Python class.
	LastResort string

	// HasChecksum is the set of plugins with a configured checksum.
	HasChecksum map[string]bool

	// LockedChecksum, if non-nil, returns the checksum that the lock file has for a plugin now, or "".
	LockedChecksum func(name string) string

	// NotInstalled maps each plugin in the lock file to the hint shown if its executable
	// is missing.
	NotInstalled map[string]string

	// InstallHint, if not empty, ends the error for any other missing plugin.
	InstallHint string

	// DirGroups lists the plugin directories. A plugin in an earlier group shadows plugins
	// of the same name in later ones.
	DirGroups []DirGroup

	// Versions maps plugin names to configured versions, which select among multiple
	// files with the same name.
	Versions map[string]string

	// VersionOf returns the version of the named plugin's executable at path. It is
	// required if Versions is set.
	VersionOf func(name, path string) (string, error)

	// FindInPython, if non-nil, looks up dotted names and names that are otherwise unknown.
	// For an unknown name, it returns a *NotInPythonError, or the built-in class for LastResort.
	FindInPython func(name string) (Entry, error)
}

// A DirGroup is a group of plugin directories with equal precedence. Two files with the same
// name in one place are an error.
type DirGroup []string

// Resolve finds the named plugin, trying the configured executable, the plugin
// directories and the built-in classes. It returns an error if a file has the name of a
// built-in class and Override does not allow it, or if two directories in one place
// contain the plugin.
func (c *Catalog) Resolve(name string) (Entry, error) {
	if c.FindInPython != nil && IsDotted(name) {
		return c.FindInPython(name)
	}
	if !pluginhandshake.ValidName(name) {
		return Entry{}, c.invalidName(name)
	}

	e, err := c.find(name)
	if e.Builtin && name == c.LastResort {
		return c.resolveLastResort(e)
	}
	if !errors.Is(err, ErrNotFound) {
		return e, err
	}

	if c.FindInPython == nil || c.NotInstalled[name] != "" { // a package must not stand in for a locked executable
		return Entry{}, c.notFound(name, &NotInPythonError{})
	}

	e, err = c.FindInPython(name)
	if inPython, ok := errors.AsType[*NotInPythonError](err); ok {
		err = c.notFound(name, inPython)
	}
	return e, err
}

// resolveLastResort returns builtin, unless the user has another class of its name.
func (c *Catalog) resolveLastResort(builtin Entry) (Entry, error) {
	if c.NotInstalled[builtin.Name] != "" {
		return Entry{}, c.notFound(builtin.Name, &NotInPythonError{})
	}
	if c.FindInPython == nil {
		return builtin, nil
	}
	return c.FindInPython(builtin.Name)
}

// ErrNotFound is returned for an unknown plugin name. Resolve adds the known names to the
// message; find cannot, because listing them calls find.
var ErrNotFound = errors.New("not found")

// find implements Resolve for a valid name.
func (c *Catalog) find(name string) (Entry, error) {
	builtin := slices.Contains(c.Builtins, name)
	if cmd := c.Commands[name]; cmd != "" {
		if builtin && !c.Override[name] {
			return Entry{}, fmt.Errorf("%s plugin %q: %s would replace the built-in plugin of the same name; "+
				"set plugins.%s.%s.override: true to allow this",
				c.Kind, name, cmd, c.Kind, name)
		}
		return c.externalEntry(name, cmd)
	}

	files, err := c.choose(name, builtin && !c.Override[name])
	switch {
	case err != nil:
		return Entry{}, err
	case len(files) > 1:
		return Entry{}, fmt.Errorf("%s plugin %q is ambiguous: found both %s and %s; "+
			"remove one, set plugins.%s.%s.cmd, or select a directory with --plugin-dir",
			c.Kind, name, files[0], files[1], c.Kind, name)
	case len(files) == 1 && builtin && !c.Override[name]:
		return Entry{}, fmt.Errorf("%s plugin %q: %s would replace the built-in plugin of the same name; "+
			"rename it or set plugins.%s.%s.override: true",
			c.Kind, name, files[0], c.Kind, name)
	case len(files) == 1:
		return c.externalEntry(name, c.lockedBuild(name, files[0]))
	case builtin:
		return Entry{Kind: c.Kind, Name: name, Builtin: true}, nil
	}

	return Entry{}, ErrNotFound
}

// externalEntry returns the entry for the executable at path, or an error if it is unsafe
// or impossible to execute.
func (c *Catalog) externalEntry(name, path string) (Entry, error) {
	e := Entry{Kind: c.Kind, Name: name, Path: path}
	if !filepath.IsAbs(path) {
		return e, fmt.Errorf("%s plugin %q: command %q is not an absolute path", c.Kind, name, path)
	}

	resolved, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return e, fmt.Errorf("%s plugin %q: %s does not exist; build the plugin there or fix the path",
			c.Kind, name, path)
	}
	if err != nil {
		return e, fmt.Errorf("%s plugin %q: %s: %w", c.Kind, name, path, err)
	}
	e.Path = resolved

	if err := c.checkFile(name, path); err != nil {
		return e, fmt.Errorf("%s plugin %q: %w", c.Kind, name, err)
	}
	return e, nil
}

func (c *Catalog) invalidName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("%s plugin name is empty; available plugins: %s", c.Kind, c.listAvailable())
	case strings.Contains(name, "/"):
		return fmt.Errorf("%s plugin %q: expected a name, not a path; available plugins: %s; "+
			"external plugins are executables named %s<name>",
			c.Kind, name, c.listAvailable(), pluginhandshake.BinaryPrefix(c.Kind))
	case strings.Contains(name, ".") && c.FindInPython == nil:
		return fmt.Errorf("%s plugin %q: Python import paths are not supported; available plugins: %s; "+
			"external plugins are executables named %s<name>",
			c.Kind, name, c.listAvailable(), pluginhandshake.BinaryPrefix(c.Kind))
	}
	return fmt.Errorf("%s plugin %q: %s%s", c.Kind, name, nameRule, c.hint(name, nil))
}

// localManager is the default cluster manager. It is selected like a plugin, but is part of package cluster.
const localManager = "local"

func (c *Catalog) notFound(name string, inPython *NotInPythonError) error {
	for _, e := range c.List() {
		if !e.Builtin && e.Name != name && c.Commands[e.Name] == "" && validNameFor(e.Name) == name {
			return &notFoundError{fmt.Sprintf("no %s plugin %q: %s is misnamed; %s", c.Kind, name, e.Path, e.Problem)}
		}
	}

	if advice := c.NotInstalled[name]; advice != "" {
		return &notFoundError{fmt.Sprintf("%s plugin %q is not installed, but %s", c.Kind, name, advice)}
	}

	others := inPython.Names
	if c.Kind == pluginhandshake.KindCluster && name != localManager {
		others = []string{localManager}
	}

	known := "; available"
	hint := c.hint(name, others)
	if hint != "" { // the hint ends with a question mark
		known = " Available"
	}

	available := cmp.Or(c.listAvailable(others...), "none")
	searched := strings.Join(slices.Concat(c.DirGroups...), ", ")
	if inPython.Searched != "" {
		searched += "; " + inPython.Searched
	}
	if c.InstallHint != "" {
		searched += "; " + c.InstallHint
	}

	return &notFoundError{fmt.Sprintf("no %s plugin %q%s%s plugins: %s; searched for %s in %s",
		c.Kind, name, hint, known, available, pluginhandshake.BinaryName(c.Kind, name), searched)}
}

// notFoundError wraps ErrNotFound with a message that lists the known names.
type notFoundError struct{ text string }

func (e *notFoundError) Error() string { return e.text }
func (e *notFoundError) Unwrap() error { return ErrNotFound }

func (c *Catalog) hint(name string, others []string) string {
	names := slices.Clone(others)
	for _, e := range c.List() {
		if pluginhandshake.ValidName(e.Name) {
			names = append(names, e.Name)
		}
	}

	if near := textutil.Closest(name, names); near != "" {
		return fmt.Sprintf(", did you mean %q?", near)
	}
	return ""
}

func (c *Catalog) listAvailable(others ...string) string {
	names := slices.Clone(others)
	for _, e := range c.List() {
		if e.Problem == "" {
			names = append(names, e.Name)
		}
	}

	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}
