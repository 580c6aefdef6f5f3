package config

import (
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// Sources lists where configuration is read from. With the zero value, all keys keep
// their defaults.
type Sources struct {
	// Env is the environment in os.Environ format. DASK_* and GDASK_* variables are read.
	Env []string

	// DaskDirs lists the directories or files with Dask's configuration; later entries
	// take precedence. SystemDir and UserDir hold gdask's configuration. Missing paths
	// are ignored, and the files in a directory are read in alphabetical order.
	DaskDirs  []string
	SystemDir string
	UserDir   string

	// IgnoredDaskKeys lists keys to ignore in Dask's files and environment variables. See
	// [Loaded.DaskKeysIn].
	IgnoredDaskKeys []string

	// Files lists the files specified by the user, which must exist.
	Files []string

	// defaultFiles replaces the files in SystemDir and UserDir, unless it is nil; set by WithSnapshot.
	defaultFiles []string

	// Overrides is a file that takes precedence over the environment, or "".
	Overrides string

	// KeptKeys have the values that they had in Earlier, whatever the other sources say.
	KeptKeys []string
	Earlier  *Loaded

	// Stored, if not nil, replaces sections of Earlier, and no other source is read. StoredFiles has the contents of the
	// files that its keys name, by key.
	Stored      *Excerpt
	StoredFiles map[string]Value

	// Contents holds, by path, text to use instead of reading one of the Files.
	Contents map[string][]byte

	// Directory replaces the working directory for the paths of secrets, and for those in
	// environment variables and flags.
	Directory string

	// Home is what ~ stands for in paths, or "" if it is unknown.
	Home string

	// Flags holds the command's flags, of which only those that were set are read.
	// FlagKeys maps each flag name to the space-separated keys that it sets. A "!" before
	// a key negates the flag's value.
	Flags    *pflag.FlagSet
	FlagKeys map[string]string
}

// FromEnvironment returns the default sources. HOME, XDG_CONFIG_HOME, DASK_CONFIG and
// DASK_ROOT_CONFIG change their locations, and GDASK_CONFIG adds a file.
func FromEnvironment(environ []string) Sources {
	get := func(name string) string {
		for _, e := range slices.Backward(environ) {
			if v, ok := strings.CutPrefix(e, name+"="); ok {
				return v
			}
		}
		return ""
	}

	s := Sources{Env: environ, SystemDir: "/etc/gdask"}
	root := get("DASK_ROOT_CONFIG")
	if root == "" {
		root = "/etc/dask"
	}
	s.DaskDirs = append(s.DaskDirs, root)

	home := get("HOME")
	if runtime.GOOS == "windows" { // as in os.UserHomeDir and Python
		home = get("USERPROFILE")
	}
	if home != "" {
		s.Home = home
		s.DaskDirs = append(s.DaskDirs, filepath.Join(home, ".config", "dask"))
	}

	if path := get("DASK_CONFIG"); path != "" {
		s.DaskDirs = append(s.DaskDirs, path)
	}

	if xdg := get("XDG_CONFIG_HOME"); xdg != "" {
		s.UserDir = filepath.Join(xdg, "gdask")
	} else if home != "" {
		s.UserDir = filepath.Join(home, ".config", "gdask")
	}

	if file := get("GDASK_CONFIG"); file != "" {
		s = s.WithFiles(file)
	}

	return s
}

// WithFiles returns the sources with more files that the user has named.
func (s Sources) WithFiles(paths ...string) Sources {
	for _, path := range paths {
		s.Files = append(slices.Clip(s.Files), s.ExpandHome(path))
	}
	return s
}

// Beside returns the path of the named file next to the last configuration file, or else in the
// user's directory. It returns "" if there is neither.
func (s Sources) Beside(name string) string {
	switch n := len(s.Files); {
	case n > 0:
		return filepath.Join(filepath.Dir(s.Files[n-1]), name)
	case s.UserDir != "":
		return filepath.Join(s.UserDir, name)
	}
	return ""
}
