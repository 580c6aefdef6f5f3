//go:build unix

package connect

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"
)

// detach gives cmd its own session, and keeps it from inheriting the descriptors that this
// process inherited. One of them may be a lock, or a pipe whose reader waits for EOF.
func detach(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	directory, err := os.Open("/dev/fd")
	if err != nil {
		return
	}
	defer func() { _ = directory.Close() }()

	names, _ := directory.Readdirnames(0) // on macOS, os.ReadDir stops at the runtime's kqueue
	for _, name := range names {
		if fd, err := strconv.Atoi(name); err == nil && fd > 2 {
			syscall.CloseOnExec(fd)
		}
	}
}
