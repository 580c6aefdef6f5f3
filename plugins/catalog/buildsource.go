package catalog

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// sourceFile holds the [BuildSource] of a kept build, next to it.
const sourceFile = "source.json"

// BuildSource is the directory that a plugin was built from. It is zero for any other source.
type BuildSource struct {
	Dir      string `json:"dir"`
	Checksum string `json:"checksum"` // of the module files and Go files in and below it, without tests
}

// ReadBuildSource returns the current state of a directory, or zero if it cannot be read.
func ReadBuildSource(dir string) BuildSource {
	hash := sha256.New()
	files := os.DirFS(dir)
	err := fs.WalkDir(files, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		name := d.Name()
		isIgnored := path != "." && (name[0] == '.' || name[0] == '_' || name == "testdata" || name == "node_modules")
		isCode := name == "go.mod" || name == "go.sum" || (strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go"))
		if d.IsDir() && isIgnored {
			return fs.SkipDir
		}
		if d.IsDir() || isIgnored || !isCode {
			return nil
		}

		content, err := fs.ReadFile(files, path)
		_, _ = fmt.Fprintf(hash, "%q %x\n", path, sha256.Sum256(content))
		return err
	})
	if err != nil {
		return BuildSource{}
	}
	return BuildSource{Dir: dir, Checksum: fmt.Sprintf("sha256:%x", hash.Sum(nil))}
}

// Executable is like Resolve, but does not ask Python, and ignores errors.
func (c *Catalog) Executable(name string) Entry {
	e, _ := c.find(name) // starting the plugin reports it
	return e
}

// ChangedSource returns the directory that a plugin was installed from if its code has changed since, and otherwise "".
func (e Entry) ChangedSource() string {
	if e.Path == "" {
		return ""
	}

	for _, link := range append(lockedBuilds(e.Path), e.Path) { // e may be a kept build itself
		var built BuildSource
		text, err := os.ReadFile(filepath.Join(filepath.Dir(link), sourceFile))
		if err != nil || json.Unmarshal(text, &built) != nil || built.Dir == "" || !isSameFile(link, e.Path) {
			continue
		}

		if now := ReadBuildSource(built.Dir); now != built {
			return now.Dir
		}
	}
	return ""
}
