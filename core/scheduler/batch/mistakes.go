package batch

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// likelyMistakes returns warnings about a new batch.
func (m *Machine) likelyMistakes(r *SubmitRequest) (notes []string) {
	for _, name := range r.After {
		p := m.byName[name]
		if p == nil || p.Identity["directory"] == r.Identity["directory"] {
			continue
		}
		if p.Directory == "" || AreUnrelated(p.Directory, r.Directory) {
			notes = append(notes, fmt.Sprintf("--after %s refers to batch %d, which was submitted in %s",
				name, p.Number, cmp.Or(p.Directory, "another directory")))
		}
	}

	b := m.batches[m.unnamed[r.Identity["command"]]]
	if b != nil && !b.settled && maps.Equal(b.Identity, r.Identity) && sameItems(b.Items, r.Items) {
		notes = append(notes, fmt.Sprintf("%s is identical and still running, so its items run twice; "+
			"to stop it, run `gdask cancel %d`; a batch with a --name is resumed instead", b.title(), b.Number))
	}
	return notes
}

// AreUnrelated reports whether two directories are known, and neither contains the other.
func AreUnrelated(a, b string) bool {
	const separator = string(filepath.Separator)
	return a != "" && b != "" && !strings.HasPrefix(a+separator, b+separator) && !strings.HasPrefix(b, a+separator)
}

// otherPaths returns the search paths that differ between two environments. Activating a virtual
// environment or loading a module changes them.
func otherPaths(a, b []byte) (names []string) {
	for _, name := range []string{"PATH", "PYTHONPATH", "LD_LIBRARY_PATH", "R_LIBS", "PERL5LIB", "CLASSPATH"} {
		if !bytes.Equal(variable(a, name), variable(b, name)) {
			names = append(names, name)
		}
	}
	return names
}

func variable(environment []byte, name string) []byte {
	_, rest, _ := bytes.Cut(slices.Concat([]byte{0}, environment), []byte("\x00"+name+"="))
	value, _, _ := bytes.Cut(rest, []byte{0})
	return value
}
