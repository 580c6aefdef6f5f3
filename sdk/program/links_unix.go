//go:build unix

package program

import (
	"io/fs"
	"syscall"
)

// isHardLinked reports whether a file has more than one name.
func isHardLinked(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Nlink > 1
}
