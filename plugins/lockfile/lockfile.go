// Package lockfile reads and writes plugins.lock, which pins the plugins used by a
// configuration: their versions, sources and checksums.
package lockfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// Name is the lock file's name.
const Name = "plugins.lock"

// Format is the newest file format version that this package supports. Adding fields does
// not require a new version.
const Format = 1

// File is the content of a lock file.
type File struct {
	Format  int               `yaml:"format"`
	Plugins map[string]Plugin `yaml:"plugins"` // by kind and name; see Key
}

// Plugin is a lock file entry.
type Plugin struct {
	Version string            `yaml:"version,omitempty"` // as reported by the plugin
	Files   map[string]Binary `yaml:"files"`             // by OS and architecture; see Platform
}

// Binary describes a plugin's executable for one platform.
type Binary struct {
	Checksum string `yaml:"checksum"`          // "sha256:" followed by 64 hexadecimal digits
	Source   Source `yaml:"source"`            // earlier releases wrote URLs with their queries
	Omitted  string `yaml:"omitted,omitempty"` // what was removed from a URL; see Source.Public

	// Set only for executables built from source.
	ModuleChecksum string `yaml:"module-checksum,omitempty"` // module hash as in go.sum; "" for a directory
	Go             string `yaml:"go,omitempty"`              // Go version used for the build
	GoExperiment   string `yaml:"go-experiment,omitempty"`   // GOEXPERIMENT of the build
}

// Key returns a plugin's key in a lock file, such as worker/mine.
func Key(kind, name string) string { return kind + "/" + name }

// Platform returns this program's OS and architecture, such as linux/amd64.
func Platform() string { return runtime.GOOS + "/" + runtime.GOARCH }

// BuildPath returns where a plugin directory keeps a plugin's build for another platform.
func BuildPath(dir, platform, kind, name string) string {
	return filepath.Join(dir, strings.ReplaceAll(platform, "/", "_"), pluginhandshake.BinaryName(kind, name))
}

// Read reads the lock file at path. A missing file is treated as empty.
func Read(path string) (*File, error) {
	f := &File{Format: Format, Plugins: map[string]Plugin{}}
	if path == "" {
		return f, nil
	}

	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading plugin lock file: %w", err)
	}
	defer func() { _ = file.Close() }()

	text, err := io.ReadAll(io.LimitReader(file, maxSize+1))
	if err != nil {
		return nil, fmt.Errorf("reading plugin lock file: %w", err)
	}

	f, err = parse(text)
	if _, newer := errors.AsType[newerFormat](err); newer {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid lock file %s: %w; fix it, or delete it and reinstall the plugins", path, err)
	}
	return f, nil
}

// Keys returns the keys of all plugins, sorted.
func (f *File) Keys() []string { return slices.Sorted(maps.Keys(f.Plugins)) }

// Checksum returns a plugin's expected checksum for this platform, or "" if the lock file
// has none.
func (f *File) Checksum(kind, name string) string {
	return f.Plugins[Key(kind, name)].Files[Platform()].Checksum
}

// Set records a plugin's executable for this platform. Entries for other platforms are
// kept if they have the same version.
func (f *File) Set(key, version string, b Binary) {
	files := map[string]Binary{}
	if p := f.Plugins[key]; p.Version == version && p.Files != nil {
		files = maps.Clone(p.Files)
	}

	maps.DeleteFunc(files, func(_ string, other Binary) bool { // a different module may report the same version
		return other.ModuleChecksum != "" && b.ModuleChecksum != "" && other.ModuleChecksum != b.ModuleChecksum
	})

	files[Platform()] = b
	f.Plugins[key] = Plugin{Version: version, Files: files}
}

// comment is the file's header.
const comment = "# Pins the plugins used by the configuration next to this file. " +
	"Keep it under version control, and change it only with\n" +
	"# `gdask plugin install` and `gdask plugin remove`.\n"

// Write replaces the file at path, or removes it if there are no plugins. It calls place
// just before the final step, when little else can fail. If place returns an error, the
// old file is left unchanged.
func (f *File) Write(path string, place func() error) error {
	if resolved, err := filepath.EvalSymlinks(path); err == nil { // preserve a symlink
		path = resolved
	}

	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("writing plugin lock file: %w", err)
	}

	text := bytes.NewBufferString(comment)
	encoder := yaml.NewEncoder(text)
	encoder.SetIndent(2)
	encodeErr := encoder.Encode(f)
	closeErr := encoder.Close()
	if err := errors.Join(encodeErr, closeErr); err != nil {
		return err
	}

	var placeErr error
	options := fsutil.WriteOptions{Mode: 0o644}
	if place != nil {
		options.BeforeCommit = func() error {
			placeErr = place()
			return placeErr
		}
	}

	err := fsutil.WriteAtomic(path, options, fsutil.Content(text.Bytes()))
	if placeErr != nil { // it is about the plugin's file, not the lock file
		return placeErr
	}
	if err != nil {
		return fmt.Errorf("writing plugin lock file: %w", err)
	}

	if len(f.Plugins) == 0 {
		return os.Remove(path)
	}
	return nil
}
