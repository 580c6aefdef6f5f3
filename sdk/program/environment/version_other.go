//go:build !linux && !darwin

package environment

import (
	"io/fs"
	"time"
)

// versionOf reports that the file has just changed, which disables the cache. A modification time
// alone can be set back.
func versionOf(fs.FileInfo) (version string, changed time.Time) { return "", time.Now() }
