package settings

import (
	"os"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/status"
)

// timestampResolution is how long after an edit another one can leave the same modification time.
const timestampResolution = 50 * time.Millisecond

// changeCache has the latest result of Changes, which every status and every scrape of the metrics asks for.
type changeCache struct {
	changes []status.Change
	digest  string // of the settings that were read

	listed []string               // the configuration files that existed
	files  map[string]os.FileInfo // those, and the files that they name; nil for a missing one
}

// newChangeCache returns one that is never valid if a file may have changed since the reading began.
func newChangeCache(began time.Time, listed, named []string) changeCache {
	c := changeCache{listed: listed, files: map[string]os.FileInfo{}}
	for _, path := range slices.Concat(listed, named) {
		info, _ := os.Stat(path)
		if info != nil && info.ModTime().After(began.Add(-timestampResolution)) && !info.ModTime().After(time.Now()) {
			return changeCache{}
		}
		c.files[path] = info
	}
	return c
}

func (c *changeCache) isValid(listed []string) bool {
	if c.files == nil || !slices.Equal(listed, c.listed) {
		return false
	}

	for path, was := range c.files {
		is, _ := os.Stat(path)
		if is == nil && was == nil {
			continue
		}
		if is == nil || was == nil || !os.SameFile(is, was) {
			return false
		}
		if is.Size() != was.Size() || is.Mode() != was.Mode() || !is.ModTime().Equal(was.ModTime()) {
			return false
		}
	}
	return true
}
