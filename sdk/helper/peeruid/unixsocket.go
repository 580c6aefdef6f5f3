package peeruid

import (
	"errors"
	"net"
)

// control calls f with the file descriptor of a Unix socket.
func control(c net.Conn, f func(fd int) error) error {
	uc, ok := c.(*net.UnixConn)
	if !ok {
		return errors.New("not a Unix socket")
	}

	raw, err := uc.SyscallConn()
	if err != nil {
		return err
	}

	var sysErr error
	err = raw.Control(func(fd uintptr) { sysErr = f(int(fd)) })
	return errors.Join(err, sysErr)
}
