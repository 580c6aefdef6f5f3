package program

import (
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/userdirs"
)

// maxCachedHashes is the capacity of the hash cache. Each entry takes about 150 bytes.
const maxCachedHashes = 100

// cachedHash is like [Hash] but caches results in the user's cache directory, since a
// program is started far more often than it is built. Without a cache directory, it reads
// the file every time.
func cachedHash(f *os.File) (string, error) {
	version := fileVersion(f)
	dir, err := userdirs.Cache("hashes")
	if version == "" || err != nil {
		return Hash(f)
	}
	if err := fsutil.MakePrivateDir(dir); err != nil { // owned by another user, or cannot be created
		return Hash(f)
	}

	lines := readHashCache(dir)
	for _, line := range lines {
		if id, ok := strings.CutSuffix(line, " "+version); ok && ValidID(id) {
			return id, nil
		}
	}

	id, err := Hash(f)
	if err != nil {
		return "", err
	}

	evicted := max(0, len(lines)-maxCachedHashes+1)
	lines = append(lines[evicted:], id+" "+version)
	writeHashCache(dir, lines)
	return id, nil
}

// readHashCache returns the cache entries, each of which holds a file's hash and version.
func readHashCache(dir string) []string {
	f, err := os.Open(filepath.Join(dir, "files"))
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()

	text, err := io.ReadAll(io.LimitReader(f, 1<<20))
	if err != nil {
		return nil
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

// writeHashCache replaces the cache entries. If several processes write concurrently, the
// last one wins.
func writeHashCache(dir string, lines []string) {
	content := fsutil.Content(strings.Join(lines, "\n") + "\n")
	_ = fsutil.WriteAtomic(filepath.Join(dir, "files"), fsutil.WriteOptions{}, content) // the cache is optional
}
