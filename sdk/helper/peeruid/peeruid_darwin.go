package peeruid

import (
	"net"

	"golang.org/x/sys/unix"
)

// Of returns the UID that the peer process had when it called connect or listen.
func Of(c net.Conn) (int, error) {
	var peer *unix.Xucred
	err := control(c, func(fd int) (err error) {
		peer, err = unix.GetsockoptXucred(fd, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
		return err
	})
	if err != nil {
		return 0, err
	}
	return int(peer.Uid), nil
}

// IsRelative returns false. Only Linux needs it, where one UID can stand for many users.
func IsRelative(net.Conn) bool { return false }
