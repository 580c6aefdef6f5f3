package peeruid

import (
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// Of returns the UID that the peer process had when it called connect or listen.
func Of(c net.Conn) (int, error) {
	peer, err := credentials(c)
	if err != nil {
		return 0, err
	}
	return int(peer.Uid), nil
}

// IsRelative reports whether the peer process is the parent or a child of this process.
func IsRelative(c net.Conn) bool {
	peer, err := credentials(c)
	if err != nil || peer.Pid <= 0 { // 0 means the peer is in another container
		return false
	}
	if int(peer.Pid) == os.Getppid() {
		return true
	}

	stat, err := procfs.Process(int(peer.Pid)).Stat()
	return err == nil && stat.Parent == os.Getpid()
}

// Pid returns the peer's process ID in this process's PID namespace, or 0 if it is unknown.
func Pid(c net.Conn) int {
	peer, err := credentials(c)
	if err != nil {
		return 0
	}
	return int(peer.Pid)
}

func credentials(c net.Conn) (peer *unix.Ucred, err error) {
	err = control(c, func(fd int) (err error) {
		peer, err = unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
		return err
	})
	return peer, err
}
