// Package lifeline lets a child process detect that its parent has exited. Each holds one
// end of a socket pair. However the parent exits, the kernel closes its end and the child
// reads EOF.
package lifeline

import (
	"errors"
	"io"
	"os"
	"os/signal"
	"strconv"
	"syscall"
)

// Open returns the child's end of the lifeline, given the value of the GDASK_LIFELINE
// environment variable. If value is empty, the parent did not create a lifeline and Open
// returns a nil file.
func Open(value string) (*os.File, error) {
	if value == "" {
		return nil, nil
	}

	fd, err := strconv.Atoi(value)
	if err != nil || fd < 3 {
		return nil, errors.New("lifeline: invalid file descriptor " + strconv.Quote(value) +
			": must be an integer greater than 2")
	}
	return open(fd)
}

// IgnoreBrokenPipes makes writes to an exited parent return an error. Otherwise, writing
// a log line would kill this process with SIGPIPE before it could clean up. Unlike
// signal.Ignore, it does not affect child processes.
func IgnoreBrokenPipes() (stop func()) {
	ch := make(chan os.Signal, 1) // never read
	signal.Notify(ch, syscall.SIGPIPE)
	return func() { signal.Stop(ch) }
}

// Wait blocks until the lifeline is closed, discarding anything the parent writes. It
// returns true if the parent exited or closed its end, and false if f was closed locally.
func Wait(f io.Reader) (gone bool) {
	buf := make([]byte, 64)
	for {
		_, err := f.Read(buf)
		switch {
		case err == nil:
		case errors.Is(err, os.ErrClosed):
			return false
		default:
			return true
		}
	}
}
