package config

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// pathKind says how the paths in a key's value are completed.
type pathKind int

const (
	notPath     pathKind = iota
	workingPath          // see [Key.WorkingPath]
	projectPath          // see [Key.Path]
)

// Path marks a key that holds a path or a list of them. A leading ~ is the home directory. A
// relative path in a file is relative to that file's directory, and otherwise to the working
// directory. The key's variables get absolute paths.
func (k *Key) Path() *Key {
	k.path = projectPath
	return k.Check(RejectUnexpanded)
}

// WorkingPath is like [Key.Path], but leaves a relative path to the process that opens it.
// It is for keys whose released meaning is that; new keys use Path.
func (k *Key) WorkingPath() *Key {
	k.path = workingPath
	return k
}

// RejectUnexpanded is a check for paths that only a shell could expand. They would otherwise name
// a directory such as $HOME.
func RejectUnexpanded(v any) string {
	if slices.ContainsFunc(pathsIn(v), isUnexpanded) {
		return "use the full path, or ~/ if HOME is set, because $NAME and ~USER are not expanded"
	}
	return ""
}

func isUnexpanded(path string) bool {
	return strings.HasPrefix(path, "~") || strings.HasPrefix(path, "$")
}

func pathsIn(parsed any) []string {
	if paths, isList := parsed.([]string); isList {
		return paths
	}
	return []string{parsed.(string)}
}

// completePaths returns v, a layer's value for k, with its paths expanded and resolved. This must
// happen before layers are merged, because each file has its own directory.
func (l *loader) completePaths(top *layer, k *Key, v any) any {
	parsed, err := k.parse(v)
	if err != nil { // reported with the other invalid values
		return v
	}

	base := l.sources.Directory
	if top.source == fromFile && top.file != l.sources.Overrides {
		base = filepath.Dir(top.file)
	}

	paths := slices.Clone(pathsIn(parsed))
	for i, path := range paths {
		path = l.sources.ExpandHome(path)
		if k.path == projectPath && path != "" && !filepath.IsAbs(path) && !isUnexpanded(path) {
			if path, err = filepath.Abs(filepath.Join(base, path)); err != nil {
				top.fail(k.name, ": cannot resolve %s: %v", paths[i], err)
			}
		}
		paths[i] = path
	}

	switch {
	case slices.Equal(paths, pathsIn(parsed)): // stored requests for workers compare the written form
		return v
	case k.isText:
		return paths[0]
	}
	return paths
}

// ExpandHome replaces a leading ~ in path with the user's home directory.
func (s Sources) ExpandHome(path string) string { return fsutil.ExpandHome(path, s.Home) }
