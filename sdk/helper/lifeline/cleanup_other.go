//go:build !unix

package lifeline

import (
	"errors"
	"os"
)

// StartCleanup always fails, because this platform has no POSIX shell.
func StartCleanup(string, string, []*os.File, ...string) (run func(), err error) {
	return nil, errors.ErrUnsupported
}
