//go:build unix

package process

import (
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

// HangUpWithoutReader turns a broken stdout or stderr into a SIGHUP until stop is called,
// giving the process a chance to clean up. By default, a Go program exits immediately if
// it writes to either stream after the reader has gone, for example when the tee in
// `gdask | tee log` exits or an SSH session without a terminal closes. Under nohup, the
// process keeps running.
func HangUpWithoutReader() (stop func()) {
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, unix.SIGPIPE)

	go func() { // exits when the channel is closed
		for range broken {
			if !hasReader(1) || !hasReader(2) { // otherwise the SIGPIPE came from a connection
				_ = unix.Kill(os.Getpid(), unix.SIGHUP)
				break
			}
		}

		for range broken { // send only one SIGHUP, but keep catching SIGPIPE
		}
	}()

	return func() {
		signal.Stop(broken)
		close(broken)
	}
}

// hasReader reports whether the read end of fd is still open.
func hasReader(fd int32) bool {
	files := []unix.PollFd{{Fd: fd, Events: unix.POLLOUT}} // macOS reports a hangup only if an event is requested
	n, err := unix.Poll(files, 0)
	return err != nil || n == 0 || files[0].Revents&(unix.POLLERR|unix.POLLHUP) == 0
}
