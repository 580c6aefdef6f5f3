package tcpsocket

import (
	"time"

	"golang.org/x/sys/unix"
)

func setDefaultTimeout(fd int, d time.Duration) error {
	current, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME)
	if err != nil || current != 0 {
		return err
	}
	return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME, int(d.Seconds()))
}
