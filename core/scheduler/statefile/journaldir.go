package statefile

import (
	"net/url"
	"os"
	"path/filepath"
)

// JournalDirectory returns the directory of the journal for a scheduler with the given
// addresses: the first one that exists, or else the one for the first address.
func JournalDirectory(base string, addresses ...string) (string, error) {
	directory, err := Directory(base)
	if err != nil {
		return "", err
	}

	// Hosts often share a home directory and use the same port. A directory that the user
	// chose, in contrast, may be a volume that moves from host to host.
	prefix := ""
	if host, err := os.Hostname(); base == "" && err == nil {
		prefix = host + "+"
	}

	paths := make([]string, len(addresses))
	for i, a := range addresses {
		paths[i] = filepath.Join(directory, url.PathEscape(prefix+a)+".journal")
		if _, err := os.Lstat(paths[i]); err == nil {
			return paths[i], nil
		}
	}
	return paths[0], nil
}
