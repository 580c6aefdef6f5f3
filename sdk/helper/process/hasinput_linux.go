package process

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// hasInput reports whether a pipe has unread data. The call is raw, because a regular one would wake the runtime's
// sysmon thread for every result of a program host.
func hasInput(fd uintptr) bool {
	var unread int32
	_, _, errno := unix.RawSyscall(unix.SYS_IOCTL, fd, unix.TIOCINQ, uintptr(unsafe.Pointer(&unread)))
	return errno == 0 && unread > 0
}
