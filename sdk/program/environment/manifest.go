package environment

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/gdask/gdask/sdk/program"
)

// Version is the newest manifest format. Fields that readers may ignore can be added without a new
// version. Version 2 adds a working directory and variables, and is written only if one is used.
const Version = 2

// MaxManifestSize is the size limit of a manifest, in bytes.
const MaxManifestSize = 4 << 20

// A Role says what a layer contains.
type Role string

// The roles of layers.
const (
	Code        Role = "code"
	Package     Role = "package"
	Interpreter Role = "interpreter"
)

// Description is what a [Spec] passes on to its [Manifest].
type Description struct {
	Send   string          `json:"send"`   // "code" or "environment"
	Name   string          `json:"name"`   // the project's name, for display
	Python json.RawMessage `json:"python"` // an object; package interpreter defines its fields
	Path   []string        `json:"path"`   // entries for sys.path, relative to the code directory

	// Directory is the working directory of tasks, relative to the code directory. If it is empty, they have the worker's.
	Directory string `json:"directory,omitempty"`
}

// PythonVersion returns the client's major and minor Python version, such as "3.13".
func (d *Description) PythonVersion() string {
	var python struct {
		Version string `json:"version"`
	}
	_ = json.Unmarshal(d.Python, &python) // check rejects a manifest without a version
	return python.Version
}

// Manifest describes an environment. It has no times and none of the client's paths, so the same
// contents have the same ID.
type Manifest struct {
	Version int `json:"version"`
	Description
	Variables []string `json:"variables,omitempty"` // the names in [VariablesFile]
	Layers    []Layer  `json:"layers"`
}

// Layer describes an archive. If several layers have a file of the same name, the last one wins.
type Layer struct {
	Name     string `json:"name"` // for display
	Role     Role   `json:"role"`
	ID       string `json:"id"`
	Size     int64  `json:"size"`     // bytes in the archive
	Unpacked int64  `json:"unpacked"` // bytes in its files
	Files    int    `json:"files"`    // number of files and symbolic links
}

// ReadManifest decodes and validates a manifest.
func ReadManifest(r io.Reader) (*Manifest, error) {
	text, err := io.ReadAll(io.LimitReader(r, MaxManifestSize))
	if err != nil {
		return nil, err
	}

	// A newer version is reported even if its fields have other types.
	m := new(Manifest)
	err = json.Unmarshal(text, m)
	if m.Version > Version {
		return nil, fmt.Errorf("the environment has format version %d, but this gdask reads only up to version %d; "+
			"upgrade gdask on the cluster", m.Version, Version)
	}
	if err == nil {
		err = m.check()
	}
	if err != nil {
		return nil, fmt.Errorf("invalid environment manifest: %w", err)
	}
	return m, nil
}

const (
	// maxUnpacked keeps sums of sizes from overflowing.
	maxUnpacked = 1 << 40

	// maxFiles limits the files in all layers. Empty files take inodes, but no room in the store.
	maxFiles = 10_000_000
)

func (m *Manifest) check() error {
	if m.Version < 1 || m.PythonVersion() == "" {
		return errors.New("it lacks the format version or the Python version")
	}

	for _, entry := range m.Path {
		if !filepath.IsLocal(filepath.Clean(entry)) {
			return fmt.Errorf("path entry %q is outside the code directory", entry)
		}
	}

	if m.Directory != "" && !filepath.IsLocal(m.Directory) {
		return fmt.Errorf("the working directory %q is outside the code directory", m.Directory)
	}

	files := 0
	for _, l := range m.Layers {
		if !slices.Contains([]Role{Code, Package, Interpreter}, l.Role) {
			return fmt.Errorf("layer %q has the unknown role %q", l.Name, l.Role)
		}
		if !program.ValidID(l.ID) || l.Size <= 0 || l.Unpacked < 0 || max(l.Size, l.Unpacked) > maxUnpacked {
			return fmt.Errorf("layer %q has an invalid ID or size", l.Name)
		}

		if l.Files < 0 || l.Files > maxFiles-files {
			return fmt.Errorf("layer %q has %d files after %d in earlier layers, and the limit is %d in total; "+
				"send fewer files, or install them on the workers", l.Name, l.Files, files, maxFiles)
		}
		files += l.Files
	}
	return nil
}

// LayersOf returns the layers that have one of the roles.
func (m *Manifest) LayersOf(roles ...Role) []Layer {
	return slices.DeleteFunc(slices.Clone(m.Layers), func(l Layer) bool { return !slices.Contains(roles, l.Role) })
}

// isLocalName reports whether name is a clean, slash-separated path below a directory.
func isLocalName(name string) bool {
	return name != "." && fs.ValidPath(name) && filepath.IsLocal(name)
}
