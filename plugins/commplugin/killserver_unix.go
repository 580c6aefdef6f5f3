//go:build unix

package commplugin

import (
	"context"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/comm/pluginsocket"
)

// killServer kills the process serving a socket, along with its process group.
func killServer(ctx context.Context, path string) error {
	c, err := pluginsocket.DialSocket(ctx, path)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()

	pid, err := serverPid(c)
	if err != nil {
		return err
	}
	return unix.Kill(-pid, unix.SIGKILL)
}
