package environment

import (
	"fmt"
	"io/fs"
	"syscall"
	"time"
)

// versionOf identifies a file's contents by its inode and ctime, which cannot be set back.
func versionOf(info fs.FileInfo) (version string, changed time.Time) {
	st := info.Sys().(*syscall.Stat_t)
	return fmt.Sprint(st.Ino, st.Size, info.ModTime().UnixNano(), st.Ctim.Nano()), time.Unix(st.Ctim.Unix())
}
