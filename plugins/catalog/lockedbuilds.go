package catalog

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Several lock files can share a plugin directory, which has room for one file per plugin. Each lock file therefore keeps
// a hard link to its build, .locked/FILE/LOCK-CHECKSUM/FILE, where LOCK is a digest of the lock file's path.

func lockedBuildsDir(path string) string {
	return filepath.Join(filepath.Dir(path), ".locked", filepath.Base(path))
}

func checksumSuffix(checksum string) string { return "-" + strings.TrimPrefix(checksum, "sha256:") }

// lockedBuilds returns the links that lock files keep for the plugin at path.
func lockedBuilds(path string) (links []string) {
	entries, _ := os.ReadDir(lockedBuildsDir(path)) // it does not exist unless gdask has installed the plugin
	for _, e := range entries {
		if e.IsDir() {
			links = append(links, filepath.Join(lockedBuildsDir(path), e.Name(), filepath.Base(path)))
		}
	}
	return links
}

// KeepBuild keeps the file that is now at path for a lock file, instead of the one that it had.
func KeepBuild(path, lockFile, checksum string, source BuildSource) (err error) {
	owner := fmt.Sprintf("%.8x", sha256.Sum256([]byte(lockFile)))
	dir := filepath.Join(lockedBuildsDir(path), owner+checksumSuffix(checksum))
	for _, link := range lockedBuilds(path) {
		other := filepath.Dir(link)
		if strings.HasPrefix(filepath.Base(other), owner) {
			err = errors.Join(err, os.RemoveAll(other))
		} else if source.Dir != "" && isSameFile(link, path) { // an edit that leaves the build unchanged is no longer news
			err = errors.Join(err, os.RemoveAll(filepath.Join(other, sourceFile)))
		}
	}

	text, _ := json.Marshal(source) // it has only strings
	return errors.Join(err,
		os.MkdirAll(dir, 0o755),
		os.Link(path, filepath.Join(dir, filepath.Base(path))),
		os.WriteFile(filepath.Join(dir, sourceFile), text, 0o644),
		os.WriteFile(filepath.Join(lockedBuildsDir(path), ".gitignore"), []byte("*\n"), 0o644), // projects commit their plugins
	)
}

func isSameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// IsKept reports whether some lock file keeps the file that is now at path.
func IsKept(path string) bool {
	return slices.ContainsFunc(lockedBuilds(path), func(link string) bool { return isSameFile(link, path) })
}

// RemoveBuilds removes the builds that are kept for the plugin at path.
func RemoveBuilds(path string) error {
	err := os.RemoveAll(lockedBuildsDir(path))
	_ = os.Remove(filepath.Dir(lockedBuildsDir(path))) // fails if other plugins have builds there
	return err
}

// lockedBuild returns the kept build that the lock file names, if another lock file's has taken its place. Otherwise it
// returns path: a file that was copied there by hand must fail its checksum instead of being ignored.
func (c *Catalog) lockedBuild(name, path string) string {
	links := lockedBuilds(path)
	if len(links) < 2 || c.LockedChecksum == nil || !IsKept(path) {
		return path
	}

	suffix := checksumSuffix(c.LockedChecksum(name))
	links = slices.DeleteFunc(links, func(link string) bool { return !strings.HasSuffix(filepath.Dir(link), suffix) })
	if len(links) == 0 || slices.ContainsFunc(links, func(link string) bool { return isSameFile(link, path) }) {
		return path
	}
	return links[0]
}
