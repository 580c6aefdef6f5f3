package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// files returns the named plugin's executables in a place.
func (c *Catalog) files(name string, p DirGroup) []string {
	var files []string
	var seen []os.FileInfo
	for _, dir := range p {
		path := filepath.Join(dir, pluginhandshake.BinaryName(c.Kind, name))
		info, err := os.Stat(path)
		if err != nil {
			continue
		}

		isDuplicate := slices.ContainsFunc(seen, func(other os.FileInfo) bool { return os.SameFile(other, info) })
		if !isDuplicate {
			files = append(files, path)
			seen = append(seen, info)
		}
	}
	return files
}

// choose returns the file to execute for the named plugin, or several files if the choice
// is ambiguous. builtin is true if there is a built-in class to fall back to.
//
// Unsafe files are ignored if there is an alternative. Otherwise, where a plugin
// directory is inside a world-writable one, such as /tmp/plugins next to /tmp/gdask,
// another user could block a plugin by planting a file with its name.
func (c *Catalog) choose(name string, builtin bool) ([]string, error) {
	var places [][]string // usable files, grouped by place
	var unusable, all []string
	for _, p := range c.DirGroups {
		var usable []string
		for _, path := range c.files(name, p) {
			if c.checkFile(name, path) == nil {
				usable = append(usable, path)
			} else {
				unusable = append(unusable, path)
			}
		}

		if len(usable) > 0 {
			places = append(places, usable)
			all = append(all, usable...)
		}
	}

	switch {
	case len(all) == 0 && len(unusable) > 0 && !builtin:
		return unusable[:1], nil // let the caller report what is wrong with it
	case len(all) == 0:
		return nil, nil
	case len(all) > 1 && c.Versions[name] != "":
		return c.chooseVersion(name, places)
	}

	return places[0], nil
}

// Skipped returns a warning for each unusable build that would have taken precedence over the one
// that [Catalog.Resolve] chooses, and for each of the user's directories that cannot be searched for it.
func (c *Catalog) Skipped(name string) (warnings []error) {
	used, err := c.find(name)
	if err != nil || c.Commands[name] != "" {
		return nil
	}

	warn := func(reason error) {
		warnings = append(warnings,
			fmt.Errorf("%s plugin %q: using %s, because %w", c.Kind, name, cmp.Or(used.Path, "the built-in one"), reason))
	}

	for i, group := range c.DirGroups {
		hasUsed := false
		for _, dir := range group {
			path := filepath.Join(dir, pluginhandshake.BinaryName(c.Kind, name))
			if _, err := os.Stat(dir + "/."); err != nil && i == 0 && !used.Builtin {
				warn(fmt.Errorf("plugin directory %s cannot be searched: %w", dir, errors.Unwrap(err)))
			}
			if _, err := os.Lstat(path); err != nil {
				continue
			}

			if err := c.checkFile(name, path); err != nil {
				warn(fmt.Errorf("another build is unusable: %w", err))
			}
			resolved, _ := filepath.EvalSymlinks(path) // checkFile reports a broken link
			hasUsed = hasUsed || (!used.Builtin && resolved == used.Path)
		}

		if hasUsed {
			break
		}
	}
	return warnings
}

// chooseVersion returns the files that match the configured version, from the first place
// that has any.
func (c *Catalog) chooseVersion(name string, places [][]string) ([]string, error) {
	var others []string
	for _, files := range places {
		var matching []string
		for _, path := range files {
			version, err := c.VersionOf(name, path)
			switch {
			case err != nil:
				others = append(others, fmt.Sprintf("%s (failed to start: %v)", path, err))
			case HasVersion(version, c.Versions[name]):
				matching = append(matching, path)
			default:
				others = append(others, fmt.Sprintf("%s (version %s)", path, version))
			}
		}

		if len(matching) > 0 {
			return matching, nil
		}
	}

	return nil, fmt.Errorf("%s plugin %q: version %s is required, but found only %s; "+
		"install that version or change plugins.%s.%s.version",
		c.Kind, name, c.Versions[name], strings.Join(others, " and "), c.Kind, name)
}

// HasVersion reports whether version equals want or extends it. For example, 1.2 matches
// 1.2.0 and 1.2.7.
func HasVersion(version, want string) bool {
	return want == "" || version == want || strings.HasPrefix(version, want+".")
}
