//go:build unix && !linux

package process

import "golang.org/x/sys/unix"

// hasInput reports whether a pipe has unread data.
func hasInput(fd uintptr) bool {
	files := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	n, _ := unix.Poll(files[:], 0)
	return n > 0 && files[0].Revents&unix.POLLIN != 0
}
