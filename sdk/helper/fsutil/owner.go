package fsutil

import (
	"io/fs"
	"os"
	"path/filepath"
)

// IsOwned reports whether the file at path belongs to the current user. Some volumes, such as EFS
// access points, force one owner on all files, so the owner that the user's new files get counts too.
func IsOwned(path string, info fs.FileInfo) bool {
	owner := OwnerUID(info)
	if owner == os.Getuid() {
		return true
	}

	// In a shared directory such as /tmp, another user could mount their own volume at path.
	parent, err := os.Stat(filepath.Dir(path))
	if err != nil || !info.IsDir() || parent.Mode()&fs.ModeSticky != 0 {
		path = filepath.Dir(path)
	}

	probe, err := os.CreateTemp(path, ".owner-")
	if err != nil {
		return false
	}

	created, err := probe.Stat()
	_ = probe.Close()
	_ = os.Remove(probe.Name())
	return err == nil && OwnerUID(created) == owner
}
