package environment

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"
)

// Spec lists what a client wants to send. The Python package writes it as JSON.
type Spec struct {
	Description
	Layers []LayerSpec `json:"layers"`

	// Variables are the environment variables of tasks. A nil value unsets one.
	Variables map[string]*string `json:"variables,omitempty"`
}

// LayerSpec lists the files of a layer.
type LayerSpec struct {
	Name string `json:"name"`
	Role Role   `json:"role"`

	// Files has the name in the layer and the path on the client for each file. A third element
	// makes the entry a symbolic link to that relative target, and the path is not used.
	Files [][]string `json:"files"`
}

// file is an entry of a LayerSpec, with what the file system says about it.
type file struct {
	name, source, target string
	content              string // if not empty, there is no source

	size       int64
	executable bool
	version    string    // changes with the contents
	changed    time.Time // the last time that it did
}

// stat returns the layer's files, sorted by name.
func (l *LayerSpec) stat() ([]file, error) {
	files := make([]file, len(l.Files))
	for i, entry := range l.Files {
		if len(entry) < 2 || len(entry) > 3 || !isLocalName(entry[0]) {
			return nil, fmt.Errorf("invalid file entry %q: want a relative name and a path", entry)
		}

		f := &files[i]
		f.name, f.source = entry[0], entry[1]
		if len(entry) == 3 && entry[2] != "" {
			f.target = path.Clean(entry[2])
			if err := checkLink(f.name, f.target); err != nil {
				return nil, err
			}
			continue
		}

		info, err := os.Stat(f.source)
		if err != nil {
			return nil, err
		}
		if !info.Mode().IsRegular() {
			return nil, fmt.Errorf("%s is not a regular file", f.source)
		}

		f.size = info.Size()
		f.executable = info.Mode()&0o100 != 0
		f.version, f.changed = versionOf(info)
	}

	slices.SortFunc(files, func(a, b file) int { return strings.Compare(a.name, b.name) })
	files = slices.Compact(files)
	for i := 1; i < len(files); i++ {
		if a, b := files[i-1], files[i]; a.name == b.name {
			return nil, fmt.Errorf("%s and %s have the same name, %s", a.source, b.source, a.name)
		}
	}
	return files, nil
}

func totalSize(files []file) (size int64) {
	for _, f := range files {
		size += f.size
	}
	return size
}

// bucketSize limits the bytes in a code layer that has several files. An edit sends one layer and
// the manifest, which grows with the number of layers. This size balances the two for 50 MB of code.
const bucketSize = 128 << 10

// splitCode divides files into layers such that editing, adding or removing one leaves the other
// layers unchanged. Sources are kept apart from resources, which may not compress.
func splitCode(files []file) [][]file {
	sources, others := partition(files, func(f file) bool { return strings.HasSuffix(f.name, ".py") })
	return append(splitByHash(sources, 0), splitByHash(others, 0)...)
}

// splitByHash halves files by successive bits of their names' hashes, until the parts are small.
func splitByHash(files []file, bit int) [][]file {
	if len(files) == 0 {
		return nil
	}
	if len(files) == 1 || totalSize(files) <= bucketSize {
		return [][]file{files}
	}

	ones, zeros := partition(files, func(f file) bool { return sha256.Sum256([]byte(f.name))[bit/8]>>(bit%8)&1 == 1 })
	return append(splitByHash(zeros, bit+1), splitByHash(ones, bit+1)...)
}

func partition(files []file, test func(file) bool) (yes, no []file) {
	for _, f := range files {
		if test(f) {
			yes = append(yes, f)
		} else {
			no = append(no, f)
		}
	}
	return yes, no
}
