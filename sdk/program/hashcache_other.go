//go:build !unix

package program

import "os"

// fileVersion returns "", which disables the cache.
func fileVersion(*os.File) string { return "" }
