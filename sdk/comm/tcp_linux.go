package comm

import (
	"time"

	"golang.org/x/sys/unix"
)

// setUserTimeout limits how long sent data may remain unacknowledged. Keepalives alone do
// not detect a dead peer while data is in flight.
func setUserTimeout(fd uintptr, d time.Duration) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
}
