package uploads

import (
	"bytes"
	"path"
	"slices"
)

// IsArchive reports whether u is a file from which Python imports packages.
func (u *Upload) IsArchive() bool {
	return slices.Contains([]string{".zip", ".egg", ".pyz"}, path.Ext(u.File()))
}

// Replaced returns the Python files that u overwrites on workers with different content. Only the
// latest version of each client counts.
func (c *Catalog) Replaced(u *Upload) (replaced []*Upload) {
	file := u.File()
	if file == "" || u.Go {
		return nil
	}

	seen := map[string]bool{}
	for _, old := range slices.Backward(c.uploads) {
		isSameFile := old.Role == Worker && !old.Go && old.Environment == u.Environment &&
			old.File() == file
		if old == u || !isSameFile || old.disabled() || seen[old.Plugin.Client] {
			continue
		}

		seen[old.Plugin.Client] = true
		if !bytes.Equal(old.content(), u.content()) {
			replaced = append(replaced, old)
		}
	}
	return replaced
}

// content returns the end of a pickled UploadFile, from the name of the attribute that holds the file.
// What precedes it depends on the client's options.
func (u *Upload) content() []byte {
	start := bytes.Index(u.Plugin.Plugin, []byte("\x8c\x04data\x94"))
	return u.Plugin.Plugin[max(start, 0):]
}
