//go:build !unix

package journal

import "os"

// tryLock reports true. On this platform, the exclusive creation of logs keeps schedulers apart.
func tryLock(*os.File, bool) bool { return true }

func unlockAndClose(files ...*os.File) {
	for _, f := range files {
		if f != nil {
			_ = f.Close()
		}
	}
}

// syncPath does nothing, since this platform cannot sync directories.
func syncPath(string) error { return nil }
