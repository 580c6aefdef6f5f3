//go:build unix

package commplugin

import (
	"context"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// killServer kills the process serving a socket, along with its process group.
func killServer(ctx context.Context, path string) error {
	pid, err := pidAt(ctx, path)
	if err != nil {
		return err
	}
	return unix.Kill(-pid, unix.SIGKILL)
}

// stopTimeout is how long a process has to close its connections and exit.
const stopTimeout = 3 * time.Second

// stopServer is like killServer, but first lets the process close its connections. Unless the
// kernel manages them, as for TCP, nobody else would tell their peers.
func stopServer(ctx context.Context, path string) error {
	pid, err := pidAt(ctx, path)
	if err != nil && !isNotServed(err) { // only Linux identifies a socket's peer
		var info pluginsocket.Info
		info, err = pluginsocket.Check(ctx, path)
		pid = info.Pid
	}
	if err != nil || pid <= 0 {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()

	for err = unix.Kill(pid, unix.SIGTERM); err == nil; err = unix.Kill(pid, 0) { // it need not be a child
		if wait.Sleep(ctx, retryDelay) != nil {
			return unix.Kill(-pid, unix.SIGKILL)
		}
	}
	return err
}

func pidAt(ctx context.Context, path string) (int, error) {
	c, err := pluginsocket.DialSocket(ctx, path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	return serverPid(c)
}
