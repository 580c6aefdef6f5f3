//go:build unix && !linux

package processlimits

import (
	"errors"
	"syscall"
)

// forkFromThread fails, because all threads share the umask and niceness.
func (Limits) forkFromThread(string, []string, *syscall.ProcAttr) (int, error) {
	return 0, errors.ErrUnsupported
}
