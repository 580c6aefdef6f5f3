//go:build unix

package program

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// fileVersion returns a string that changes whenever the file's contents do, or "" if
// that cannot be determined. It relies on ctime, which every write updates and which
// cannot be set back.
func fileVersion(f *os.File) string {
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil {
		return ""
	}
	return versionOf(&st)
}

func versionOf(st *unix.Stat_t) string {
	// Some file systems have one-second timestamps, and a file can be built twice within
	// a second. Image file systems such as squashfs report the times of their source
	// files.
	if st.Ctim.Nano()%1e9 == 0 {
		return ""
	}
	return fmt.Sprintf("%d:%d:%d:%d:%d", st.Dev, st.Ino, st.Size, st.Mtim.Nano(), st.Ctim.Nano())
}
