package tcpsocket

import (
	"math"
	"time"

	"golang.org/x/sys/unix"
)

func setDefaultTimeout(fd int, d time.Duration) error {
	current, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
	if err != nil || current != 0 {
		return err
	}
	return setMilliseconds(fd, unix.TCP_USER_TIMEOUT, d)
}

func setMilliseconds(fd, option int, d time.Duration) error {
	return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, option, int(min(d.Milliseconds(), math.MaxInt32)))
}
