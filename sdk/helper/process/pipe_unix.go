//go:build unix

package process

import (
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// readCounted reads and updates the count atomically, so that AwaitRead sees every byte
// as either in the pipe or counted. After the deadline it still drains the pipe without
// blocking, because on a busy machine the deadline can pass before the reader gets to
// run.
func (p *OutputPipe) readCounted(b []byte) (n int, err error) {
	raw, err := p.file.SyscallConn()
	if err != nil {
		return 0, err
	}

	var readErr error
	read := func(fd uintptr) bool {
		p.mu.Lock()
		defer p.mu.Unlock()

		for {
			n, readErr = unix.Read(int(fd), b)
			if readErr != unix.EINTR {
				break
			}
		}

		p.read += int64(max(n, 0))
		return readErr != unix.EAGAIN
	}

	err = raw.Read(read)
	if errors.Is(err, os.ErrDeadlineExceeded) && p.late < maxPipe {
		timeoutErr := err
		err = raw.Control(func(fd uintptr) { read(fd) })
		if err == nil && n <= 0 {
			return 0, timeoutErr
		}
		p.late += n
	}

	switch {
	case err != nil:
		return 0, err
	case readErr != nil:
		return 0, readErr
	case n == 0 && len(b) > 0:
		return 0, io.EOF
	}

	return n, nil
}

// readiness holds the state for polling a pipe. It is reused because the pipe is polled
// for every program host result.
type readiness struct {
	conn  syscall.RawConn
	poll  func(fd uintptr)
	ready bool
}

// isReadable reports whether the pipe has unread data. The caller must hold p.mu.
func (p *OutputPipe) isReadable() bool {
	r := &p.readiness
	if r.poll == nil {
		conn, err := p.file.SyscallConn()
		if err != nil {
			return false
		}
		r.conn = conn

		r.poll = func(fd uintptr) { r.ready = hasInput(fd) }
	}

	r.ready = false
	_ = r.conn.Control(r.poll) // fails if the pipe is closed
	return r.ready
}
