//go:build unix

package cache

import (
	"fmt"
	"os"
	"syscall"
)

// checkPrivate returns an error unless only this user can access the directory. Anyone who
// can write an entry can make workers and clients unpickle it, which runs code.
func checkPrivate(directory string) error {
	info, err := os.Stat(directory)
	if err != nil {
		return err
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) != os.Geteuid() {
		return fmt.Errorf("cache directory %s belongs to user %d, but the worker runs as user %d; choose another directory",
			directory, stat.Uid, os.Geteuid())
	}

	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return fmt.Errorf("cache directory %s has mode %o, so other users can access it; run \"chmod 700\" on it or delete it",
			directory, mode)
	}
	return nil
}
