package journal

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/process"
)

// CheckPrivate returns an error if another user could have written to a file or directory.
// The group is trusted, because Kubernetes gives it access whenever it mounts a volume.
func CheckPrivate(path string, info fs.FileInfo, want fs.FileMode) error {
	var problem string
	switch owner := process.OwnerUID(info); {
	case info.Mode().Type() == fs.ModeSymlink:
		problem = "is a symbolic link"
	case info.Mode().Type() != want:
		problem = fmt.Sprintf("has the wrong file type (%s)", info.Mode())
	case owner < 0:
		return nil
	case !fsutil.IsOwned(path, info):
		problem = fmt.Sprintf("is owned by another user (uid %d)", owner)
	case info.Mode().Perm()&0o002 != 0:
		problem = fmt.Sprintf("is writable by all users (mode %04o)", info.Mode().Perm())
	default:
		return nil
	}

	return fmt.Errorf("%s %s, and the journal holds code that workers run; if you trust its content, "+
		"make it private (chown, chmod go-rwx), or else move it aside to start without it", path, problem)
}

// ownDirectories returns a journal's directory and its parent, as far as they exist. It
// leaves out a parent like /tmp, in which users cannot replace each other's entries.
func ownDirectories(path string) (paths []string, infos []fs.FileInfo) {
	for _, p := range []string{filepath.Dir(path), path} {
		if info, err := os.Lstat(p); err == nil && (p == path || info.Mode()&fs.ModeSticky == 0) {
			paths = append(paths, p)
			infos = append(infos, info)
		}
	}
	return paths, infos
}

func checkDirectories(path string) error {
	paths, infos := ownDirectories(path)
	for i, p := range paths {
		if err := CheckPrivate(p, infos[i], fs.ModeDir); err != nil {
			return err
		}
	}
	return nil
}

// checkFiles checks the journal's files, and returns a function that takes away the access
// of other users to them and to the directories.
func (d *directory) checkFiles() (repair func(), err error) {
	paths, infos := ownDirectories(d.path)
	entries, err := d.List()
	if err != nil {
		return nil, err
	}

	for _, e := range entries {
		name := e.Name()
		_, isNumbered := parseName(name)
		_, isMarker := parseMarker(name)
		if !isNumbered && !isMarker && name != lockName && name != spareName && name != reserveName {
			continue
		}

		if err := CheckPrivate(d.join(name), e, 0); err != nil {
			return nil, err
		}
		paths = append(paths, d.join(name))
		infos = append(infos, e)
	}

	return func() {
		var repaired []string
		for i, p := range paths {
			mode := infos[i].Mode().Perm()
			if mode&0o077 == 0 || process.OwnerUID(infos[i]) < 0 {
				continue
			}
			if err := os.Chmod(p, mode&0o700); err != nil {
				d.log.Warn("other users have access to the journal, and its permissions could not be changed",
					"error", err)
				return
			}
			repaired = append(repaired, p)
		}

		if len(repaired) > 0 {
			d.log.Info("removed the access of other users to the journal", "path", repaired[0], "files", len(repaired))
		}
	}, nil
}
