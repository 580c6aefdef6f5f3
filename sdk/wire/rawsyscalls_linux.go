package wire

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/rawcalls"
)

// This file uses raw system calls, which bypass the Go scheduler and are safe for calls
// that never block. In an otherwise idle process, a regular system call wakes the
// runtime's sysmon thread for every message, which costs more than the message itself.
// The runtime's poller still waits for the socket to become ready, so deadlines and Close
// work as usual. Package rawcalls says which processes may do this.

// maxRawCall limits the bytes in a raw call. The call must be short, because it blocks
// garbage collection from starting.
const maxRawCall = 64 << 10

// rawTCP reads and writes the small messages of a TCP connection with raw calls. One goroutine may read while another
// writes.
type rawTCP struct {
	socket  *net.TCPConn
	reading rawRead
	writing rawWrite
}

// withRawCalls returns nc itself unless it is a TCP socket, in a process that uses raw calls.
func withRawCalls(nc net.Conn) io.ReadWriter {
	socket, ok := nc.(*net.TCPConn)
	if !ok || !rawcalls.Enabled() {
		return nc
	}
	raw, err := socket.SyscallConn()
	if err != nil { // already closed
		return nc
	}

	s := &rawTCP{socket: socket, reading: rawRead{raw: raw}, writing: rawWrite{raw: raw}}
	s.reading.try = s.reading.receive
	s.writing.try = s.writing.send
	return s
}

func (s *rawTCP) Read(b []byte) (int, error) {
	if len(b) == 0 || len(b) > maxRawCall {
		return s.socket.Read(b)
	}

	n, _, _, err := s.reading.run(b, nil)
	messagesWritten.Load() // for the race detector
	return n, s.opError("read", err)
}

func (s *rawTCP) Write(b []byte) (int, error) {
	if len(b) > maxRawCall {
		return s.socket.Write(b)
	}

	n, err := s.writing.run(b)
	return n, s.opError("write", err)
}

// opError returns the error that package net would, by which callers recognize a failure of the network.
func (s *rawTCP) opError(op string, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}

	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = os.NewSyscallError(op, errno)
	} else if raw, ok := errors.AsType[*net.OpError](err); ok {
		err = raw.Err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: s.socket.LocalAddr(), Addr: s.socket.RemoteAddr(), Err: err}
}

// rawRead reads data and control messages from a socket. It is owned by the reading goroutine.
type rawRead struct {
	raw syscall.RawConn
	try func(fd uintptr) bool // r.receive, cached to avoid an allocation

	// Arguments of the current call.
	b       []byte
	control []byte

	// Its results.
	n            int
	controlBytes int
	flags        int
	errno        syscall.Errno
}

func (r *rawRead) run(b, control []byte) (n, controlBytes, flags int, err error) {
	r.b = b
	r.control = control
	err = r.raw.Read(r.try)
	r.b = nil
	r.control = nil

	switch {
	case err != nil:
		return 0, 0, 0, err
	case r.errno != 0:
		return 0, 0, 0, os.NewSyscallError("recvmsg", r.errno)
	case r.n == 0:
		return 0, r.controlBytes, r.flags, io.EOF
	}

	return r.n, r.controlBytes, r.flags, nil
}

// receive returns false if no data is available yet.
func (r *rawRead) receive(fd uintptr) bool {
	part := unix.Iovec{Base: &r.b[0]}
	part.SetLen(len(r.b))
	message := unix.Msghdr{Iov: &part, Control: unsafe.SliceData(r.control)}
	message.SetIovlen(1)

	for {
		message.SetControllen(len(r.control))

		n, _, errno := unix.RawSyscall(unix.SYS_RECVMSG, fd, uintptr(unsafe.Pointer(&message)),
			unix.MSG_DONTWAIT|unix.MSG_CMSG_CLOEXEC)
		if errno != unix.EINTR {
			r.n = int(n)
			r.controlBytes = int(message.Controllen)
			r.flags = int(message.Flags)
			r.errno = errno
			return errno != unix.EAGAIN
		}
	}
}

// rawWrite writes to a socket. It is owned by the writing goroutine.
type rawWrite struct {
	raw syscall.RawConn
	try func(fd uintptr) bool // w.send, cached to avoid an allocation

	b       []byte
	written int
	errno   syscall.Errno
}

func (w *rawWrite) run(b []byte) (int, error) {
	w.b = b
	w.written = 0
	w.errno = 0
	err := w.raw.Write(w.try)
	w.b = nil

	if err == nil && w.errno != 0 {
		err = os.NewSyscallError("write", w.errno)
	}
	return w.written, err
}

// send returns false if the socket buffer is full.
func (w *rawWrite) send(fd uintptr) bool {
	for w.written < len(w.b) {
		rest := w.b[w.written:]
		n, _, errno := unix.RawSyscall6(unix.SYS_SENDTO, fd, uintptr(unsafe.Pointer(&rest[0])),
			uintptr(len(rest)), unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL, 0, 0)
		switch errno {
		case 0:
			w.written += int(n)
		case unix.EINTR:
		case unix.EAGAIN:
			return false
		default:
			w.errno = errno
			return true
		}
	}

	return true
}
