package catalog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// List returns all plugins of the catalog's kind, including unusable ones.
func (c *Catalog) List() []Entry {
	var out []Entry
	for _, n := range c.Builtins {
		out = append(out, Entry{Kind: c.Kind, Name: n, Builtin: true})
	}

	for name, path := range c.Commands {
		out = append(out, c.listed(name, path))
	}

	prefix := pluginhandshake.BinaryPrefix(c.Kind)
	for _, dir := range c.Directories() {
		files, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			out = append(out, Entry{Kind: c.Kind, Name: "?", Path: dir, Problem: err.Error()})
		}

		for _, f := range files {
			path := filepath.Join(dir, f.Name())
			name, ok := strings.CutPrefix(strings.TrimSuffix(f.Name(), ".exe"), prefix)
			switch {
			case !ok || c.Commands[name] != "":
			case pluginhandshake.ValidName(name):
				out = append(out, c.listed(name, path))
			case isExecutable(path):
				out = append(out, Entry{Kind: c.Kind, Name: name, Path: path, Problem: nameProblem(name, c.Kind)})
			}
		}
	}

	slices.SortStableFunc(out, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// Directories returns the plugin directories in search order, without duplicates.
func (c *Catalog) Directories() []string {
	var dirs []string
	for _, dir := range slices.Concat(c.DirGroups...) {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// listed returns the entry for the executable at path, with Problem set if it would not be used.
func (c *Catalog) listed(name, path string) Entry {
	if kept := c.lockedBuild(name, path); kept != path && isSameFile(kept, c.Executable(name).Path) {
		path = kept
	}

	e, err := c.externalEntry(name, path)
	var used Entry
	if err == nil {
		used, err = c.find(name)
	}

	switch {
	case !pluginhandshake.ValidName(name):
		e.Problem = nameProblem(name, c.Kind)
	case err != nil:
		e.Problem = err.Error()
	case !used.Builtin && used.Path != e.Path:
		e.Problem = "not used: " + used.Path + " takes precedence"
		if version := c.Versions[name]; version != "" {
			e.Problem = fmt.Sprintf("not used: the configured version %s is provided by %s", version, used.Path)
		}
	}

	return e
}

// isExecutable reports whether a misnamed file looks like a plugin, as opposed to notes
// or a checksum file.
func isExecutable(path string) bool {
	st, err := os.Stat(path)
	return err == nil && st.Mode().IsRegular() && (st.Mode().Perm()&0o111 != 0 || filepath.Ext(path) == ".exe")
}

const nameRule = "names must be a lowercase letter followed by up to 62 letters, digits and hyphens"

// nameProblem explains why a name is invalid.
func nameProblem(name, kind string) string {
	problem := fmt.Sprintf("invalid name %q: %s", name, nameRule)
	if valid := validNameFor(name); valid != "" {
		problem += "; rename the file to " + pluginhandshake.BinaryName(kind, valid)
	}
	return problem
}

// validNameFor guesses the intended name from an invalid one, such as nice from
// nice-1.0.0. It returns "" if there is none.
func validNameFor(name string) string {
	versionInName := regexp.MustCompile(`[-_. ]?v?\d+(\.\d+)+.*$`)
	extension := regexp.MustCompile(`(~|\.[a-z0-9]+)$`)
	notInNames := regexp.MustCompile(`[^a-z0-9]+`)

	name = strings.ToLower(name)
	name = versionInName.ReplaceAllString(name, "")
	name = extension.ReplaceAllString(name, "")
	name = notInNames.ReplaceAllString(name, "-")
	name = strings.Trim(name, "-")
	if !pluginhandshake.ValidName(name) {
		return ""
	}
	return name
}

// UnknownKinds returns the executables in the plugin directories that are named like
// plugins but have an unknown kind.
func (c *Catalog) UnknownKinds() []Entry {
	kinds := []string{pluginhandshake.KindWorker, pluginhandshake.KindComm, pluginhandshake.KindCluster, pluginhandshake.KindAdmission}
	var out []Entry
	for _, dir := range c.Directories() {
		files, _ := os.ReadDir(dir) // List reports the error
		for _, f := range files {
			path := filepath.Join(dir, f.Name())
			rest, ok := strings.CutPrefix(strings.TrimSuffix(f.Name(), ".exe"), "gdask-plugin-")
			kind, name, hasKind := strings.Cut(rest, "-")
			if !ok || (hasKind && slices.Contains(kinds, kind)) || !isExecutable(path) {
				continue
			}
			if !hasKind {
				kind = "?"
				name = rest
			}

			problem := fmt.Sprintf("unknown plugin kind; valid kinds are %s; rename the file to gdask-plugin-KIND-NAME",
				strings.Join(kinds, ", "))
			out = append(out, Entry{Kind: kind, Name: name, Path: path, Problem: problem})
		}
	}

	return out
}
