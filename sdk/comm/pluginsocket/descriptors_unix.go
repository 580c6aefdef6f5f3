//go:build unix

package pluginsocket

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/socketbuffer"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
)

// supported reports whether processes can pass file descriptors to each other.
const supported = true

// rights returns a control message that carries descriptor.
func rights(descriptor int) []byte { return unix.UnixRights(descriptor) }

// parseRights returns the file descriptors in the control messages from one read.
func parseRights(control []byte, flags int) (descriptors []int, err error) {
	messages, err := unix.ParseSocketControlMessage(control)
	for _, m := range messages {
		fds, rightsErr := unix.ParseUnixRights(&m)
		descriptors = append(descriptors, fds...)
		err = errors.Join(err, rightsErr)
	}

	if flags&unix.MSG_CTRUNC != 0 {
		lost := errors.New("failed to receive file descriptor: this process may have too many open files (ulimit -n)")
		err = errors.Join(err, lost)
	}
	return descriptors, err
}

func closeDescriptor(fd int) { _ = unix.Close(fd) }

// duplicate returns a duplicate of a connection's file descriptor.
func duplicate(c syscall.Conn) (int, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return -1, err
	}

	fd := -1
	var dupErr error
	err = raw.Control(func(original uintptr) {
		fd, dupErr = unix.FcntlInt(original, unix.F_DUPFD_CLOEXEC, 0)
	})
	return fd, errors.Join(err, dupErr)
}

// connectionOf returns a net.Conn for fd. It always closes fd.
func connectionOf(fd int) (net.Conn, error) {
	restore := keepAliveOf(fd)
	f := os.NewFile(uintptr(fd), "connection")
	defer func() { _ = f.Close() }()

	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}

	restore(fd)
	if socket, ok := c.(*net.TCPConn); ok {
		tcpsocket.SetDefaultTimeout(socket, comm.DefaultTCPTimeout)
	}

	socketbuffer.Enlarge(c)
	return c, nil
}

// socketPair creates a socket pair, returning our end as a connection and the other as a
// file descriptor.
func socketPair() (ours *net.UnixConn, theirs int, err error) {
	syscall.ForkLock.RLock()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err == nil {
		unix.CloseOnExec(fds[0])
		unix.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()

	if err != nil {
		return nil, -1, fmt.Errorf("create socket pair for relayed connection: %w", err)
	}

	c, err := connectionOf(fds[0])
	if err != nil {
		closeDescriptor(fds[1])
		return nil, -1, err
	}
	return c.(*net.UnixConn), fds[1], nil
}

// isHungUp reports whether the other end of a socket pair is fully closed, as opposed to
// shut down for writing.
func isHungUp(c *net.UnixConn) bool {
	raw, err := c.SyscallConn()
	if err != nil {
		return true
	}

	hungUp := false
	err = raw.Control(func(fd uintptr) { hungUp = hasHangUp(fd) })
	return hungUp || err != nil
}

// awaitHangUp blocks until either end is closed. c must not be read from again.
func awaitHangUp(c *net.UnixConn) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Read(hasHangUp) // hasHangUp is called again after each event
	}
}

// hasHangUp reports whether both directions of a socket are closed. On macOS, poll cannot tell
// that from one closed direction, but getpeername fails.
func hasHangUp(fd uintptr) bool {
	if _, err := unix.Getpeername(int(fd)); err != nil {
		return true
	}

	files := []unix.PollFd{{Fd: int32(fd)}}
	n, err := unix.Poll(files, 0)
	return err == nil && n > 0 && files[0].Revents&(unix.POLLHUP|unix.POLLERR|unix.POLLNVAL) != 0
}
