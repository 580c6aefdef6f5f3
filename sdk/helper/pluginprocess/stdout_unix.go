//go:build unix

package pluginprocess

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// claimStdout reserves stdout for the handshake line. Anything that writes to file
// descriptor 1, such as a C library, is redirected to stderr. os.Stdout refers to the
// original stdout until go-plugin prints the handshake and replaces it.
func claimStdout() (restore func(), err error) {
	saved, err := unix.FcntlInt(1, unix.F_DUPFD_CLOEXEC, 10)
	if err != nil {
		return nil, fmt.Errorf("reserve stdout for handshake: %w", err)
	}
	if err := dup2(2, 1); err != nil {
		return nil, errors.Join(fmt.Errorf("redirect stdout to stderr: %w", err), unix.Close(saved))
	}

	before := os.Stdout
	f := os.NewFile(uintptr(saved), "stdout")
	os.Stdout = f

	return func() {
		os.Stdout = before
		_ = f.Close()
	}, nil
}
