//go:build !unix

package program

import "io/fs"

// isHardLinked returns false, so a file counts toward the store's size once for each of its names.
func isHardLinked(fs.FileInfo) bool { return false }
