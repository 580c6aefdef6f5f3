package program

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// awaitExecutable waits until no process has the file open for writing. Until then,
// executing it fails with "text file busy". A child that is forked while this process is
// writing the file briefly inherits the descriptor.
func awaitExecutable(ctx context.Context, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()

	for {
		// A read lease is only granted if there are no writers.
		_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
		if !errors.Is(err, unix.EAGAIN) {
			return nil // also if leases are unsupported; Close releases the lease
		}
		if err := wait.Sleep(ctx, lockRetryDelay); err != nil {
			return fmt.Errorf("cannot execute %s: another process is still writing it: %w", path, err)
		}
	}
}

// isNoexec reports whether dir is on a file system mounted with noexec.
func isNoexec(dir string) bool {
	var st unix.Statfs_t
	return unix.Statfs(dir, &st) == nil && st.Flags&unix.ST_NOEXEC != 0
}
