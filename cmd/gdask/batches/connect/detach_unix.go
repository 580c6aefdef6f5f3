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
	open, _ := os.ReadDir("/dev/fd") // lists what it can
	for _, entry := range open {
		if fd, err := strconv.Atoi(entry.Name()); err == nil && fd > 2 {
			syscall.CloseOnExec(fd)
		}
	}
}
